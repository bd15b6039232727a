import { describe, expect, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import { GrpcCode } from "../base/errors";
import type { RangeRequest, RangeResponse } from "../proto/gen/etcd/rpc_pb";
import { RangeResponseSchema } from "../proto/gen/etcd/rpc_pb";
import { bindMethods, methods, unimplemented } from "./methods";

class Ranges {
  readonly answered = 7n;
  range(_request: RangeRequest): RangeResponse {
    return create(RangeResponseSchema, { count: this.answered });
  }
}

describe("[E2] the method table", () => {
  test("lists every RPC of etcd's eight services once, with its gRPC path", () => {
    const etcd = methods.filter((method) => !/^(?:grpc|keelson)\./.test(method.labels.grpc_service));
    // 48 RPCs at the 3.6 level, and KV.RangeStream from 3.7.
    expect(etcd.length).toBe(49);
    expect(new Set(methods.map((method) => method.path)).size).toBe(methods.length);
    expect(methods.find((method) => method.desc.localName === "hashKV")?.path).toBe(
      "/etcdserverpb.Maintenance/HashKV",
    );
  });

  test("maps every etcd RPC except RangeStream to a unique gateway path", () => {
    const without = methods.filter((method) => method.gatewayPaths.length === 0);
    expect(without.map((method) => method.path).sort()).toEqual([
      "/etcdserverpb.KV/RangeStream",
      "/grpc.health.v1.Health/Check",
      "/grpc.health.v1.Health/List",
      "/grpc.health.v1.Health/Watch",
      "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
      "/keelson.Move/MoveIn",
    ]);
    const paths = methods.flatMap((method) => method.gatewayPaths);
    expect(new Set(paths).size).toBe(paths.length);
    expect(paths.every((path) => path.startsWith("/v3/"))).toBe(true);
  });

  test("allows only Status, Snapshot and serializable Range of etcd's RPCs on a learner", () => {
    const served = methods.filter((method) => method.learner !== "refuse");
    expect(served.map((method) => [method.path, method.learner])).toEqual([
      ["/etcdserverpb.KV/Range", "serializable"],
      ["/etcdserverpb.Maintenance/Status", "serve"],
      ["/etcdserverpb.Maintenance/Snapshot", "serve"],
      ["/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", "serve"],
    ]);
  });

  test("requires authentication except for Authenticate, AuthStatus, health and reflection", () => {
    const open = methods.filter((method) => method.permission === "open");
    expect(open.map((method) => method.desc.name)).toEqual([
      "AuthStatus",
      "Authenticate",
      "Check",
      "List",
      "Watch",
      "ServerReflectionInfo",
    ]);
  });
});

describe("bound methods", () => {
  test("call the handler with its service as this", () => {
    const bound = bindMethods({ kv: new Ranges() });
    const range = bound.get("/etcdserverpb.KV/Range");
    expect(range?.kind).toBe("unary");
    const answer = range?.handle({} as never, {} as never) as unknown as RangeResponse;
    expect(answer.count).toBe(7n);
  });

  test("omit methods without a handler, which fail as Unimplemented with gRPC's message", () => {
    const bound = bindMethods({ kv: new Ranges() });
    expect([...bound.keys()]).toEqual(["/etcdserverpb.KV/Range"]);
    expect(unimplemented(bound, "/etcdserverpb.KV/Put").message).toBe(
      "unknown method Put for service etcdserverpb.KV",
    );
    expect(unimplemented(bound, "/etcdserverpb.Auth/RoleGet").message).toBe(
      "unknown service etcdserverpb.Auth",
    );
    expect(unimplemented(bound, "nonsense").code).toBe(GrpcCode.unimplemented);
  });
});

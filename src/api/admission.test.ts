import { expect, test } from "bun:test";
import { GrpcCode, StoreError } from "../base/errors";
import { KV } from "../proto/gen/etcd/rpc_pb";
import { Admission } from "./admission";
import { admin, nobody } from "./caller";
import { type BoundMethod, methods, rulesOf } from "./methods";

const range: BoundMethod = {
  method: methods.find(({ desc }) => desc === KV.method.range)!,
  kind: "unary",
  handle: () => Promise.reject(new Error("not called")),
};
const plain = { version: undefined, versionIsUtf8: true, hasLeader: false };

function outcome(admit: () => void): string {
  try {
    admit();
    return "served";
  } catch (error) {
    return (error as StoreError).message;
  }
}

test("checks run in etcd's order: learner, version, leader, then permission", () => {
  const state = { learner: true, leader: false, denied: true };
  const admission = new Admission({
    isLearner: () => state.learner,
    leaderKnown: () => state.leader,
    refusal: () => (state.denied ? new StoreError(GrpcCode.permissionDenied, "denied") : undefined),
  });
  const client = { ...plain, versionIsUtf8: false, hasLeader: true };
  const ask = (serializable = false): string =>
    outcome(() => admission.admitRpc(range, nobody, client, serializable));
  expect(ask()).toBe("etcdserver: rpc not supported for learner");
  expect(ask(true)).toBe("etcdserver: invalid client api version");
  state.learner = false;
  expect(ask()).toBe("etcdserver: invalid client api version");
  client.versionIsUtf8 = true;
  expect(ask()).toBe("etcdserver: no leader");
  state.leader = true;
  expect(ask()).toBe("denied");
  state.denied = false;
  expect(ask()).toBe("served");
});

test("authorization uses the method's required permission and the caller's identity", () => {
  const asked: string[] = [];
  const admission = new Admission({
    isLearner: () => false,
    leaderKnown: () => true,
    refusal: ({ kind }, permission) => {
      asked.push(`${kind} ${permission}`);
      return undefined;
    },
  });
  admission.admitRpc(range, nobody, plain, false);
  admission.admit(rulesOf(KV.method.compact), admin);
  expect(asked).toEqual(["nobody read", "admin root"]);
});

test("the client's version is reported for the metric", () => {
  const reported: unknown[] = [];
  const admission = new Admission(undefined, { clientRequest: (_type, version) => reported.push(version) });
  for (const version of ["3.6", undefined]) admission.admitRpc(range, nobody, { ...plain, version }, false);
  expect(reported).toEqual(["3.6", undefined]);
});

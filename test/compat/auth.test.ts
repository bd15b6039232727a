/**
 * What a cluster answers whose authentication was never enabled, so that clients with a password in their settings go
 * on; and downgrades, which Keelson has none of.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { create, type DescMethodUnary, type JsonObject, toJson } from "@bufbuild/protobuf";
import { fromJson } from "@bufbuild/protobuf";
import { Auth, Maintenance } from "../../src/proto/gen/etcd/rpc_pb";
import { methods } from "../../src/api/methods";
import { Etcdctl } from "../tools/etcdctl";
import { GrpcClient, statusOfReply } from "../tools/grpc-client";
import { startEtcd, startKeelson, type Server } from "../tools/server";

let servers: readonly Server[];
let clients: readonly GrpcClient[];

beforeAll(async () => {
  servers = await Promise.all([startEtcd(), startKeelson()]);
  clients = servers.map(({ url }) => new GrpcClient(url));
});
afterAll(async () => {
  for (const client of clients) client.close();
  await Promise.all(servers.map((server) => server.kill()));
});

const a = "YQ==";
const b = "Yg==";
/** Everything that changes nothing, in protobuf's JSON. */
const questions: readonly (readonly [DescMethodUnary, ...JsonObject[]])[] = [
  [Auth.method.authStatus, {}],
  [Auth.method.authenticate, {}, { name: "a", password: "b" }, { name: "root" }],
  [Auth.method.authEnable, {}],
  [Auth.method.authDisable, {}],
  [Auth.method.userList, {}],
  [Auth.method.roleList, {}],
  [Auth.method.userAdd, {}, { password: "b" }, { name: "", options: { no_password: true } }],
  [Auth.method.roleAdd, {}],
  [Auth.method.userGet, {}, { name: "a" }, { name: "root" }],
  [Auth.method.userDelete, {}, { name: "a" }, { name: "root" }],
  [Auth.method.userChangePassword, {}, { name: "a", password: "b" }],
  [Auth.method.userGrantRole, {}, { user: "a", role: "r" }, { user: "root", role: "root" }],
  [Auth.method.userRevokeRole, {}, { name: "a", role: "r" }],
  [Auth.method.roleGet, {}, { role: "r" }, { role: "root" }],
  [Auth.method.roleDelete, {}, { role: "r" }, { role: "root" }],
  [
    Auth.method.roleGrantPermission,
    {},
    { name: "r" },
    { name: "r", perm: {} },
    { name: "r", perm: { key: a } },
    { name: "r", perm: { key: a, range_end: a } },
    { name: "r", perm: { key: a, range_end: b } },
    { name: "r", perm: { key: b, range_end: a } },
    { name: "r", perm: { key: b, range_end: "AA==" } },
    { name: "r", perm: { range_end: "AA==" } },
  ],
  [Auth.method.roleRevokePermission, {}, { role: "r", key: a }],
  [
    Maintenance.method.downgrade,
    ...["", "3", "3.0", "3.5", "3.7", "3.8", "4.0", "x.y", "3.5.0.0", "3.-5", " 3.5", "3.0.1-rc.1+x"].map(
      (version) => ({ version }),
    ),
    { action: "ENABLE", version: "3.0" },
    { action: "ENABLE", version: "three" },
    { action: "CANCEL" },
    { action: 7 },
  ],
];

/** Without what two clusters never share. */
function comparable(message: unknown): unknown {
  const { header, ...rest } = message as { header?: object };
  return { header: header === undefined ? undefined : Object.keys(header).sort(), ...rest };
}

describe("[E17] matches a real etcd without authentication", () => {
  test.each(questions.map(([method, ...requests]) => [method.name, method, requests] as const))(
    "%s",
    async (_name, method, requests) => {
      for (const json of requests) {
        const request = fromJson(method.input, json);
        const [theirs, ours] = await Promise.all(
          clients.map(async (client) => {
            const reply = await client.unary(method, request);
            return {
              ...statusOfReply(reply),
              message: reply.ok
                ? comparable(toJson(method.output, create(method.output, reply.message)))
                : undefined,
            };
          }),
        );
        expect({ json, ...ours }).toEqual({ json, ...theirs! });

        const [path] = methods.find(({ desc }) => desc === method)!.gatewayPaths;
        const [theirPage, ourPage] = await Promise.all(
          servers.map(async ({ url }) => {
            const answer = await fetch(url + path!, { method: "POST", body: JSON.stringify(json) });
            return { status: answer.status, body: comparable(await answer.json()) };
          }),
        );
        expect({ json, ...ourPage }).toEqual({ json, ...theirPage! });
      }
    },
  );

  test("etcdctl with a user and a password works", async () => {
    const ctl = await Etcdctl.for(servers[1]!.url);
    expect(await ctl.ok(["--user", "a:b", "put", "x", "1"])).toBe("OK\n");
    expect(await ctl.ok(["--user", "a", "--password", "b", "get", "x"])).toBe("x\n1\n");
    expect(await ctl.ok(["auth", "status"])).toBe("Authentication Status: false\nAuthRevision: 1\n");
  });
});

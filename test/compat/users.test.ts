/**
 * Users, roles and permissions: a generated matrix of users, operations and APIs. Keelson and a real etcd get the
 * same requests in the same order, and have to answer alike.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { generateKeyPairSync } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import {
  create,
  type DescMethodUnary,
  type MessageInitShape,
  toJson,
  toJsonString,
} from "@bufbuild/protobuf";
import { methods } from "../../src/api/methods";
import { prefixRangeEnd } from "../../src/base/bytes";
import { Permission_Type as Type } from "../../src/proto/gen/etcd/auth_pb";
import { Election } from "../../src/proto/gen/etcd/election_pb";
import { Lock } from "../../src/proto/gen/etcd/lock_pb";
import {
  AlarmRequest_AlarmAction as AlarmAction,
  Auth,
  Cluster,
  Compare_CompareTarget,
  KV,
  Lease,
  Maintenance,
  type RequestOpSchema,
  type TxnRequestSchema,
  Watch,
} from "../../src/proto/gen/etcd/rpc_pb";
import { GrpcClient, type Status, statusOfReply } from "../tools/grpc-client";
import { scratchDir, type Server, startEtcd, startKeelson } from "../tools/server";

const password = "secret";
const bytes = (text: string) => Buffer.from(text);
const toTheEnd = Uint8Array.of(0);

type Range = readonly [from: string, to?: string | Uint8Array];
const rangeOf = ([from, to = ""]: Range) => ({ key: bytes(from), rangeEnd: Buffer.from(to) });

/** The permissions of each user, by its one role. */
const users: Readonly<Record<string, readonly (readonly [Type, ...Range])[]>> = {
  reader: [[Type.READ, "b", "c"]],
  writer: [[Type.WRITE, "b", "c"]],
  owner: [
    [Type.READWRITE, "b", "c"],
    [Type.READWRITE, "k"],
  ],
  neighbours: [
    [Type.READ, "a", "b"],
    [Type.READ, "b", "c"],
    [Type.WRITE, "b", "b5"],
    [Type.WRITE, "b3", "c"],
  ],
  onwards: [[Type.READWRITE, "b", toTheEnd]],
  single: [[Type.READWRITE, "b1"]],
  nothing: [],
};
const callers = ["nobody", "stranger", "root", ...Object.keys(users)] as const;

const ranges: readonly Range[] = [
  ["b1"],
  ["k"],
  ["z1"],
  ["b", "c"],
  ["a", "c"],
  ["b1", "b2"],
  ["b", toTheEnd],
  ["\0", toTheEnd],
  ["c", "b"],
];

/** One request, which is made by every caller. */
interface Question {
  readonly name: string;
  ask(client: GrpcClient, metadata: Readonly<Record<string, string>>): Promise<unknown>;
  /** The same over the gateway. */
  readonly page?: { readonly path: string; readonly body: string };
}

/** Whether the answers are equal on both servers, not only their statuses. */
type Compared = "answer" | "status";

function unary<Method extends DescMethodUnary>(
  method: Method,
  request: MessageInitShape<Method["input"]>,
  compared: Compared = "status",
): Question {
  const body = toJsonString(method.input, create(method.input, request));
  const [path] = methods.find(({ desc }) => desc === method)!.gatewayPaths;
  return {
    name: `${method.name} ${body}`,
    async ask(client, metadata) {
      const reply = await client.unary(method, request, { metadata });
      if (!reply.ok || compared === "status") return statusOfReply(reply);
      return withoutHeaders(toJson(method.output, reply.message as never));
    },
    ...(path === undefined ? {} : { page: { path, body } }),
  };
}

function withoutHeaders(answer: unknown): unknown {
  return JSON.parse(
    JSON.stringify(answer, (name, value: unknown) => (name === "header" ? undefined : value)),
  );
}

type Op = MessageInitShape<typeof RequestOpSchema>;
type Txn = MessageInitShape<typeof TxnRequestSchema>;

const put = (key: string, more = {}): Op => ({
  request: { case: "requestPut", value: { key: bytes(key), value: bytes("v"), ...more } },
});
const remove = (range: Range, prevKv = false): Op => ({
  request: { case: "requestDeleteRange", value: { ...rangeOf(range), prevKv } },
});
const read = (range: Range): Op => ({ request: { case: "requestRange", value: rangeOf(range) } });

const ops: readonly Op[] = [
  ...ranges.flatMap((range) => [read(range), remove(range), remove(range, true)]),
  put("b1"),
  put("b1", { prevKv: true }),
  put("z1"),
  put("k", { prevKv: true }),
  put("b1", { lease: 101n }),
  put("b1", { lease: 102n }),
  put("b1", { lease: 103n }),
  put("b1", { lease: 999n }),
  put("b1", { ignoreValue: true, value: new Uint8Array(0) }),
];

/** Puts an operation into a branch, and that into transactions around it. The condition does not hold. */
function nested(op: Op, depth: number, branch: "success" | "failure"): Txn {
  const compare = [
    {
      key: bytes("b1"),
      target: Compare_CompareTarget.VERSION,
      targetUnion: { case: "version" as const, value: 77n },
    },
  ];
  const own: Txn = { compare, [branch]: [op] };
  return depth === 0
    ? own
    : { failure: [], success: [{ request: { case: "requestTxn", value: nested(op, depth - 1, branch) } }] };
}

const comparing = (range: Range): Txn => ({
  compare: [{ ...rangeOf(range), target: Compare_CompareTarget.CREATE }],
});

function watching(range: Range): Question {
  return {
    name: `Watch ${range.join()}`,
    async ask(client, metadata) {
      const stream = client.stream(Watch.method.watch, { metadata });
      stream.send({ requestUnion: { case: "createRequest", value: rangeOf(range) } });
      const { created, canceled, cancelReason } = await stream.next();
      stream.cancel();
      return { created, canceled, cancelReason };
    },
  };
}

function keepingAlive(ID: bigint): Question {
  return {
    name: `LeaseKeepAlive ${ID}`,
    async ask(client, metadata) {
      const stream = client.stream(Lease.method.leaseKeepAlive, { metadata });
      stream.send({ ID });
      stream.halfClose();
      const status = await stream.ended();
      return { status, ttl: stream.received.map(({ TTL }) => String(TTL)) };
    },
  };
}

const questions: readonly Question[] = [
  ...ranges.flatMap((range) => [
    unary(KV.method.range, rangeOf(range), "answer"),
    unary(KV.method.deleteRange, rangeOf(range), "answer"),
    unary(KV.method.deleteRange, { ...rangeOf(range), prevKv: true }),
    unary(KV.method.txn, comparing(range)),
    unary(KV.method.txn, {
      success: [{ request: { case: "requestTxn", value: comparing(range) } }, put("b1")],
    }),
    watching(range),
  ]),
  ...ops.flatMap((op) => [
    unary(KV.method.txn, nested(op, 0, "success")),
    unary(KV.method.txn, nested(op, 0, "failure")),
    unary(KV.method.txn, nested(op, 2, "success")),
    unary(KV.method.txn, nested(op, 1, "failure")),
  ]),
  ...ops.flatMap(({ request }) =>
    request?.case === "requestPut" ? [unary(KV.method.put, request.value, "answer")] : [],
  ),
  unary(KV.method.range, { key: new Uint8Array(0) }),
  unary(KV.method.compact, { revision: 1n }),
  unary(KV.method.compact, { revision: 1_000_000n }),
  ...[101n, 102n, 103n, 999n].flatMap((ID) => [
    unary(Lease.method.leaseTimeToLive, { ID }),
    unary(Lease.method.leaseTimeToLive, { ID, keys: true }),
    keepingAlive(ID),
  ]),
  unary(Lease.method.leaseLeases, {}),
  unary(Lease.method.leaseRevoke, { ID: 999n }),
  unary(Lease.method.leaseRevoke, { ID: 101n }),
  unary(Lease.method.leaseRevoke, { ID: 102n }),
  unary(Lease.method.leaseGrant, { ID: 101n, TTL: 1_000n }),
  unary(Lease.method.leaseGrant, { ID: 101n, TTL: 1_000n }),
  unary(Lock.method.lock, { name: bytes("b/lock"), lease: 103n }),
  unary(Lock.method.unlock, { key: bytes("b/lock/67") }),
  unary(Lock.method.lock, { name: bytes("z/lock"), lease: 103n }),
  unary(Election.method.leader, { name: bytes("b/election") }),
  unary(Election.method.leader, { name: bytes("z/election") }),
  // CVE-2026-33413: leases, compaction and the calls from here on once had no check in etcd.
  unary(Maintenance.method.alarm, {}),
  unary(Maintenance.method.alarm, { action: AlarmAction.DEACTIVATE }),
  unary(Maintenance.method.status, {}),
  unary(Maintenance.method.defragment, {}),
  unary(Maintenance.method.hash, {}),
  unary(Maintenance.method.hashKV, {}),
  unary(Maintenance.method.moveLeader, { targetID: 5n }),
  unary(Maintenance.method.downgrade, { version: "3.0" }),
  unary(Cluster.method.memberList, {}),
  unary(Cluster.method.memberList, { linearizable: true }),
  unary(Cluster.method.memberRemove, { ID: 5n }),
  unary(Cluster.method.memberUpdate, { ID: 5n, peerURLs: ["http://127.0.0.1:1"] }),
  unary(Cluster.method.memberPromote, { ID: 5n }),
  unary(Auth.method.authStatus, {}, "answer"),
  unary(Auth.method.authEnable, {}),
  unary(Auth.method.authenticate, { name: "reader", password: "wrong" }),
  unary(Auth.method.authenticate, { name: "unknown", password }),
  unary(Auth.method.authenticate, { name: "named", password }),
  unary(Auth.method.authenticate, { name: "reader", password }),
  unary(Auth.method.userList, {}, "answer"),
  unary(Auth.method.roleList, {}, "answer"),
  ...["root", "reader", "named", "unknown", ""].map((name) => unary(Auth.method.userGet, { name }, "answer")),
  ...["root", "reader", "owner", "unknown"].map((role) => unary(Auth.method.roleGet, { role }, "answer")),
  unary(Auth.method.userAdd, { name: "", password }),
  unary(Auth.method.userAdd, { name: "reader", password }),
  unary(Auth.method.roleAdd, { name: "" }),
  unary(Auth.method.roleAdd, { name: "reader" }),
  unary(Auth.method.userDelete, { name: "root" }),
  unary(Auth.method.userDelete, { name: "unknown" }),
  unary(Auth.method.userChangePassword, { name: "unknown", password }),
  unary(Auth.method.userGrantRole, { user: "unknown", role: "reader" }),
  unary(Auth.method.userGrantRole, { user: "reader", role: "unknown" }),
  unary(Auth.method.userGrantRole, { user: "reader", role: "reader" }),
  unary(Auth.method.userRevokeRole, { name: "root", role: "root" }),
  unary(Auth.method.userRevokeRole, { name: "reader", role: "unknown" }),
  unary(Auth.method.roleDelete, { role: "root" }),
  unary(Auth.method.roleDelete, { role: "unknown" }),
  unary(Auth.method.roleGrantPermission, { name: "reader" }),
  unary(Auth.method.roleGrantPermission, { name: "unknown", perm: { key: bytes("a") } }),
  unary(Auth.method.roleGrantPermission, { name: "reader", perm: { key: bytes("b"), rangeEnd: bytes("a") } }),
  unary(Auth.method.roleRevokePermission, { role: "reader", key: bytes("y") }),
  unary(Auth.method.roleRevokePermission, { role: "unknown", key: bytes("y") }),
];

let servers: readonly Server[];
let clients: readonly GrpcClient[];
/** The tokens of each user, one for each server. */
const tokens = new Map<string, readonly string[]>();

/** Makes a call on both servers, which must succeed. */
async function both<Method extends DescMethodUnary>(
  method: Method,
  request: MessageInitShape<Method["input"]>,
): Promise<void> {
  await Promise.all(
    clients.map((client, at) => client.call(method, request, { metadata: metadataOf("root", at) })),
  );
}

function metadataOf(caller: string, server: number): Record<string, string> {
  if (caller === "stranger") return { token: "abcdefghijklmnop.1" };
  const token = tokens.get(caller)?.[server];
  return token === undefined ? {} : { token };
}

async function logIn(name: string): Promise<void> {
  const answers = await Promise.all(
    clients.map((client) => client.call(Auth.method.authenticate, { name, password })),
  );
  tokens.set(
    name,
    answers.map(({ token }) => token),
  );
}

/** What every caller finds. */
async function restore(): Promise<void> {
  await both(KV.method.deleteRange, { key: toTheEnd, rangeEnd: toTheEnd });
  await Promise.all(
    clients.map(async (client, at) => {
      const metadata = metadataOf("root", at);
      for (const ID of [101n, 102n, 103n]) {
        await client.unary(Lease.method.leaseRevoke, { ID }, { metadata });
        await client.call(Lease.method.leaseGrant, { ID, TTL: 1_000n }, { metadata });
      }
    }),
  );
  for (const key of ["a1", "b1", "b4", "k", "z1"])
    await both(KV.method.put, { key: bytes(key), value: bytes(key) });
  await both(KV.method.put, { key: bytes("b2"), lease: 101n });
  await both(KV.method.put, { key: bytes("z2"), lease: 102n });
}

beforeAll(async () => {
  servers = await Promise.all([startEtcd(), startKeelson()]);
  clients = servers.map(({ url }) => new GrpcClient(url));
  await both(Auth.method.userAdd, { name: "root", password });
  await both(Auth.method.userGrantRole, { user: "root", role: "root" });
  await both(Auth.method.userAdd, { name: "named", options: { noPassword: true } });
  for (const [name, permissions] of Object.entries(users)) {
    await both(Auth.method.userAdd, { name, password });
    await both(Auth.method.roleAdd, { name });
    await both(Auth.method.userGrantRole, { user: name, role: name });
    for (const [permType, ...range] of permissions) {
      await both(Auth.method.roleGrantPermission, { name, perm: { permType, ...rangeOf(range) } });
    }
  }
  await both(Auth.method.authEnable, {});
  for (const name of ["root", ...Object.keys(users)]) await logIn(name);
});
afterAll(async () => {
  for (const client of clients) client.close();
  await Promise.all(servers.map((server) => server.kill()));
});

/** The answers of etcd and Keelson to one question. */
async function answers(ask: (server: number) => Promise<unknown>): Promise<readonly [unknown, unknown]> {
  const [theirs, ours] = await Promise.all([ask(0), ask(1)]);
  return [theirs, ours];
}

describe("[E17] matches a real etcd for", () => {
  test.each(callers.map((caller) => [caller] as const))("%s over gRPC", async (caller) => {
    await restore();
    const different: unknown[] = [];
    for (const { name, ask } of questions) {
      const [theirs, ours] = await answers((at) => ask(clients[at]!, metadataOf(caller, at)));
      if (!Bun.deepEquals(theirs, ours)) different.push({ name, theirs, ours });
    }
    expect(different).toEqual([]);
  });

  test.each(["root", ...Object.keys(users)])("%s over REST, and in the permission tester", async (caller) => {
    await restore();
    const headers = { authorization: `Basic ${btoa(`${caller}:${password}`)}` };
    const page = (path: string, init: RequestInit = {}) =>
      fetch(servers[1]!.url + path, {
        ...init,
        headers: { ...headers, "content-type": "application/json" },
      });
    const different: string[] = [];
    const compare = async (question: Question, ...ours: readonly boolean[]) => {
      const { code } = (await question.ask(clients[0]!, metadataOf(caller, 0))) as Status;
      if (ours.some((isPermitted) => isPermitted !== (code === 0)))
        different.push(`${question.name}: ${code}, ${ours.join()}`);
    };
    const rest = async (method: string, path: string, body?: unknown) => {
      const { status } = await page(`/api/v1${path}`, { method, body: JSON.stringify(body) ?? null });
      expect(status, path).toBeOneOf([200, 201, 204, 403, 404]);
      return status !== 403;
    };
    const tester = async (query: string) =>
      (await (await page(`/ui/users/test?user=${caller}&${query}`)).text()).includes("? Yes, granted by");
    for (const key of ["a1", "b", "b1", "k", "z1"]) {
      const [one, prefix] = [{ key: bytes(key) }, { key: bytes(key), rangeEnd: prefixRangeEnd(bytes(key)) }];
      await compare(
        unary(KV.method.range, one),
        await rest("GET", `/kv/${key}`),
        await rest("GET", `/history/${key}`),
        await tester(`key=${key}`),
      );
      await compare(
        unary(KV.method.range, prefix),
        await rest("GET", `/keys?prefix=${key}`),
        await tester(`scope=prefix&key=${key}`),
      );
      await compare(
        unary(KV.method.put, one),
        await rest("PUT", `/kv/${key}`, 1),
        await rest("POST", "/txn", { else: [{ put: { key, value: "" } }] }),
        await tester(`access=write&key=${key}`),
      );
      await compare(unary(KV.method.deleteRange, one), await rest("DELETE", `/kv/${key}`));
      await compare(unary(KV.method.deleteRange, prefix), await rest("DELETE", `/keys?prefix=${key}`));
    }
    expect(different).toEqual([]);
  });

  test.each([["nobody"], ["stranger"], ["owner"]] as const)("%s over the gateway", async (caller) => {
    await restore();
    const different: unknown[] = [];
    for (const { name, page } of questions) {
      if (page === undefined) continue;
      const [theirs, ours] = await answers(async (at) => {
        const { token } = metadataOf(caller, at);
        const headers: Record<string, string> = token === undefined ? {} : { authorization: token };
        const answer = await fetch(servers[at]!.url + page.path, {
          method: "POST",
          body: page.body,
          headers,
        });
        const { code, message } = (await answer.json()) as Partial<Status> & { message?: string };
        return { status: answer.status, code, message };
      });
      if (!Bun.deepEquals(theirs, ours)) different.push({ name, theirs, ours });
    }
    expect(different).toEqual([]);
  });
});

test("[E17] signed tokens match etcd's, and are invalidated by any change to users", async () => {
  const folder = scratchDir("jwt");
  const { privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
  const keyFile = join(folder, "key.pem");
  writeFileSync(keyFile, privateKey.export({ type: "sec1", format: "pem" }));
  const flags = [`--auth-token=jwt,sign-method=ES256,priv-key=${keyFile},ttl=1m`, "--bcrypt-cost=4"];
  const signing = await Promise.all([startEtcd({ flags }), startKeelson({ flags })]);
  const asked = signing.map(({ url }) => new GrpcClient(url));
  try {
    const found = await Promise.all(
      asked.map(async (client) => {
        await client.call(Auth.method.userAdd, { name: "root", password });
        await client.call(Auth.method.userGrantRole, { user: "root", role: "root" });
        await client.call(Auth.method.authEnable, {});
        return client.call(Auth.method.authenticate, { name: "root", password });
      }),
    );
    const outcomes = await Promise.all(
      asked.map(async (client, at) => {
        // Each server takes the token of the other.
        const metadata = { token: found[1 - at]!.token };
        const put = async () =>
          statusOfReply(await client.unary(KV.method.put, { key: bytes("a") }, { metadata }));
        const range = async () =>
          statusOfReply(await client.unary(KV.method.range, { key: bytes("a") }, { metadata }));
        const before = [await put(), await range()];
        await client.call(Auth.method.roleAdd, { name: "r" }, { metadata });
        return [...before, await put(), await range()];
      }),
    );
    expect(outcomes[1]).toEqual(outcomes[0]!);
    expect(outcomes[1]!.map(({ code }) => code)).toEqual([0, 0, 3, 3]);
  } finally {
    for (const client of asked) client.close();
    await Promise.all(signing.map((server) => server.kill()));
  }
});

/** How each API reports a quota, with users, and what a tenant may learn about others. */
import { afterAll, beforeAll, expect, spyOn, test } from "bun:test";
import { join } from "node:path";
import { noAudit } from "../../src/api/audit";
import { ownCall, PlainCall } from "../../src/api/plain-call";
import { GrpcCode } from "../../src/base/errors";
import { Permission_Type } from "../../src/proto/gen/etcd/auth_pb";
import { KV, Maintenance, Watch } from "../../src/proto/gen/etcd/rpc_pb";
import type { QuotaInput } from "../../src/service/quotas/quota-input";
import { QuotaService } from "../../src/service/quotas/quotas";
import { StateMachine } from "../../src/state/state-machine";
import { snapshotToDatabase } from "../../src/storage/snapshot-file";
import { openStateDatabase } from "../../src/storage/sqlite";
import { GrpcClient } from "../tools/grpc-client";
import { scratchDir } from "../tools/server";
import { until } from "../tools/until";
import { enableUsers, loggedIn, passwordOf } from "../tools/users";
import { at, RestHarness } from "./harness";

let member: RestHarness;
let client: GrpcClient;
let quotas: QuotaService;

beforeAll(async () => {
  member = await RestHarness.start(["--bcrypt-cost=4"]);
  client = new GrpcClient(member.url);
  // The server's own service already answers the calls of other members.
  spyOn(member.server.member.calls, "answer").mockImplementationOnce(() => {});
  quotas = new QuotaService(member.server.member, noAudit);
  await enableUsers(client, {
    alice: [Permission_Type.READWRITE, "t/a/"],
    bob: [Permission_Type.READWRITE, "t/b/"],
  });
});
afterAll(async () => {
  client.close();
  await member.stop();
});

const limit = (name: string, input: QuotaInput) => quotas.set({ kind: "prefix", name }, input, ownCall);
const ask = (user: string, path: string, init: RequestInit = {}) =>
  fetch(`${member.url}/api/v1${path}`, {
    ...init,
    headers: { authorization: `Basic ${btoa(`${user}:${passwordOf(user)}`)}` },
  });
const callOf = (user: string) =>
  new PlainCall({ kind: "user", user, authRevision: member.server.member.state.auth.revision });

test("a full prefix is ResourceExhausted in gRPC, and 429 without Retry-After in REST", async () => {
  await limit("t/a/full/", { bytes: 12 });
  expect((await ask("alice", "/kv/t/a/full/1", { method: "PUT", body: "12" })).ok).toBe(true);
  const put = { key: Buffer.from("t/a/full/2") };
  expect(await client.unary(KV.method.put, put, await loggedIn(client, "alice"))).toMatchObject({
    code: GrpcCode.resourceExhausted,
    text: 'keelson: quota exceeded: bytes of prefix "t/a/full/" (limit 12, usage 12, requested 10)',
  });
  const refused = await ask("alice", "/kv/t/a/full/2", { method: "PUT", body: "" });
  expect([refused.status, refused.headers.get("retry-after")]).toEqual([429, null]);
  expect(await refused.json()).toMatchObject({
    type: "urn:keelson:problem:quota-exceeded",
    outcome: "not-applied",
    quota: { prefix: "t/a/full/", limit: "bytes", max: 12, usage: 12, requested: 10 },
  });
});

test("a rate limit has Retry-After, and a user without access cannot use it up", async () => {
  await limit("t/a/slow/", { writeBytesPerSecond: 1 });
  const put = (user: string) => ask(user, "/kv/t/a/slow/1", { method: "PUT", body: "x".repeat(990) });
  expect([(await put("bob")).status, (await put("alice")).ok]).toEqual([403, true]);
  const refused = await put("alice");
  expect(refused.status).toBe(429);
  expect(Number(refused.headers.get("retry-after"))).toBeWithin(900, 1_001);
});

test.each(["/kv/t/a/read/1", "/keys?prefix=t/a/read/"])("GET %s counts as one request", async (path) => {
  await quotas.remove({ kind: "prefix", name: "t/a/read/" }, ownCall);
  await limit("t/a/read/", { requestsPerSecond: 1 });
  expect((await ask("alice", path)).status).not.toBe(429);
  await until("a read is refused", async () => (await ask("alice", path)).status === 429);
});

test("a watch above the limit is canceled in gRPC, and gets 429 in REST", async () => {
  await limit("t/b/", { watches: 0 });
  const stream = client.stream(Watch.method.watch, await loggedIn(client, "bob"));
  stream.send({ requestUnion: { case: "createRequest", value: { key: Buffer.from("t/b/1") } } });
  const refused = await ask("bob", "/watch?prefix=t/b/");
  expect([refused.status, at(await refused.json(), "quota", "limit")]).toEqual([429, "watches"]);
  expect(await stream.next()).toMatchObject({
    created: true,
    canceled: true,
    cancelReason: expect.stringContaining("code = ResourceExhausted desc = keelson: quota exceeded: watches"),
  });
  stream.cancel();
});

test("a tenant learns no usage of a shared prefix, and only root changes quotas", async () => {
  await limit("t/", { keys: 0 });
  const refused = await (await ask("bob", "/kv/t/b/1", { method: "PUT", body: "" })).json();
  expect(at(refused, "quota")).toBe('{"prefix":"t/","limit":"keys"}');
  expect(at(refused, "detail")).toBe('keelson: quota exceeded: keys of prefix "t/"');
  expect((await quotas.list(callOf("bob"))).quotas.map(({ target }) => target.name)).toEqual(["t/b/"]);
  await expect(quotas.remove({ kind: "prefix", name: "t/b/" }, callOf("bob"))).rejects.toThrow(
    "permission denied",
  );
  await expect(quotas.list(callOf(""))).rejects.toThrow("user name is empty");
});

test("the log, the metrics and root's status warn", async () => {
  const status = async (user: string) => (await ask(user, "/overview")).text();
  await until("the status warns", async () => (await status("root")).includes("is exhausted"));
  expect(await status("bob")).not.toContain("Quota on");
  expect(JSON.stringify(member.log)).toContain("quota exceeded");
  const metrics = await (await fetch(`${member.url}/metrics`)).text();
  expect(metrics).toContain('keelson_quota_refused_requests_total{limit="bytes"} 2');
  expect(metrics).toMatch(/keelson_quotas\{state="exceeded"\} [1-9]/);
  expect(metrics).not.toContain("t/a/");
});

test("a snapshot in etcd's format contains the quotas", async () => {
  const directory = scratchDir("quotas");
  const stream = client.stream(Maintenance.method.snapshot, await loggedIn(client, "root"));
  stream.send({});
  stream.halfClose();
  const chunks: Uint8Array[] = [];
  for (let isLast = false; !isLast;) {
    const { blob, remainingBytes } = await stream.next(30_000);
    chunks.push(blob);
    isLast = remainingBytes === 0n && blob.length === 32;
  }
  await Bun.write(join(directory, "snapshot.db"), Buffer.concat(chunks));
  snapshotToDatabase(join(directory, "snapshot.db"), join(directory, "state.db"), () => {});
  using database = openStateDatabase(join(directory, "state.db"));
  expect(StateMachine.open(database).quotas.get({ kind: "prefix", name: "t/a/full/" })).toMatchObject({
    limits: { bytes: 12 },
    bytes: 12,
  });
});

/** Writers, protected prefixes, moments, rollbacks and watchers on three members: through every API, and with users. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { join } from "node:path";
import { GrpcCode, refusals } from "../../src/base/errors";
import { Permission_Type as Type } from "../../src/proto/gen/etcd/auth_pb";
import { Auth, KV, Watch } from "../../src/proto/gen/etcd/rpc_pb";
import { Visitor } from "../console/visitor";
import { GrpcClient, refusal, statusOfReply } from "../tools/grpc-client";
import { keelsonCommand, scratchDir } from "../tools/server";
import { until } from "../tools/until";
import { at, RestHarness } from "./harness";

let members: RestHarness[];
let client: GrpcClient;
let asked = 0;
const bytes = (text: string) => Buffer.from(text);
const local = { user: "", address: "127.0.0.1", by: "client" };

beforeAll(async () => {
  members = await RestHarness.startCluster(3);
  client = new GrpcClient(members[0]!.url);
});
afterAll(async () => {
  client.close();
  await Promise.all(members.map((member) => member.stop()));
});

/** Asks another member each time. Paths that begin with /v3 go to the gateway. */
async function http(line: string, body?: object | string, headers: Record<string, string> = {}) {
  const [method = "", path = ""] = line.split(" ");
  const answer = await fetch(
    `${members[asked++ % 3]!.url}${path.startsWith("/v3") ? "" : "/api/v1"}${path}`,
    {
      method,
      headers: typeof body === "object" ? { ...headers, "content-type": "application/json" } : headers,
      body: typeof body === "object" ? JSON.stringify(body) : (body ?? null),
    },
  );
  const text = await answer.text();
  return {
    status: answer.status,
    text,
    json: text.startsWith("{") ? (JSON.parse(text) as unknown) : undefined,
  };
}

test("history names the writer, whichever API and member it used", async () => {
  await client.call(KV.method.put, { key: bytes("who") });
  await http("PUT /kv/who", "rest");
  await http("POST /txn", { then: [{ put: { key: "who", value: "txn" } }] });
  await http("POST /v3/kv/deleterange", { key: btoa("who") });
  for (const member of members) {
    expect((await member.ask("GET", "/history/who")).json).toMatchObject({
      versions: Array.from({ length: 4 }, () => ({ writer: local })),
    });
  }
});

test("a range in a protected prefix is deleted only with keelson-confirm, in every API", async () => {
  expect((await http("PUT /protected/vault/")).status).toBe(204);
  const range = { key: bytes("vault/"), rangeEnd: bytes("vault0") };
  const text = `${refusals.protectedPrefix.text}: vault/`;
  expect(statusOfReply(await client.unary(KV.method.deleteRange, range))).toEqual({
    code: GrpcCode.failedPrecondition,
    text,
  });
  const removals: ((metadata: Record<string, string>) => Promise<{ text: string }>)[] = [
    (metadata) => client.unary(KV.method.deleteRange, range, { metadata }).then(statusOfReply),
    (metadata) =>
      client
        .unary(
          KV.method.txn,
          { success: [{ request: { case: "requestDeleteRange", value: range } }] },
          { metadata },
        )
        .then(statusOfReply),
    (headers) => http("POST /v3/kv/deleterange", { key: btoa("vault/"), range_end: btoa("vault0") }, headers),
    (headers) => http("DELETE /keys?prefix=v", undefined, headers),
    (headers) => http("POST /txn", { then: [{ delete: { prefix: "vault/k" } }] }, headers),
  ];
  for (const remove of removals) {
    await http("PUT /kv/vault/k", "v");
    expect((await remove({ "keelson-confirm": "other/" })).text).toContain(text);
    expect((await http("GET /kv/vault/k")).status).toBe(200);
    await remove({ "keelson-confirm": "vault/" });
    expect((await http("GET /kv/vault/k")).status).toBe(404);
  }
});

test("a moment is read page by page after a compaction, which etcd clients see as usual", async () => {
  for (const key of "abc") await http(`PUT /kv/app/${key}`, `old ${key}`);
  const path = "/moments/before%20deploy%2F42";
  const revision = BigInt(at((await http(`PUT ${path}`, { prefix: "app/" })).json, "revision"));
  await http("DELETE /kv/app/a");
  await http("PUT /kv/app/c", "new");
  await http("PUT /kv/app/d", "new");
  await client.call(KV.method.compact, { revision: revision + 3n, physical: true });
  expect(statusOfReply(await client.unary(KV.method.range, { key: bytes("app/a"), revision }))).toEqual(
    refusal("compacted"),
  );
  const { json } = await http(`GET ${path}/keys?limit=2`);
  expect(json).toMatchObject({ more: true, keys: [{ value: "old a" }, { value: "old b" }] });
  expect((await http(`GET ${path}/keys?cursor=${at(json, "cursor")}`)).json).toMatchObject({
    more: false,
    keys: [{ value: "old c" }],
  });
  const refused = [
    await http(`GET ${path}/keys?prefix=a`),
    await http(`PUT ${path}`),
    await http("PUT /moments/42"),
    await http("PUT /moments/m", { until: "2001-01-01T00:00:00Z" }),
    await http("PUT /moments/m", { revision: "2" }),
    await http("GET /moments/m/keys"),
  ];
  expect(refused.map(({ status }) => status)).toEqual([400, 409, 400, 400, 410, 404]);
});

test("an unconfirmed value is rolled back, and its watchers on other members are listed and notified", async () => {
  await http("PUT /kv/route", "good");
  const stream = client.stream(Watch.method.watch);
  stream.send({
    requestUnion: {
      case: "createRequest",
      value: {
        key: bytes("r"),
        rangeEnd: bytes("s"),
        startRevision: BigInt(at((await http("GET /history/route")).json, "revision")) + 1n,
      },
    },
  });
  await stream.next();
  expect((await members[1]!.ask("GET", "/watchers/route")).json).toMatchObject({
    watches: 1,
    clients: [{ member: "m0", address: expect.stringMatching(/^127.0.0.1:/) }],
  });
  expect((await http("GET /watchers/s")).json).toMatchObject({ watches: 0 });
  const attempt = () =>
    http("POST /rollbacks", { key: "route", value: "bad", seconds: 1 }, { "idempotency-key": "once" });
  const { json } = await attempt();
  expect((await attempt()).json).toEqual(json);
  const seen: string[] = [];
  while (seen.length < 2)
    for (const { kv } of (await stream.next(30_000)).events) seen.push(Buffer.from(kv!.value).toString());
  expect(seen).toEqual(["bad", "good"]);
  expect((await http(`POST /rollbacks/${at(json, "revision")}/keep`)).status).toBe(404);
});

test("a snapshot preserves all safeguards", async () => {
  const pending = at((await http("POST /rollbacks", { key: "route", value: "tried" })).json, "revision");
  await members[0]!.ask("GET", "/kv/route");
  const cwd = scratchDir("safeguards");
  for (const words of [
    ["save", "file", `--endpoints=${members[0]!.url}`],
    ["restore", "file", "--data-dir=data", "--bump-revision=1000", "--mark-compacted"],
  ]) {
    expect(
      await Bun.spawn([...keelsonCommand(), "snapshot", ...words], { cwd, stderr: "ignore" }).exited,
    ).toBe(0);
  }
  const restored = await RestHarness.start([], join(cwd, "data"));
  try {
    await until(
      "the history is gone",
      async () => at((await restored.ask("GET", "/space")).json, "total", "historyBytes") === "0",
    );
    const withoutCountdown = (json: unknown) => JSON.stringify(json).replaceAll(/,"leftMs":\d+/g, "");
    for (const path of ["/moments/before%20deploy%2F42/keys", "/protected", "/rollbacks"]) {
      expect(withoutCountdown((await restored.ask("GET", path)).json)).toBe(
        withoutCountdown((await http(`GET ${path}`)).json),
      );
    }
    expect((await restored.ask("GET", "/history/app/b")).json).toMatchObject({
      versions: [{ writer: local }],
    });
    await restored.ask("POST", `/rollbacks/${pending}/roll-back`);
    expect((await restored.ask("GET", "/kv/route")).text).toBe("good");
  } finally {
    await restored.stop();
  }
});

test("a user is recorded as the writer, and can access only their own keys", async () => {
  const foreign = at((await http("POST /rollbacks", { key: "app/x", value: "" })).json, "revision");
  await http("PUT /moments/all");
  for (const name of ["root", "alice"]) {
    await client.call(Auth.method.userAdd, { name, password: "password" });
    await client.call(Auth.method.roleAdd, { name });
    await client.call(Auth.method.userGrantRole, { user: name, role: name });
  }
  await client.call(Auth.method.roleGrantPermission, {
    name: "alice",
    perm: { permType: Type.READWRITE, key: bytes("r"), rangeEnd: bytes("s") },
  });
  await client.call(Auth.method.authEnable, {});
  const { token } = await client.call(Auth.method.authenticate, { name: "alice", password: "password" });
  for (const { url } of members)
    await until("users are on", async () => (await fetch(`${url}/api/v1/kv/route`)).status === 401);
  const alice = (line: string, body?: object) => http(line, body, { authorization: `Bearer ${token}` });
  expect((await alice("POST /rollbacks", { key: "route", value: "hers" })).status).toBe(201);
  expect((await alice("GET /history/route?limit=1")).json).toMatchObject({
    versions: [{ writer: { ...local, user: "alice" } }],
  });
  expect((await alice("GET /rollbacks")).json).toMatchObject({ rollbacks: [{ key: "route" }] });
  expect((await alice("GET /moments/all/keys?prefix=r")).json).toMatchObject({ keys: [{ key: "route" }] });
  const stream = client.stream(Watch.method.watch, { metadata: { token } });
  stream.send({ requestUnion: { case: "createRequest", value: { key: bytes("route") } } });
  await stream.next();
  expect((await alice("GET /watchers/route")).json).toMatchObject({ watches: 1, clients: [] });
  expect((await alice("POST /rollbacks", { key: "app/x", value: "" })).status).toBe(403);
  for (const line of [
    `POST /rollbacks/${foreign}/keep`,
    `POST /rollbacks/${foreign}/roll-back`,
    "GET /moments/all/keys",
    "PUT /moments/hers",
    "DELETE /moments/all",
    "PUT /protected/r",
    "DELETE /protected/vault/",
    "GET /space",
    "GET /watchers/app/x",
  ]) {
    expect([line, (await alice(line)).status]).toEqual([line, 403]);
  }
});

test("a moment that needs more than a tenth of the quota is dropped, and this is reported", async () => {
  const store = await RestHarness.start(["--quota-backend-bytes=1000000"]);
  try {
    await store.ask("PUT", "/kv/large", { body: "v".repeat(100_000) });
    await store.ask("PUT", "/moments/m");
    await store.ask("PUT", "/kv/large", { body: "v" });
    await store.ask("POST", "/maintenance/compact");
    await until("the log says so", () =>
      JSON.stringify(store.log.lines).includes("dropped a moment because"),
    );
    expect((await store.ask("GET", "/moments")).json).toMatchObject({
      keptBytesMax: "100000",
      moments: [{ lost: true, keptBytes: "0" }],
    });
    expect((await store.ask("GET", "/moments/m/keys")).json).toMatchObject({
      status: 409,
      detail: refusals.momentLost.text,
    });
    expect((await new Visitor(store.url).get("/ui/moment?name=m")).text).toContain("This moment was dropped");
  } finally {
    await store.stop();
  }
});

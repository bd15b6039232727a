/** Looking into snapshots and restoring from them, on one member. `faults/restore.test.ts` has clusters. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import { makeSnapshot } from "../../src/command/snapshot/test-support";
import { etcdFixture } from "../fixtures/etcd/fixtures";
import { untilCondition } from "../tools/conditions";
import { ensureDebianProgram, runToEnd } from "../tools/install";
import { RestoreClient } from "../tools/restores";
import { scratchDir, type Server, startKeelson } from "../tools/server";
import { until } from "../tools/until";

let server: Server;
let api: RestoreClient;
beforeAll(async () => {
  server = await startKeelson({ flags: ["--unsafe-no-fsync"] });
  api = new RestoreClient(server.url);
});
afterAll(() => server.stop());

const counts = (same: number, changed: number, deleted: number, added: number) => ({
  same,
  changed,
  deleted,
  added,
});
const failureOf = (work: Promise<unknown>) => work.then(() => "it worked", String);

test("a prefix is compared exactly, follows the store through a compaction, and is copied back", async () => {
  const old = { "a/changed": "1", "a/deep/x": "1", "a/deep/y": "", "a/raced": "1", "a/same": "1" };
  await api.put({ ...old, b: "1", "%FF%FF/%00": "bytes" });
  await api.run("/snapshots");
  const preview = await api.open();
  expect(await api.ok("GET", `${preview}/keys`)).toMatchObject({ counts: counts(7, 0, 0, 0) });
  for (const key of ["a/deep/x", "a/deep/y", "%FF%FF/%00"]) await api.ok("DELETE", `/kv/${key}`);
  await api.put({ "a/changed": "2", "a/added": "2", "a/same": "1", b: "2" });
  await api.run("/maintenance/compact");
  const seen = await api.ok("GET", `${preview}/keys?prefix=a/&delimiter=/&differing&limit=2`);
  expect(seen).toMatchObject({
    counts: counts(2, 1, 2, 1),
    rows: [{ key: "a/added" }, { key: "a/changed" }],
    next: "a/deep/x",
  });
  expect(
    (await api.ok("GET", `${preview}/keys?prefix=a/&delimiter=/&differing&from=a/deep/x`))["rows"],
  ).toEqual([{ prefix: "a/deep/", counts: counts(0, 0, 2, 0) }]);
  expect(await (await api.send("GET", `${preview}/value?key=b`)).text()).toBe("1");

  await api.put({ "a/raced": "later" });
  const order = { prefix: "a/", revision: seen["revision"] };
  expect(await api.run(`${preview}/copy`, order)).toMatchObject({
    written: 3,
    deleted: 0,
    firstConflicts: ["a/raced"],
  });
  expect(await api.values("a/")).toEqual({ ...old, "a/added": "2", "a/raced": "later" });
  expect(await api.run(`${preview}/copy`, { prefix: "a/", deleteAdded: true })).toMatchObject({
    written: 1,
    deleted: 1,
  });
  expect([await api.values("a/"), await api.values("b")]).toEqual([old, { b: "2" }]);
  expect(await api.run(`${preview}/copy`, { prefix64: "__8" })).toMatchObject({ written: 1 });
  expect(await failureOf(api.run(`${preview}/copy`, { key: "never" }))).toContain(
    "key not found in the snapshot",
  );
});

test("keys that are deleted after the preview are skipped, even if the deletions are compacted", async () => {
  await api.put({ "d/before": "1", "d/noticed": "1", "d/unnoticed": "1" });
  await api.run("/snapshots");
  const preview = await api.open();
  await api.ok("DELETE", "/kv/d/before");
  const { revision } = await api.ok("GET", `${preview}/keys?prefix=d/`);
  await api.ok("DELETE", "/kv/d/noticed");
  await api.ok("GET", `${preview}/keys?prefix=d/`);
  await api.ok("DELETE", "/kv/d/unnoticed");
  await api.put({ later: "1" });
  await api.run("/maintenance/compact");
  await api.run("/maintenance/defragment");
  expect(await api.run(`${preview}/copy`, { prefix: "d/", revision })).toMatchObject({
    written: 1,
    firstConflicts: ["d/noticed", "d/unnoticed"],
  });
  expect(await api.run(`${preview}/copy`, { prefix: "d/" })).toMatchObject({ written: 2, conflicts: 0 });
  await api.ok("DELETE", preview);
});

test("a prefix is restored with its leases, but without the locks of expired holders", async () => {
  for (const id of ["a1", "a2"]) await api.ok("POST", "/leases", { id, ttl: 600 });
  await api.put({ "lock/alive?lease=a1": "1", "lock/dead?lease=a2": "1" });
  await api.run("/snapshots");
  await api.ok("DELETE", "/kv/lock/alive");
  await api.ok("DELETE", "/leases/a2");
  const preview = await api.open();
  expect(await api.run(`${preview}/copy`, { prefix: "lock/" })).toMatchObject({ written: 1, expired: 1 });
  await api.run(`${preview}/copy`, { key: "lock/dead" });
  await api.ok("DELETE", "/leases/a1");
  expect(await api.values("lock/")).toEqual({ "lock/dead": "1" });
});

test("keys that are copied back are counted by a full quota, but not refused", async () => {
  await api.put({ "full/a": "1", "full/b": "1" });
  await api.run("/snapshots");
  for (const key of ["full/a", "full/b"]) await api.ok("DELETE", `/kv/${key}`);
  await api.ok("PUT", "/quotas?prefix=full/", { keys: 0, writeBytesPerSecond: 1 });
  const preview = await api.open();
  expect(await api.run(`${preview}/copy`, { prefix: "full/" })).toMatchObject({ written: 2 });
  expect(await api.ok("GET", "/quotas")).toMatchObject({ quotas: [{ usage: { keys: 2 }, exceeded: 0 }] });
  for (const path of ["/quotas?prefix=full/", preview])
    expect((await api.send("DELETE", path)).ok).toBe(true);
});

test("an invalid, truncated, modified or interrupted upload fails with a reason and leaves no files", async () => {
  const files = () => new Set(readdirSync(join(server.dataDir, "previews")));
  // The files of a closed preview are removed in the background, so only new ones count.
  const before = files();
  const added = () => [...files().difference(before)];
  const whole = readFileSync(etcdFixture("3.5.36/plain").snapshot);
  for (const [bytes, said] of [
    [Buffer.alloc(5_000_000, "text"), "my.db is not a Keelson or etcd snapshot"],
    [whole.subarray(0, -9), "the file may be truncated"],
    [Buffer.from(whole).fill("x", 9_000, 9_010), "my.db was modified or damaged"],
  ] as const) {
    expect(await failureOf(api.open(new Blob([bytes])))).toContain(said);
  }
  expect(added()).toEqual([]);
  const socket = connect(server.port, "127.0.0.1");
  socket.write(
    "POST /api/v1/preview-uploads HTTP/1.1\r\nHost: localhost\r\nContent-Length: 99999\r\n\r\nbegun",
  );
  await until("the upload begins", () => added().length > 0);
  socket.destroy();
  await until("it is removed", () => added().length === 0);
});

test("the counts of a large prefix follow the store from one comparison to the next", async () => {
  await api.put(Object.fromEntries(Array.from({ length: 120 }, (_, at) => [`large/${at}`, "1"])));
  await api.run("/snapshots");
  const preview = await api.open();
  const compared = async () => (await api.ok("GET", `${preview}/keys?prefix=large/`))["counts"];
  expect(await compared()).toEqual(counts(120, 0, 0, 0));
  await api.put({ "large/0": "2", "large/new": "2" });
  await api.ok("DELETE", "/kv/large/1");
  expect(await compared()).toEqual(counts(118, 1, 1, 1));
  await api.ok("DELETE", "/keys?prefix=large/");
  await api.put({ "large/0": "1" });
  expect(await compared()).toEqual(counts(1, 0, 119, 0));
});

test("a lock taken after the snapshot stays held after a restore, until its lease ends", async () => {
  await api.ok("POST", "/leases", { id: "b1", ttl: 600 });
  await api.run("/snapshots");
  await api.put({ "taken/later?lease=b1": "1" });
  await api.run(`${await api.open()}/restore`, { withUsers: false });
  expect(await api.values("taken/")).toEqual({ "taken/later": "1" });
  expect((await api.send("POST", "/leases/b1/keepalive")).status).toBe(200);
  await api.ok("DELETE", "/leases/b1");
  expect(await api.values("taken/")).toEqual({});
});

test("a restore of the whole store does not count as a compaction", async () => {
  await api.run("/snapshots");
  await api.run(`${await api.open()}/restore`, { withUsers: false });
  await untilCondition(server.url, "compaction", "failed: Automatic compaction is disabled");
});

test("a snapshot of an earlier release replaces the store; a repeated write is still applied once", async () => {
  const once = new RestoreClient(server.url, { "idempotency-key": "once" });
  await once.put({ paid: "1" });
  const preview = await api.open(Bun.file(await makeSnapshot(scratchDir("older"))));
  await api.run(`${preview}/restore`, { withUsers: false });
  await once.put({ paid: "1" });
  expect(await api.values("")).toEqual({ k: "v" });
  expect(await failureOf(api.run(`${preview}/copy`, { prefix: "", revision: "5" }))).toContain(
    "compare again",
  );
});

test("curl downloads a snapshot in one call, and restores it in one", async () => {
  const cwd = scratchDir("curl");
  const curl = (path: string, ...flags: string[]) =>
    runToEnd([ensureDebianProgram("curl"), "-s", ...flags, `${server.url}/api/v1${path}`], { cwd });
  const restore = (file: string) => JSON.parse(curl("/restores", "-X", "POST", "-T", file));
  await api.put({ "curl/kept": "1" });
  // More than a member keeps open at once, so each kind of response must release its snapshot.
  for (let round = 0; round < 5; round++) {
    curl("/snapshot", "-fI");
    expect(curl("/snapshot?recipient=nobody")).toContain("Invalid recipient");
    curl("/snapshot", "-fo", "backup.db");
  }
  await api.put({ "curl/kept": "2", "curl/added": "2" });

  writeFileSync(join(cwd, "short.db"), readFileSync(join(cwd, "backup.db")).subarray(0, -9));
  expect(restore("short.db")).toMatchObject({ status: 400, outcome: "not-applied" });
  expect(await api.values("curl/")).toEqual({ "curl/kept": "2", "curl/added": "2" });
  const restored = restore("backup.db");
  expect(restored).toMatchObject({ withUsers: false, confirmed: false });
  expect(await api.values("curl/")).toEqual({ "curl/kept": "1" });
  expect(curl("/previews")).not.toContain("the uploaded file");
  expect(JSON.parse(curl(`/restores/${restored.id}/confirm`, "-X", "POST"))).toMatchObject({
    confirmed: true,
  });
});

test("an etcd snapshot restores its users only on request, and only root may preview it", async () => {
  const { snapshot, expected } = etcdFixture("3.6.16/auth");
  const preview = await api.open(Bun.file(snapshot));
  expect(await api.ok("GET", preview)).toMatchObject({
    holds: { keys: expected.count, users: 2, authEnabled: true },
  });
  await api.run(`${preview}/restore`, { withUsers: false });
  expect(await api.ok("GET", `${preview}/keys`)).toMatchObject({ counts: counts(expected.count, 0, 0, 0) });
  await api.ok("POST", `${preview}/restore`, { withUsers: true });
  await until("authentication is on", async () => (await api.send("GET", "/restores")).status === 401);
  for (const [name, password] of Object.entries(expected.auth.passwords)) {
    const user = new RestoreClient(server.url, {
      authorization: `Basic ${Buffer.from(`${name}:${password}`).toBase64()}`,
    });
    expect((await user.send("GET", `${preview}/keys`)).status).toBe(name === "root" ? 200 : 403);
  }
});

test("a restore of keys stops before it exceeds the database quota", async () => {
  const small = await startKeelson({ flags: ["--unsafe-no-fsync", "--quota-backend-bytes=20000000"] });
  await using _ = { [Symbol.asyncDispose]: async () => void (await small.stop()) };
  const client = new RestoreClient(small.url);
  for (let at = 0; at < 24; at++) await client.ok("PUT", `/kv/app/${at}`, new Blob([randomBytes(500_000)]));
  await client.ok("DELETE", "/keys?prefix=app/");
  const preview = await client.open({ at: "25" });
  for (let runs = 0; runs < 2; runs++)
    expect(await failureOf(client.run(`${preview}/copy`, { prefix: "app/" }))).toContain(
      "increase --quota-backend-bytes first",
    );
  await client.put({ unrelated: "1" });
});

/** A store with 14,000 tiny keys under t/, which are saved in a snapshot if `areSaved`, and a quota that is almost used up. */
async function storeWithTinyKeys(areSaved: boolean) {
  const flagsWith = (quotaBytes: number) => ["--unsafe-no-fsync", `--quota-backend-bytes=${quotaBytes}`];
  let small = await startKeelson({ flags: flagsWith(4_000_000) });
  const client = new RestoreClient(small.url);
  await client.put({ first: "1" });
  if (!areSaved) await client.run("/snapshots");
  for (let from = 0; from < 14_000; from += 100) {
    const keys = Array.from({ length: 100 }, (_, at) => `t/${(from + at).toString(36)}`);
    await client.ok("POST", "/txn", { then: keys.map((key) => ({ put: { key, value: "" } })) });
  }
  if (areSaved) {
    await client.run("/snapshots");
    await client.ok("DELETE", "/keys?prefix=t/");
  }
  const fill = () => client.send("PUT", "/kv/filler", new Blob([randomBytes(50_000)]));
  while (Number((await client.ok("GET", "/status"))["databaseBytesInUse"]) < 3_700_000) await fill();
  return {
    client,
    restore: async () => client.run(`${await client.open()}/copy`, { prefix: "t/", deleteAdded: true }),
    async increaseQuota() {
      await small.stop();
      small = await startKeelson({ dataDir: small.dataDir, port: small.port, flags: flagsWith(16_000_000) });
    },
    [Symbol.asyncDispose]: async () => void (await small.stop()),
  };
}

test("the overhead of tiny keys counts against the database quota", async () => {
  await using store = await storeWithTinyKeys(true);
  expect(await failureOf(store.restore())).toContain("increase --quota-backend-bytes first");
  await store.client.put({ unrelated: "1" });
});

test("a restore that only deletes stops before the database quota, and completes with a larger one", async () => {
  await using store = await storeWithTinyKeys(false);
  expect(await failureOf(store.restore())).toContain("increase --quota-backend-bytes first");
  await store.client.put({ unrelated: "1" });
  await store.increaseQuota();
  await store.restore();
  expect(await store.client.values("t/")).toEqual({});
});

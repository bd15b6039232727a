/** The REST operations that browse, compare, copy, rename and undo keys, and that list leases and locks. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { Permission_Type as Type } from "../../src/proto/gen/etcd/auth_pb";
import { GrpcClient } from "../tools/grpc-client";
import { until } from "../tools/until";
import { enableUsers, passwordOf } from "../tools/users";
import { at, RestHarness } from "./harness";

let server: RestHarness;
beforeAll(
  async () => void (server = await RestHarness.start(["--bcrypt-cost=4", "--max-request-bytes=100000"])),
);
afterAll(() => server.stop());

type Listed = { readonly key: string; readonly value: string };
const revision = (): string => String(server.server.member.state.revision);
const get = async (path: string) => (await server.ask("GET", path)).json;
const post = (path: string, body: object, headers = {}) => server.ask("POST", path, { body, headers });

async function put(pairs: Record<string, string>, query = ""): Promise<string> {
  for (const [key, body] of Object.entries(pairs)) await server.ask("PUT", `/kv/${key}${query}`, { body });
  return revision();
}

async function under(prefix: string): Promise<Record<string, string>> {
  const { keys } = (await get(`/keys?prefix=${prefix}`)) as { keys: Listed[] };
  return Object.fromEntries(keys.map(({ key, value }) => [key.slice(prefix.length), value]));
}

/** The keys of all pages, with one result per page. `between` runs after each page. */
async function paged(
  path: string,
  field: string,
  between = async (): Promise<unknown> => undefined,
): Promise<string[]> {
  const keys: string[] = [];
  for (let cursor: string | undefined = ""; cursor !== undefined; await between()) {
    const page = (await get(`${path}&limit=1${cursor && `&cursor=${cursor}`}`)) as Record<string, unknown>;
    keys.push(...(page[field] as Listed[]).map(({ key }) => key));
    cursor = page["cursor"] as string | undefined;
  }
  return keys;
}

test("a level groups deeper keys, and all pages of a search show one revision", async () => {
  await put({ "l/a": "Blue sky", "l/b/1": "blue", "l/b/2": "red", "l/c": "a long blue line" });
  expect(await get("/keys/level?prefix=l/")).toMatchObject({
    prefixes: [{ prefix: "l/b/", count: "2", exact: true }],
    keys: [{ key: "l/a", valueBytes: "8" }, { key: "l/c" }],
    more: false,
  });
  expect(await paged("/keys/level?prefix=l/", "keys")).toEqual(["l/a", "l/c"]);
  expect(await get("/keys/search?search=blue")).toMatchObject({ count: "0" });
  expect(await get("/keys/search?search=Blue&values&caseSensitive")).toMatchObject({
    keys: [{ key: "l/a" }],
  });
  const bySize = await paged("/keys/search?search=blue&values&sort=size&order=desc", "keys", () =>
    put({ "l/d": "blue!" }),
  );
  expect(bySize).toEqual(["l/c", "l/a", "l/b/1"]);
  for (const query of [
    "search?search=+",
    `search?search=${"x".repeat(257)}`,
    "level?delimiter=",
    "diff",
    "diff?from=nowhere",
    "diff?from=3&to=2",
  ])
    expect([query, (await server.ask("GET", `/keys/${query}`)).status]).toEqual([query, 400]);
});

test("copy and rename skip existing keys, and a dry run writes nothing", async () => {
  const before = await put({ "c/a": "1", "c/b": "2", "d/b": "old" });
  const copy = { prefix: "c/", to: "d/" };
  expect((await post("/keys/copy", { ...copy, dryRun: true })).json).toMatchObject({
    added: "1",
    skipped: "1",
    written: "0",
  });
  for (const bad of [
    { to: "d/" },
    { ...copy, key: "c/a" },
    { ...copy, to: "c/" },
    { ...copy, to: "" },
    { ...copy, search: "" },
  ])
    expect([bad, (await post("/keys/copy", bad)).status]).toEqual([bad, 400]);
  expect(revision()).toBe(before);
  await post("/keys/copy", copy);
  expect(await under("d/")).toEqual({ a: "1", b: "old" });
  await post("/keys/rename", { ...copy, search: "2", values: true, overwrite: true });
  await post("/keys/rename", { key: "d/a", to: "d/z" });
  expect([await under("c/"), await under("d/")]).toEqual([{ a: "1" }, { b: "2", z: "1" }]);
});

test("a copy that exceeds one request runs as a job", async () => {
  const large = { "big/a": "a".repeat(60_000), "big/b": "b".repeat(60_000) };
  await put(large);
  await put({ "big/c": "new", "copy/big/c": "old" });
  const { status, json } = await post("/keys/copy", { prefix: "big/", to: "copy/big/" });
  expect(status).toBe(202);
  await until("the job ends", async () => at(await get(`/jobs/${at(json, "id")}`), "state") !== "running");
  expect(await get(`/jobs/${at(json, "id")}`)).toMatchObject({ result: { written: 2, skipped: 1 } });
  expect(await under("copy/")).toEqual({ ...large, "big/c": "old" });
});

test("changes since a compacted moment are listed and undone, in a protected prefix only with confirmation", async () => {
  await put({ "u/changed": "1", "u/gone": "1", "u/same": "1" });
  await server.ask("PUT", "/moments/start");
  await server.ask("DELETE", "/kv/u/gone");
  const to = await put({ "u/changed": "2", "u/new": "1", "u/later": "1" });
  const differences = {
    added: "2",
    changes: [
      { type: "changed", before: { value: "1" }, after: { value: "2" } },
      { type: "deleted" },
      { key: "u/later" },
      { type: "added" },
    ],
  };
  expect(await get("/keys/diff?prefix=u/&from=start")).toMatchObject(differences);
  await post("/maintenance/compact", { revision: to });
  await until("it is compacted", async () => (await server.ask("GET", "/keys?revision=2")).status === 410);
  expect(await get("/keys/diff?prefix=u/&from=start")).toMatchObject(differences);
  expect(await paged("/keys/diff?prefix=u/&from=start&keysOnly", "changes")).toEqual([
    "u/changed",
    "u/gone",
    "u/later",
    "u/new",
  ]);
  await server.ask("PUT", "/protected/u/");
  const before = await put({ "u/later": "2" });
  const undo = { prefix: "u/", from: "start", to };
  expect(at((await post("/keys/undo", undo)).json, "type")).toEndWith(":protected");
  expect([(await post("/keys/undo", { ...undo, keys: [{ key: "d/z" }] })).status, revision()]).toEqual([
    400,
    before,
  ]);
  expect((await post("/keys/undo", undo, { "keelson-confirm": "u/" })).json).toMatchObject({
    written: "3",
    skipped: "1",
    atomic: true,
  });
  expect(await under("u/")).toEqual({ changed: "1", gone: "1", later: "2", same: "1" });
});

test("leases and locks are listed, and a user sees and changes only permitted keys", async () => {
  for (const [id, ttl, name] of [
    ["a", 900, "mine/job"],
    ["b", 600, "private/job"],
  ] as const) {
    await post("/leases", { id, ttl });
    await post(`/locks/${name}`, { lease: id });
  }
  const [a, b] = [{ id: "000000000000000a" }, { id: "000000000000000b" }];
  expect(await get("/leases")).toMatchObject({ leases: [b, a] });
  expect(await get("/leases?sort=ttl&order=desc&offset=1")).toMatchObject({
    leases: [b],
    count: "2",
    more: false,
  });
  expect(await get("/leases?search=MINE")).toMatchObject({ leases: [a], count: "1" });
  const first = await get("/locks?limit=1");
  expect(first).toMatchObject({
    locks: [{ name: "mine/job", kind: "lock", holder: { lease: a.id }, waitingCount: "0" }],
  });
  expect(await get(`/locks?cursor=${at(first, "cursor")}`)).toMatchObject({
    locks: [{ name: "private/job" }],
    more: false,
  });
  const client = new GrpcClient(server.url);
  await enableUsers(client, { editor: [Type.READWRITE, "mine/"] });
  client.close();
  const headers = {
    authorization: `Basic ${btoa(`editor:${passwordOf("editor")}`)}`,
    "content-type": "application/json",
  };
  const asEditor = (path: string, body?: object) =>
    fetch(`${server.url}/api/v1${path}`, {
      headers,
      ...(body && { method: "POST", body: JSON.stringify(body) }),
    });
  for (const path of ["/leases", "/locks", "/keys/search?search=job"]) {
    const text = await (await asEditor(path)).text();
    expect(text).toContain("mine/");
    expect(text).not.toContain("private/");
  }
  // A copy skips the key of the lock.
  await fetch(`${server.url}/api/v1/kv/mine/data`, { method: "PUT", headers, body: "x" });
  const before = revision();
  for (const [prefix, to] of [
    ["mine/", "private/"],
    ["private/", "mine/"],
  ])
    expect((await asEditor("/keys/copy", { prefix, to })).status).toBe(403);
  expect((await asEditor("/keys/diff?prefix=u/&from=start")).status).toBe(403);
  expect(revision()).toBe(before);
});

/** End-to-end tests of restoring Kubernetes objects. The unit tests are in `src/service/write-back/write-back.test.ts`. */
import { afterAll, beforeAll, beforeEach, expect, test } from "bun:test";
import { join } from "node:path";
import { type ObjectFields, objectJson } from "../../src/service/undelete/test-support";
import { RestoreClient } from "../tools/restores";
import { scratchDir, type Server, startKeelson } from "../tools/server";
import { runCommand } from "./commands";

let server: Server;
let api: RestoreClient;
let prefix: string;
let histories = 0;
beforeAll(async () => {
  server = await startKeelson({ flags: ["--unsafe-no-fsync"] });
  api = new RestoreClient(server.url);
});
beforeEach(() => void (prefix = `/cluster${++histories}/`));
afterAll(() => server.stop());

const pathOf = (key: string) => `/kv/${encodeURIComponent(key)}`;
const put = (key: string, fields?: ObjectFields) => api.ok("PUT", pathOf(key), objectJson(key, fields));
const run = (line: string) => runCommand(server.url, line.split(" "));
const revisionNow = async () => String((await api.ok("GET", "/status"))["revision"]);

/** The mod revision of each key. */
async function revisions(): Promise<Record<string, number>> {
  const { keys } = (await api.ok("GET", `/keys?prefix=${prefix}&limit=1000`)) as {
    keys: { key: string; modRevision: string }[];
  };
  return Object.fromEntries(keys.map(({ key, modRevision }) => [key, Number(modRevision)]));
}

test("a dependent is not written before its owner, although its key comes much earlier", async () => {
  const [map, owner] = [`${prefix}configmaps/shop/a`, `${prefix}deployments/shop/web`];
  await put(map, { owner });
  for (let at = 0; at < 100; at++) await put(`${prefix}configmaps/shop/n${at}`);
  await put(owner);
  await api.ok("PUT", pathOf(`${prefix}plain`), "1");
  const at = await revisionNow();
  await api.ok("DELETE", `/keys?prefix=${prefix}`);
  expect(await api.run(`${await api.open({ at })}/copy`, { prefix })).toMatchObject({ written: 103 });
  const restored = await revisions();
  expect(restored[map]).toBe(restored[owner]!);
  expect(new Set(Object.values(restored)).size).toBe(102);
});

test("a new owner is deleted only after its dependents no longer refer to it", async () => {
  const [owner, secret] = [`${prefix}deployments/shop/web`, `${prefix}secrets/shop/a`];
  await put(secret);
  const at = await revisionNow();
  await put(owner);
  await put(secret, { owner });
  const copied = await api.run(`${await api.open({ at })}/copy`, { prefix, deleteAdded: true });
  expect(await revisions()).toEqual({ [secret]: Number(copied["revisionAfter"]) - 1 });
});

test("dependents and volumes are skipped with a replaced owner, but not with an updated one", async () => {
  const [replaced, updated] = ["a", "b"].map((name) => `${prefix}deployments/shop/${name}`) as [
    string,
    string,
  ];
  const [claim, volume] = [`${prefix}persistentvolumeclaims/shop/data`, `${prefix}persistentvolumes/data`];
  const secrets = ["a", "b"].map((name) => `${prefix}secrets/shop/${name}`);
  for (const key of [replaced, updated]) await put(key);
  await put(claim, { owner: replaced });
  const claimRef = { namespace: "shop", name: "data", uid: claim };
  await put(volume, { spec: { persistentVolumeReclaimPolicy: "Delete", claimRef } });
  for (const key of secrets) await put(key, { owner: updated });
  const at = await revisionNow();
  for (const key of [claim, volume, ...secrets]) await api.ok("DELETE", pathOf(key));
  const [preview, revision] = [await api.open({ at }), await revisionNow()];
  await put(replaced, { uid: "another" });
  await put(updated, { status: { replicas: 1 } });
  expect(await api.run(`${preview}/copy`, { prefix, revision })).toMatchObject({
    written: 2,
    conflicts: 2,
    dependents: 2,
    firstDependents: [claim, volume],
  });
  expect(Object.keys(await revisions())).toEqual([replaced, updated, ...secrets]);
});

const ways = ["restore --yes --to-revision", "ctl restore --yes --rev"];

test.each(ways)("%s does not set a volume back to Delete without its claim", async (start) => {
  const [claim, volume] = [`${prefix}persistentvolumeclaims/shop/data`, `${prefix}persistentvolumes/data`];
  const claimRef = { namespace: "shop", name: "data", uid: claim };
  await put(claim);
  await put(volume, { spec: { persistentVolumeReclaimPolicy: "Delete", claimRef } });
  const at = await revisionNow();
  await put(volume, { spec: { persistentVolumeReclaimPolicy: "Retain", claimRef } });
  await api.ok("DELETE", pathOf(claim));
  const before = await revisions();
  const onlyVolume = `${start} ${at} ${start.startsWith("ctl") ? "--prefix" : "--only-key"} ${volume}`;
  for (const line of [`${start} ${at} --prefix ${prefix}persistentvolumes/`, onlyVolume])
    expect(await run(line)).toMatchObject({
      code: 3,
      error: expect.stringContaining("claim is missing"),
    });
  expect(await run(`ctl restore ${volume} --rev ${at}`)).toMatchObject({
    code: 1,
    error: expect.stringContaining("restore the claim first"),
  });
  expect(await revisions()).toEqual(before);
  // The second command gets an encrypted claim, whose UID cannot be checked.
  await (start === ways[0] ? put(claim) : api.ok("PUT", pathOf(claim), "k8s:enc:aescbc:v1:key1:..."));
  expect(await run(onlyVolume)).toMatchObject({ code: 0 });
  expect((await revisions())[volume]).toBeGreaterThan(before[volume]!);
});

test.each(ways)("%s separates unrelated objects, and writes encrypted ones last", async (start) => {
  const [encrypted, map, owner, secret] = [
    "configmaps/shop/a",
    "configmaps/shop/b",
    "deployments/shop/web",
    "secrets/shop/a",
  ].map((path) => prefix + path) as [string, string, string, string];
  await api.ok("PUT", pathOf(encrypted), "k8s:enc:aescbc:v1:key1:...");
  await put(map, { owner });
  for (const key of [owner, secret]) await put(key);
  const at = await revisionNow();
  await api.ok("DELETE", `/keys?prefix=${prefix}`);
  expect(await run(`${start} ${at} --prefix ${prefix}`)).toMatchObject({ code: 0 });
  const restored = await revisions();
  expect(restored[map]).toBe(restored[owner]!);
  expect(restored[secret]).not.toBe(restored[owner]!);
  expect(restored[encrypted]).toBeGreaterThan(Math.max(restored[secret]!, restored[owner]!));
});

test.each(["", " --keep-added"])(
  "restore%s does not replace a claim whose volume would be erased",
  async (flags) => {
    const [claim, volume] = [`${prefix}persistentvolumeclaims/shop/data`, `${prefix}persistentvolumes/new`];
    await put(claim, { uid: "old" });
    const at = await revisionNow();
    await put(claim, { spec: { volumeName: "new" } });
    const claimRef = { namespace: "shop", name: "data", uid: claim };
    await put(volume, { spec: { persistentVolumeReclaimPolicy: "Delete", claimRef } });
    const before = await revisions();
    const scope = flags === "" ? `${prefix}persistentvolumeclaims/` : prefix;
    expect(await run(`restore --yes --to-revision ${at} --prefix ${scope}${flags}`)).toMatchObject({
      code: 3,
      out: expect.stringMatching(/^skip +\S+\/data$/m),
      error: expect.stringContaining(`first set the reclaim policy of ${volume} to Retain`),
    });
    expect(await revisions()).toEqual(before);
  },
);

test("REST's undo, an import and a copy do not write a Delete volume without its claim", async () => {
  const [volume, copy] = [`${prefix}persistentvolumes/data`, `${prefix}copy`];
  const claimRef = { namespace: "shop", name: "data", uid: "gone" };
  const value = objectJson(volume, { spec: { persistentVolumeReclaimPolicy: "Delete", claimRef } });
  for (const key of [copy, volume]) await api.ok("PUT", pathOf(key), value);
  const from = await revisionNow();
  await api.ok("DELETE", pathOf(volume));
  const withheld = { written: 0, dependents: 1, firstDependents: [volume] };
  expect(await api.run("/keys/undo", { prefix, from })).toMatchObject(withheld);
  expect(await api.run("/keys/copy", { key: copy, to: volume })).toMatchObject(withheld);
  const file = join(scratchDir("import"), "keys.json");
  await Bun.write(file, JSON.stringify({ [volume]: value }));
  for (const line of [`import --yes ${file}`, `ctl copy ${copy} ${volume}`])
    expect(await run(line)).toMatchObject({ code: 3, error: expect.stringContaining("claim is missing") });
  expect(Object.keys(await revisions())).toEqual([copy]);
});

test("REST's undo stays atomic for ordinary keys below a slash", async () => {
  await api.ok("PUT", pathOf(`${prefix}a`), "1");
  const from = await revisionNow();
  for (const name of ["a", "b", "c"]) await api.ok("PUT", pathOf(prefix + name), "2");
  const before = Number(await revisionNow());
  expect(await api.ok("POST", "/keys/undo", { prefix, from })).toMatchObject({
    atomic: true,
    written: "3",
    revision: String(before + 1),
  });
});

test("ctl restore writes the dependents of an owner that exceeds the request limit", async () => {
  const [owner, map] = [`${prefix}deployments/shop/web`, `${prefix}configmaps/shop/a`];
  const dataDir = scratchDir("large-owner");
  const before = await startKeelson({ dataDir });
  const client = new RestoreClient(before.url);
  await client.ok("PUT", pathOf(owner), objectJson(owner, { spec: { text: "x".repeat(60_000) } }));
  const { revision } = await client.ok("PUT", pathOf(map), objectJson(map, { owner }));
  await client.ok("DELETE", `/keys?prefix=${prefix}`);
  await before.stop();
  const after = await startKeelson({ dataDir, flags: ["--max-request-bytes=20000"] });
  await using _ = { [Symbol.asyncDispose]: async () => void (await after.stop()) };
  const words = `ctl restore --yes --rev ${String(revision)} --prefix ${prefix}`.split(" ");
  expect(await runCommand(after.url, words)).toMatchObject({
    code: 0,
    out: expect.stringContaining("Restored 2 keys"),
  });
});

test("an object is not copied to another name within its prefix", async () => {
  const key = `${prefix}deployments/shop/web`;
  await put(key);
  const text = "must match its key";
  expect(await run(`ctl copy ${key} ${key}.bak`)).toMatchObject({
    code: 1,
    error: expect.stringContaining(text),
  });
  const body = JSON.stringify({ prefix: `${prefix}deployments/shop/`, to: `${prefix}deployments/bank/` });
  const headers = { "content-type": "application/json" };
  expect(
    await (await fetch(`${server.url}/api/v1/keys/rename`, { method: "POST", headers, body })).text(),
  ).toContain(text);
  expect(Object.keys(await revisions())).toEqual([key]);
  expect(await run(`ctl copy ${key} /backup${prefix}web`)).toMatchObject({ code: 0 });
});

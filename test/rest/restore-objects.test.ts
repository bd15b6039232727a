/** Restores of keys that are Kubernetes objects. `src/service/restore/write-back.test.ts` has the rules in detail. */
import { afterAll, beforeAll, beforeEach, expect, test } from "bun:test";
import { type ObjectFields, objectJson } from "../../src/service/undelete/test-support";
import { RestoreClient } from "../tools/restores";
import { type Server, startKeelson } from "../tools/server";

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
  });
  expect(Object.keys(await revisions())).toEqual([replaced, updated, ...secrets]);
});

/** Kubernetes erases a volume with the reclaim policy Delete if its claim is missing. Here it erases real directories. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { randomUUID } from "node:crypto";
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { Stage } from "../../../compat/migration/support";
import { startKeelson } from "../../../tools/server";
import { deleteAll, isBound } from "./accidents";
import { type Cluster, startCluster } from "./cluster";
import { claim, volume } from "./manifests";
import { Store } from "./store";

const stage = new Stage();
let store: Store;
let cluster: Cluster;

beforeAll(async () => {
  store = new Store(stage, (await stage.own(startKeelson({ flags: ["--unsafe-no-fsync"] }))).url);
  cluster = await startCluster(stage, store.url);
});
afterAll(() => stage.disposeAsync());

const volumesAndClaims = "/registry/persistentvolume";

async function createVolume(name: string, spec: object = {}) {
  // The controller manager erases a hostPath only under /tmp.
  const path = stage.adopt(mkdtempSync("/tmp/keelson-volume-"), (one) =>
    rmSync(one, { recursive: true, force: true }),
  );
  const fields = { hostPath: { path }, persistentVolumeReclaimPolicy: "Delete", ...spec };
  return { path, object: await cluster.create(volume(name, name, fields)) };
}

async function createBound(volumeName: string, claimName = volumeName) {
  const { path, object } = await createVolume(volumeName);
  const created = await cluster.create(claim(`default/${claimName}`, volumeName));
  return { path, claim: await cluster.once(created, isBound), volume: await cluster.once(object, isBound) };
}

/** Deletes a claim and its volume as an administrator would who wants to keep the data. */
async function deleteButKeepData(bound: Awaited<ReturnType<typeof createBound>>): Promise<void> {
  await cluster.patch(bound.volume, { spec: { persistentVolumeReclaimPolicy: "Retain" } });
  // The controller's cache must have the new policy before it loses the claim.
  await untilReclaimed();
  await deleteAll(cluster, bound.claim);
  await deleteAll(cluster, bound.volume);
}

/** Returns when Kubernetes has erased a new volume without a claim, and so has seen the earlier volumes. */
async function untilReclaimed(): Promise<void> {
  const claimRef = { namespace: "default", name: "absent", uid: randomUUID() };
  const { path, object } = await createVolume(`orphan-${randomUUID()}`, { claimRef });
  await cluster.untilGone(object);
  expect(existsSync(path)).toBe(false);
}

const interfaces: Record<string, (prefix: string, revision: bigint) => Promise<unknown>> = {
  "an import": (prefix, revision) => store.importExport(prefix, revision),
  "an undo through REST": (prefix, revision) => store.undoWithRest(prefix, revision),
  "an undo in the console": (prefix, revision) => store.undoInConsole(prefix, revision),
  "the console's restore of a version": (key, revision) => store.restoreVersionInConsole(key, revision),
};

for (const [at, [what, writeBack]] of Object.entries(interfaces).entries())
  test(`${what} writes a volume only after its claim`, async () => {
    const name = `data-${at}`;
    const bound = await createBound(name);
    const revision = await store.revision();
    await deleteButKeepData(bound);

    const outcome = await writeBack(`${volumesAndClaims}s/${name}`, revision);
    await untilReclaimed();
    expect(existsSync(bound.path), "the data exists").toBe(true);
    expect(await cluster.get(bound.volume)).toBeUndefined();
    expect(JSON.stringify(outcome)).toContain("would erase the volume");

    await writeBack(`${volumesAndClaims}claims/default/${name}`, revision);
    await writeBack(`${volumesAndClaims}s/${name}`, revision);
    await untilReclaimed();
    await cluster.expectBack([bound.claim, bound.volume]);
    expect(existsSync(bound.path), "the data exists").toBe(true);
  });

test("restore --keep-added does not replace a claim that is bound to a newer volume", async () => {
  const old = await createBound("old", "reused");
  const revision = await store.revision();
  await deleteButKeepData(old);
  const current = await createBound("new", "reused");

  const { code, text } = await store.restoreKeys(volumesAndClaims, revision, "--keep-added");
  await untilReclaimed();
  expect([current.path, old.path].map(existsSync), "the data exists").toEqual([true, true]);
  await cluster.expectBack([current.claim, current.volume]);
  expect(code, text).toBe(3);
});

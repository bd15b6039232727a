/** The protocol of the pause. `test/deploy/kubernetes/undelete/` tries it with real controllers. */
import { expect, test } from "bun:test";
import { leaderRecordOf } from "../../values/kubernetes/leader-lease";
import { type ObjectFields, TestStore } from "../undelete/test-support";
import { currentOf } from "./member-store";
import { stepsFor, watched } from "./test-support";
import { WriteBack, type WriteOptions } from "./write-back";

const durationMs = 80;
const manager = "/registry/leases/kube-system/kube-controller-manager";
const scheduler = "/registry/leases/kube-system/kube-scheduler";
const deployment = "/registry/deployments/shop/web";
const map = "/registry/configmaps/shop/a";

function lead(store: TestStore, key: string, holderIdentity = "node-1", atMs = Date.now()): void {
  const renewTime = new Date(atMs).toISOString();
  store.putObject(key, { spec: { holderIdentity, leaseDurationSeconds: durationMs / 1_000, renewTime } });
}

function controlPlane(): TestStore {
  const store = new TestStore();
  for (const name of ["kube-system", "shop"]) store.putObject(`/registry/namespaces/${name}`);
  for (const key of [manager, scheduler]) lead(store, key);
  return store;
}

const holdersOf = (store: TestStore) =>
  Promise.all(
    [manager, scheduler].map(
      async (key) => (await leaderRecordOf(currentOf(store.state, key, true)!.value))!.holder,
    ),
  );

async function write(
  store: TestStore,
  objects: Record<string, ObjectFields>,
  before?: (keys: string[]) => unknown,
  options?: WriteOptions,
) {
  const { target, batches } = watched(store, before);
  return { tally: await new WriteBack(target, options).write(stepsFor(store, objects)), batches };
}

test("objects are written once both Leases have been held for their duration, and the holder is then cleared", async () => {
  const store = controlPlane();
  const startMs = performance.now();
  const seen: unknown[] = [];
  const { tally } = await write(store, { [deployment]: {} }, async (keys) => {
    if (!keys.includes(deployment)) return;
    expect(performance.now() - startMs).toBeGreaterThanOrEqual(durationMs);
    seen.push(await holdersOf(store));
  });
  const own = expect.stringMatching(/^keelson-restore-/);
  expect(seen[0]).toEqual([own, own]);
  expect([tally.written, tally.unpaused, await holdersOf(store)]).toEqual([1, [], ["", ""]]);
  expect(tally.notes[0]).toStartWith("kube-controller-manager and kube-scheduler will restart");
});

test("if a candidate takes a Lease, the write fails, and is repeated after a new wait", async () => {
  const store = controlPlane();
  const attemptsMs: number[] = [];
  const { tally } = await write(store, { [deployment]: {} }, (keys) => {
    if (keys.includes(deployment) && attemptsMs.push(performance.now()) === 1)
      lead(store, scheduler, "node-2");
  });
  expect(attemptsMs.at(-1)! - attemptsMs[0]!).toBeGreaterThanOrEqual(durationMs);
  expect([tally.written, tally.skipped]).toEqual([1, 0]);
});

test("a renewal during a write is not mistaken for a conflict", async () => {
  let attempts = 0;
  const { tally } = await write(controlPlane(), { [deployment]: {} }, async (keys) => {
    if (keys.includes(deployment) && attempts++ === 0) await Bun.sleep(durationMs);
  });
  expect([attempts > 1, tally.written, tally.skipped]).toEqual([true, 1, 0]);
});

test("a run fails if a client keeps overwriting a Lease", async () => {
  const store = controlPlane();
  const timer = setInterval(() => lead(store, scheduler), durationMs / 2);
  using _ = { [Symbol.dispose]: () => clearInterval(timer) };
  await expect(write(store, { [deployment]: {} })).rejects.toThrow("keeps overwriting the Lease");
});

test("two runs at once both finish", async () => {
  const store = controlPlane();
  const runs = await Promise.all(["a", "b"].map((name) => write(store, { [deployment + name]: {} })));
  expect([...runs.map(({ tally }) => tally.written), await holdersOf(store)]).toEqual([1, 1, ["", ""]]);
});

test("a run that is canceled while it waits writes no object, and releases the Leases", async () => {
  const store = controlPlane();
  async function checkpoint() {
    if ((await holdersOf(store))[0] !== "node-1") throw new Error("canceled");
  }
  await expect(write(store, { [deployment]: {} }, undefined, { checkpoint })).rejects.toThrow("canceled");
  expect([currentOf(store.state, deployment, false), await holdersOf(store)]).toEqual([undefined, ["", ""]]);
});

test("a run waits out a short outage of the store", async () => {
  let attempts = 0;
  const { tally } = await write(controlPlane(), { [deployment]: {} }, () => {
    if (++attempts === 2) throw new Error("unavailable");
  });
  expect(tally.written).toBe(1);
});

test.each([
  ["a ConfigMap without owners", map],
  ["an object of another prefix", "/other/deployments/shop/web"],
])("%s needs no pause", async (_, key) => {
  const { tally, batches } = await write(controlPlane(), { [key]: {} });
  expect([batches, tally.notes]).toEqual([[[key]], []]);
});

test.each<[string, (store: TestStore) => void]>([
  ["there is no Lease", (store) => store.remove(manager)],
  ["the Lease is encrypted", (store) => store.put(manager, "k8s:enc:aescbc:v1:key1:...")],
  ["nobody is renewing", (store) => lead(store, manager, "node-1", Date.now() - 3_600_000)],
])("if %s, the objects are written, and the result says what to restart", async (reason, change) => {
  const store = controlPlane();
  change(store);
  const { tally, batches } = await write(store, { [deployment]: {} });
  expect(tally.unpaused).toEqual([
    expect.stringContaining(`could not pause kube-controller-manager of /registry/: ${reason}`),
  ]);
  expect(new Set(batches.flat())).toEqual(new Set([scheduler, deployment]));
});

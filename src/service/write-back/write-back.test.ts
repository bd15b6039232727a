import { expect, test } from "bun:test";
import { slowTest } from "../../../test/tools/slow-test";
import { definitionKey, type ObjectFields, objectJson, TestStore } from "../undelete/test-support";
import { planRevert } from "./revert";
import { stepsFor, watched } from "./test-support";
import { WriteBack } from "./write-back";

type Objects = Record<string, ObjectFields>;

/** Writes the objects, and returns the keys of each committed transaction. `before` runs ahead of each transaction. */
async function written(
  objects: Record<string, ObjectFields | undefined>,
  before?: (keys: string[], store: TestStore) => unknown,
  store = new TestStore(),
) {
  const { target, batches } = watched(store, (keys) => before?.(keys, store));
  const steps = stepsFor(store, objects);
  const forecast = await new WriteBack(target).forecast(steps);
  const tally = await new WriteBack(target).write(steps);
  return { batches, tally, forecast, withheld: Object.fromEntries(tally.reasons) };
}

function storeWith(objects: Objects): TestStore {
  const store = new TestStore();
  for (const [key, fields] of Object.entries(objects)) store.putObject(key, fields);
  return store;
}

/** Lets another client create `key` with another UID just before it is written. */
const recreating = (key: string) => (keys: string[], store: TestStore) =>
  keys.includes(key) && store.putObject(key, { uid: "another" });

const [deployment, replicaSet, map, secret, claim] = [
  "deployments",
  "replicasets",
  "configmaps",
  "secrets",
  "persistentvolumeclaims",
].map((resource) => `/custom/${resource}/shop/web`) as [string, string, string, string, string];
const volume = "/custom/persistentvolumes/data";
const volumeWith = (persistentVolumeReclaimPolicy: string): ObjectFields => ({
  spec: { persistentVolumeReclaimPolicy, claimRef: { namespace: "shop", name: "web", uid: claim } },
});
const many = (resource: string, count: number, fields: ObjectFields = {}): Objects =>
  Object.fromEntries(Array.from({ length: count }, (_, at) => [`/custom/${resource}/shop/n${at}`, fields]));

test("only the deletes of objects get a transaction each", async () => {
  const store = storeWith({ [map]: {}, [secret]: {} });
  const ordinary = ["/app/a", "/app/b", "app/c"];
  for (const key of ordinary) store.put(key);
  const deletions = Object.fromEntries([map, secret, ...ordinary].map((key) => [key, undefined]));
  expect((await written(deletions, undefined, store)).batches).toEqual([ordinary, [map], [secret]]);
});

test("dependents follow their owner in its transaction, however many keys lie between them", async () => {
  const unrelated = many("configmaps", 200);
  const objects = {
    [map]: { owner: replicaSet },
    ...unrelated,
    [deployment]: {},
    [replicaSet]: { owner: deployment },
  };
  expect(new Set((await written(objects)).batches)).toEqual(
    new Set([[deployment, replicaSet, map], ...Object.keys(unrelated).map((key) => [key])]),
  );
});

test("siblings without their owner get a transaction each", async () => {
  const siblings = many("configmaps", 2, { owner: deployment });
  expect((await written(siblings)).batches).toEqual(Object.keys(siblings).map((key) => [key]));
});

test.each([60, 63, 64])(
  "a family that fits into a batch is not split after %d other objects",
  async (count) => {
    const dependents = many("secrets", 63, { owner: deployment });
    const { batches } = await written({ ...many("configmaps", count), [deployment]: {}, ...dependents });
    // Unrelated families are written concurrently, so they commit in any order.
    expect(batches).toContainEqual([deployment, ...Object.keys(dependents)]);
  },
);

test("the batches of a larger family wait for its owner", async () => {
  const dependents = many("configmaps", 300, { owner: deployment });
  const slowOwner = (keys: string[]) => Bun.sleep(keys.includes(deployment) ? 5 : 0);
  const { batches } = await written({ ...dependents, [deployment]: {} }, slowOwner);
  expect(batches.flat()).toEqual([deployment, ...Object.keys(dependents)]);
});

test("a cycle of owners and a long chain are written completely", async () => {
  const cycle = await written({ [map]: { owner: secret }, [secret]: { owner: map } });
  expect(cycle.batches).toEqual([[secret, map]]);
  const keys = Object.keys(many("secrets", 3_000));
  const chain = await written(Object.fromEntries(keys.map((key, at) => [key, { owner: keys[at + 1] }])));
  expect(chain.batches.flat()).toEqual(keys.toReversed());
});

test("everything that needs a conflicting object is withheld, and nothing else", async () => {
  const objects = {
    [deployment]: {},
    [claim]: { owner: deployment },
    [volume]: volumeWith("Delete"),
    [secret]: {},
  };
  const { batches, tally, withheld } = await written(objects, recreating(deployment));
  expect(withheld).toEqual({
    [claim]: expect.stringContaining(deployment),
    [volume]: expect.stringContaining(claim),
  });
  expect([batches, tally.written, tally.groups.modified.first]).toEqual([[[secret]], 1, [deployment]]);
});

test("a retained volume does not need its claim", async () => {
  const { batches } = await written({ [claim]: {}, [volume]: volumeWith("Retain") }, recreating(claim));
  expect(batches).toEqual([[volume]]);
});

test("if the write of a claim fails, the writes in flight finish, and no volume is written", async () => {
  const finished: string[] = [];
  const commit = async (keys: string[]) => {
    if (keys.includes(claim)) throw new Error("lost");
    await Bun.sleep(5);
    finished.push(...keys);
  };
  await expect(written({ [claim]: {}, [volume]: {}, [secret]: {} }, commit)).rejects.toThrow("lost");
  expect(finished).toEqual([secret]);
});

test.each([
  ["is missing", {}],
  ["has another UID", { [claim]: { uid: "another" } }],
  ["is being deleted", { [claim]: { isTerminating: true } }],
])("a Delete volume is withheld if its claim %s, in the store or among the writes", async (_, claims) => {
  const wanted = { [volume]: volumeWith("Delete") };
  for (const run of [
    await written(wanted, undefined, storeWith(claims)),
    await written({ ...claims, ...wanted }),
  ])
    expect([[...run.forecast.reasons.keys()], Object.keys(run.withheld)]).toEqual([[volume], [volume]]);
});

const boundClaim = { spec: { volumeName: "data" } };

test.each([
  ["replaced", { uid: "older" }],
  ["deleted", undefined],
  ["marked for deletion", { isTerminating: true }],
])("a bound claim is %s only if its volume is retained or deleted first", async (_, change) => {
  const bound = (policy: string) => storeWith({ [claim]: boundClaim, [volume]: volumeWith(policy) });
  expect(await written({ [claim]: change }, undefined, bound("Delete"))).toMatchObject({
    batches: [],
    withheld: { [claim]: expect.stringContaining("Retain") },
  });
  expect((await written({ [claim]: change }, undefined, bound("Retain"))).batches).toEqual([[claim]]);
  const both = { [claim]: change, [volume]: undefined };
  expect((await written(both, undefined, bound("Delete"))).batches).toEqual([[volume, claim]]);
  const touchVolume = (_keys: string[], store: TestStore) => store.putObject(volume, volumeWith("Delete"));
  expect((await written(both, touchVolume, bound("Delete"))).batches).toEqual([]);
});

test("a claim is not renamed away from its volume", async () => {
  const store = storeWith({ [claim]: boundClaim, [volume]: volumeWith("Delete") });
  const { key, base } = stepsFor(store, { [claim]: undefined })[0]!;
  const steps = [
    {
      key: Buffer.from("old"),
      value: Buffer.from(objectJson(claim)),
      base: 0n,
      source: { key, base: base! },
    },
  ];
  expect((await new WriteBack(store.writable()).write(steps)).groups.withheld.first).toEqual(["old"]);
});

test("a dependent of a workload that is not restored needs that workload in the store", async () => {
  const wanted = { [replicaSet]: { owner: deployment, namesOwnerKind: true } };
  const withheldBeside = async (objects: Objects) =>
    Object.keys((await written(wanted, undefined, storeWith(objects))).withheld);
  expect(await withheldBeside({})).toEqual([replicaSet]);
  expect(await withheldBeside({ [deployment]: { uid: "another" } })).toEqual([replicaSet]);
  expect(await withheldBeside({ [deployment]: {} })).toEqual([]);
});

test("a dependent follows its owner even if that is an encrypted Secret", async () => {
  const store = new TestStore();
  const { target, batches } = watched(store);
  await new WriteBack(target).write([
    ...stepsFor(store, { [map]: { owner: secret, namesOwnerKind: true } }),
    { key: Buffer.from(secret), value: Buffer.from("k8s:enc:aescbc:v1:key1:..."), base: 0n },
  ]);
  expect(batches).toEqual([[secret, map]]);
});

test("an existing Lease is left as it is, and a missing one is created", async () => {
  const [held, added, missing] = ["a", "b", "c"].map((name) => `/custom/leases/shop/${name}`) as [
    string,
    string,
    string,
  ];
  const store = storeWith({ [held]: {}, [added]: {} });
  const { batches, tally } = await written(
    { [held]: { spec: {} }, [added]: undefined, [missing]: {} },
    undefined,
    store,
  );
  expect([batches, tally.groups.live.first, tally.skipped]).toEqual([[[missing]], [held, added], 0]);
});

test("keys that another run has written meanwhile are no conflict, and cost no transaction each", async () => {
  const store = new TestStore();
  const keys = Array.from({ length: 640 }, (_, at) => `app/${at}`);
  let attempts = 0;
  const { target } = watched(store, (batch) => {
    attempts++;
    for (const key of batch) store.put(key);
  });
  const tally = await new WriteBack(target).write(
    keys.map((key) => ({ key: Buffer.from(key), value: Buffer.from("1"), base: 0n })),
  );
  expect([attempts, tally.groups.same.count, tally.skipped]).toEqual([10, 640, 0]);
});

slowTest("a definition comes before its resources and their dependents, and a namespace last", async () => {
  const [database, password] = ["/registry/example.com/databases/main", "/registry/secrets/shop/password"];
  const namespace = "/registry/namespaces/shop";
  const { batches } = await written({
    [namespace]: {},
    [password]: { owner: database },
    [database]: {},
    [definitionKey]: {},
  });
  expect(batches).toEqual([[definitionKey], [database, password], [namespace]]);
});

test.each([
  ["deleted", undefined],
  ["replaced", { uid: "older" }],
])("the owner of a bound claim is not %s while that would erase the volume", async (_, change) => {
  const owned = { ...boundClaim, owner: deployment, namesOwnerKind: true };
  const run = (policy: string, wanted: ObjectFields | undefined) =>
    written(
      { [deployment]: wanted },
      undefined,
      storeWith({ [deployment]: {}, [claim]: owned, [volume]: volumeWith(policy) }),
    );
  expect((await run("Delete", change)).withheld).toEqual({ [deployment]: expect.stringContaining("Retain") });
  expect((await run("Retain", change)).batches).toEqual([[deployment]]);
  expect((await run("Delete", { spec: { replicas: 2 } })).batches).toEqual([[deployment]]);
});

test("a Service gets its address only if no other Service keeps it", async () => {
  const [old, newer] = ["/custom/services/specs/shop/old", "/custom/services/specs/bank/new"];
  const fields = { spec: { clusterIP: "10.96.0.7" } };
  const run = (wanted: Record<string, ObjectFields | undefined>) =>
    written(wanted, undefined, storeWith({ [newer]: fields }));
  expect((await run({ [old]: fields })).withheld).toEqual({
    [old]: `its cluster IP 10.96.0.7 now belongs to ${newer}`,
  });
  expect((await run({ [old]: fields, [newer]: undefined })).batches).toEqual([[newer, old]]);
  expect((await run({ [newer]: { ...fields, status: {} } })).batches).toEqual([[newer]]);
});

test("beside an API server, an object needs its namespace", async () => {
  const run = (wanted: Objects) =>
    written(wanted, undefined, storeWith({ "/custom/namespaces/kube-system": {} }));
  expect(Object.keys((await run({ [map]: {} })).withheld)).toEqual([map]);
  expect((await run({ [map]: {}, "/custom/namespaces/shop": {} })).tally.written).toBe(2);
});

test("a claim that is being bound is not deleted", async () => {
  const store = storeWith({ [claim]: {}, [volume]: volumeWith("Delete") });
  expect(Object.keys((await written({ [claim]: undefined }, undefined, store)).withheld)).toEqual([claim]);
});

test("an expired event is no failure, but an ordinary key at such a path is", async () => {
  const [event, ordinary] = ["/custom/events/shop/a", "/app/events/2030/a"];
  const changes = [
    [event, objectJson(event)],
    [ordinary, "1"],
  ].map(([name, value]) => {
    const key = Buffer.from(name!);
    return { key, old: { key, value: Buffer.from(value!), lease: 7n }, base: 0n };
  });
  const store = new TestStore().writable();
  const { groups } = await new WriteBack(store).write(planRevert(changes, store));
  expect([groups.live.first, groups.expired.first]).toEqual([[event], [ordinary]]);
});

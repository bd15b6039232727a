import { expect, test } from "bun:test";
import { definitionKey, type ObjectFields, TestStore } from "./test-support";

const namespace = "/registry/namespaces/shop";
const inShop = (resource: string, name = "web") => `/registry/${resource}/shop/${name}`;
const [deployment, replicaSet, service] = [
  inShop("deployments"),
  inShop("replicasets"),
  inShop("services/specs"),
];
const shop = { kind: "namespace", name: "shop" } as const;
const encrypted = "k8s:enc:aescbc:v1:key:";

function storeWith(objects: Record<string, ObjectFields | string>): TestStore {
  const store = new TestStore();
  store.putObject(namespace);
  for (const [key, one] of Object.entries(objects))
    if (typeof one === "string") store.put(key, one);
    else store.putObject(key, one);
  return store;
}

/** Creates the objects, and deletes them with their namespace. */
function afterDeletion(objects: Record<string, ObjectFields | string>): TestStore {
  const store = storeWith(objects);
  store.putObject(namespace, { isTerminating: true });
  for (const key of [...Object.keys(objects), namespace]) store.remove(key);
  return store;
}

test("owners come first, then encrypted objects, then the namespace, and last what it owns", async () => {
  const [role, secret, owned] = [
    "/registry/clusterroles/shop",
    inShop("secrets"),
    inShop("configmaps", "owned"),
  ];
  const child = inShop("configmaps", "child");
  const store = afterDeletion({
    [secret]: encrypted,
    [role]: { owner: namespace },
    [owned]: { owner: namespace },
    [child]: { owner: replicaSet },
    [replicaSet]: { owner: deployment },
    [deployment]: {},
  });
  expect((await store.plan(shop))!.order).toEqual([
    deployment,
    replicaSet,
    child,
    secret,
    namespace,
    role,
    owned,
  ]);
});

test("objects that are only named like the namespace, and those of another API server, stay deleted", async () => {
  const others = [
    "/registry/clusterroles/shop",
    "/registry/configmaps/bank/shop",
    "/registry/example.com/databases/shop",
    "/tenant/configmaps/shop/web",
    "/registry/configmaps/shop-2/web",
  ];
  const store = afterDeletion(Object.fromEntries([...others, service].map((key) => [key, {}])));
  expect((await store.plan(shop))!.order).toEqual([service, namespace]);
});

test("a namespace comes with what it owns in other namespaces", async () => {
  const copy = "/registry/configmaps/bank/copy";
  const store = afterDeletion({ [copy]: { owner: namespace } });
  expect((await store.plan(shop))!.order).toEqual([namespace, copy]);
});

test("a definition follows its resources, and precedes their dependents", async () => {
  const [database, secret] = [inShop("example.com/databases"), inShop("secrets")];
  const store = storeWith({ [definitionKey]: {}, [database]: {}, [secret]: { owner: database } });
  store.putObject(definitionKey, { isTerminating: true });
  for (const key of [database, secret, definitionKey]) store.remove(key);
  expect((await store.plan({ kind: "key", name: definitionKey }))!.order).toEqual([
    database,
    definitionKey,
    secret,
  ]);
  expect((await store.plan({ kind: "key", name: database }))!.cautions).toEqual([
    { key: database, text: expect.stringContaining("does not exist, so the API server does not serve it") },
  ]);
});

test("what a controller recreates is left out, and so is what was deleted earlier", async () => {
  const [barePod, manual] = [inShop("pods", "debug"), inShop("services/endpoints", "db")];
  const store = afterDeletion({
    [replicaSet]: {},
    [inShop("pods")]: { owner: replicaSet },
    [inShop("persistentvolumeclaims", "scratch")]: { owner: inShop("pods") },
    [barePod]: {},
    [service]: { spec: { selector: { app: "web" } } },
    [inShop("services/endpoints")]: {},
    [inShop("services/specs", "db")]: {},
    [manual]: {},
    [inShop("configmaps")]: { isTerminating: true },
  });
  const { order, leftOut, skipped } = (await store.plan(shop))!;
  expect(order.toSorted()).toEqual([
    namespace,
    barePod,
    replicaSet,
    manual,
    inShop("services/specs", "db"),
    service,
  ]);
  expect([leftOut, skipped]).toEqual([4, []]);
});

test("a taken address and a recreated owner are skipped, but a recreated namespace gets its objects", async () => {
  const [byPort, headless] = [inShop("services/specs", "port"), inShop("services/specs", "headless")];
  const store = afterDeletion({
    [deployment]: {},
    [replicaSet]: { owner: deployment },
    [service]: { spec: { clusterIPs: ["10.0.0.7", "fd00::7"] } },
    [byPort]: { spec: { ports: [{ nodePort: 30_080 }] } },
    [headless]: { spec: { clusterIP: "None" } },
  });
  const other = "/registry/services/specs/bank/new";
  store.putObject(other, { spec: { clusterIPs: ["fd00::7"], ports: [{ nodePort: 30_080 }] } });
  store.putObject("/registry/services/specs/bank/headless", { spec: { clusterIP: "None" } });
  for (const key of [namespace, deployment]) store.putObject(key, { uid: `new ${key}` });
  expect(await store.plan(shop)).toMatchObject({
    order: [headless],
    existing: 2,
    skipped: [
      { key: replicaSet, text: `its owner ${deployment} was recreated with another UID` },
      { key: byPort, text: `its node port 30080 now belongs to ${other}` },
      { key: service, text: `its cluster IP fd00::7 now belongs to ${other}` },
    ],
  });
});

test("an object is skipped if its owner or its namespace would still be missing", async () => {
  const store = storeWith({ [deployment]: {}, [replicaSet]: { owner: deployment } });
  for (const key of [replicaSet, deployment]) store.remove(key);
  const reasonFor = async (name: string) => (await store.plan({ kind: "key", name }))!.skipped[0]?.text;
  expect(await reasonFor(replicaSet)).toBe(`its owner ${deployment} does not exist`);
  store.remove(namespace);
  expect(await reasonFor(deployment)).toBe("its namespace shop does not exist");
});

test("lost volumes and unfinished Jobs are named", async () => {
  const claim = (name: string) => inShop("persistentvolumeclaims", name);
  const store = afterDeletion({
    ...Object.fromEntries(
      ["kept", "lost", "taken"].map((name) => [claim(name), { spec: { volumeName: name } }]),
    ),
    [inShop("jobs", "running")]: {},
    [inShop("jobs", "done")]: { status: { conditions: [{ type: "Complete", status: "True" }] } },
  });
  store.putObject("/registry/persistentvolumes/kept", { spec: { claimRef: { uid: claim("kept") } } });
  store.putObject("/registry/persistentvolumes/taken", { spec: { claimRef: { uid: "other" } } });
  expect((await store.plan(shop))!.cautions).toEqual([
    { key: inShop("jobs", "running"), text: "the Job had not finished, and will run again" },
    { key: claim("lost"), text: "its volume lost no longer exists, and its data does not return" },
    { key: claim("taken"), text: "its volume taken is now bound to another claim" },
  ]);
});

test("a dependent that the garbage collector would look up in its cache of deleted owners is named", async () => {
  const database = inShop("example.com/databases");
  const store = afterDeletion({
    [database]: {},
    [inShop("secrets", "current")]: { owner: database },
    [inShop("secrets", "old")]: { owner: database, ownerVersion: "example.com/v1beta1" },
  });
  expect((await store.plan(shop))!.cautions).toEqual([
    { key: inShop("secrets", "old"), text: expect.stringContaining("restart kube-controller-manager") },
  ]);
});

test("a deletion that is still running is rejected", async () => {
  const store = storeWith({
    [deployment]: {},
    [replicaSet]: { owner: deployment },
    [inShop("pods")]: { owner: replicaSet },
  });
  const rejectionOf = async (isRecent: boolean) =>
    (await store.plan({ kind: "key", name: deployment }, isRecent))!.rejection;
  store.remove(deployment);
  // Without recent progress, no garbage collector is running.
  expect([await rejectionOf(true), await rejectionOf(false)]).toEqual([
    expect.stringContaining(replicaSet),
    undefined,
  ]);
  store.putObject(replicaSet, { owner: deployment, isTerminating: true });
  expect(await rejectionOf(false)).toContain(`still deleting ${replicaSet}`);
  store.remove(replicaSet);
  store.putObject(inShop("pods"), { owner: replicaSet, isTerminating: true });
  expect(await rejectionOf(true)).toBeUndefined();
  store.putObject(namespace, { isTerminating: true });
  expect(await rejectionOf(false)).toContain(`still deleting ${namespace}`);
});

test("an object is not put back into a namespace whose deletion has removed it, and is still running", async () => {
  const store = storeWith({ [deployment]: {} });
  store.putObject(namespace, { isTerminating: true });
  store.remove(deployment);
  expect((await store.plan({ kind: "key", name: deployment }))!.rejection).toContain(
    `still deleting ${namespace}`,
  );
});

test("under a prefix, an object that was not deleted does not get back the dependents that it has dropped", async () => {
  const [api, apiSet] = [inShop("deployments", "api"), inShop("replicasets", "api")];
  const store = storeWith({
    [deployment]: {},
    [replicaSet]: { owner: deployment },
    [api]: {},
    [apiSet]: { owner: api },
  });
  for (const key of [deployment, replicaSet, apiSet]) store.remove(key);
  expect((await store.plan({ kind: "prefix", name: "/registry/deployments/" }))!.order).toEqual([
    deployment,
    replicaSet,
  ]);
});

test("a key returns with its lease, unless it is a lock that nobody would release", async () => {
  const store = new TestStore();
  store.apply({ operation: { case: "leaseGrant", value: { ID: 0xabn, TTL: 60n } } });
  for (const key of ["app/lock/ab", "app/service"]) store.put(key, "", 0xabn);
  store.put("app/setting");
  store.remove("app/", "app0");
  const plan = (await store.plan({ kind: "prefix", name: "app/" }))!;
  expect(plan).toMatchObject({ order: ["app/service", "app/setting"], skipped: [{ key: "app/lock/ab" }] });
  await plan.write();
  expect(store.state.store.index.find("app/service")?.lease?.id).toBe(0xabn);
});

test("an object is skipped if the API server has dropped its encryption key or its version", async () => {
  const [secret, database] = [inShop("secrets"), inShop("example.com/databases")];
  const store = afterDeletion({ [secret]: encrypted, [database]: {} });
  expect(await store.plan(shop)).toMatchObject({
    skipped: [],
    cautions: [
      { key: secret, text: expect.stringContaining("must still have the encryption key aescbc:v1:key") },
    ],
  });
  store.put("/registry/secrets/bank/a", "k8s:enc:aescbc:v1:newer:");
  expect((await store.plan(shop))!.skipped).toEqual([
    { key: secret, text: expect.stringContaining("may no longer have that key") },
  ]);
  store.put("/registry/secrets/bank/b", encrypted);
  expect(await store.plan(shop)).toMatchObject({ skipped: [], cautions: [] });

  const upgraded = storeWith({ [definitionKey]: { spec: { versions: [{ name: "v1" }] } }, [database]: {} });
  upgraded.remove(database);
  const skippedOf = async () => (await upgraded.plan({ kind: "key", name: database }))!.skipped;
  expect(await skippedOf()).toEqual([]);
  upgraded.putObject(definitionKey, { spec: { versions: [{ name: "v2" }] } });
  expect(await skippedOf()).toEqual([{ key: database, text: expect.stringContaining("version v1") }]);
});

test.each([false, true])(
  "under a prefix, only a deletion that began later is still running (standby: %p)",
  async (isStandby) => {
    const [stuck, map, claim] = [
      "/registry/namespaces/stuck",
      inShop("configmaps"),
      inShop("persistentvolumeclaims"),
    ];
    const store = storeWith({ [stuck]: {}, [map]: {}, [claim]: {} });
    store.isStandby = isStandby;
    store.putObject(stuck, { isTerminating: true });
    store.nowMs += 60_000;
    store.remove(map);
    const all = { kind: "prefix", name: "/registry/" } as const;
    expect(await store.plan(all)).toMatchObject({ order: [map], rejection: undefined });
    store.putObject(claim, { isTerminating: true });
    expect((await store.plan(all))!.rejection).toContain(`still deleting ${claim}`);
  },
);

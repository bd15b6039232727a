/**
 * The garbage collector remembers the UIDs of deleted owners, and watches each kind separately. So it may see a restored
 * dependent before its owner. These tests give it many chances to delete one again. They run one at a time, because each
 * undelete stops the collector.
 */
import { afterAll, beforeAll, test } from "bun:test";
import { Stage } from "../../../compat/migration/support";
import { startKeelson } from "../../../tools/server";
import { type Accident, createNamespace, definitionAccident, deleteAll } from "./accidents";
import { type Cluster, ownedBy, startCluster } from "./cluster";
import { Undelete } from "./command";
import { configMap, customKind, definition, kinds, manifest, secret } from "./manifests";

const stage = new Stage();
let cluster: Cluster;
let undelete: Undelete;

const namespaces = ["default", "kube-public"];
/** Within a minute, the garbage collector stops watching a kind that no longer exists. */
const cases = [
  { scope: "Namespaced", count: 1, delayMs: 0, rounds: 5 },
  { scope: "Namespaced", count: 1, delayMs: 60_000, rounds: 2 },
  { scope: "Namespaced", count: 200, delayMs: 0, rounds: 3 },
  { scope: "Namespaced", count: 200, delayMs: 60_000, rounds: 1 },
  { scope: "Cluster", count: 20, delayMs: 0, rounds: 2 },
  { scope: "Cluster", count: 20, delayMs: 60_000, rounds: 1 },
].map((one, at) => ({ ...one, kind: customKind(`case-${at}`) }));

const ownedKind = customKind("owned");

beforeAll(async () => {
  const { url } = await stage.own(startKeelson({ flags: ["--unsafe-no-fsync"] }));
  undelete = new Undelete(stage, url);
  cluster = await startCluster(stage, url, {
    definitions: [definition(ownedKind), ...cases.map(({ kind, scope }) => definition(kind, scope))],
  });
});
afterAll(() => stage.disposeAsync());

async function repeat(accident: Accident, count: number, delayMs = 0): Promise<void> {
  for (let round = 0; round < count; round++) {
    await accident.happen();
    await Bun.sleep(delayMs);
    await undelete.undo(accident);
  }
}

for (const { scope, delayMs, count, rounds, kind } of cases)
  test(`a definition keeps its dependents: scope ${scope}, ${count} per namespace, after ${delayMs} ms`, async () => {
    const accident = await definitionAccident(cluster, kind, namespaces, count);
    const untilWatched = () =>
      cluster.untilCollected(manifest(kind, scope === "Cluster" ? "any" : "default/any"));
    const expectUndone = () => untilWatched().then(() => accident.expectUndone());
    await untilWatched();
    await repeat({ ...accident, expectUndone }, rounds, delayMs);
  });

test("a cluster-scoped owner keeps its dependents in several namespaces", async () => {
  const owner = await cluster.create(manifest(kinds.clusterRole, "owner"));
  const objects = [owner];
  for (const namespace of namespaces)
    for (const dependent of [secret, configMap])
      objects.push(await cluster.create(dependent(`${namespace}/of-role`, ownedBy(owner))));
  await cluster.expectBack(objects);
  const accident = {
    target: ["/registry/clusterroles/owner"],
    objects,
    happen: () => deleteAll(cluster, owner, ...objects),
    expectUndone: () => cluster.expectBack(objects),
  };
  await repeat(accident, 20);
});

test("a namespace keeps the objects that it owns, inside and outside of it", async () => {
  const [namespace, account] = await createNamespace(cluster, "owner");
  const owned = [
    secret("owner/owned"),
    configMap("default/of-namespace"),
    manifest(kinds.clusterRole, "of-namespace"),
  ];
  const objects = [namespace, account];
  for (const one of owned)
    objects.push(await cluster.create({ ...one, metadata: { ...one.metadata, ...ownedBy(namespace) } }));
  const accident = {
    target: ["--namespace=owner"],
    objects,
    happen: () => deleteAll(cluster, namespace, ...objects),
    expectUndone: () => cluster.expectBack(objects),
  };
  await repeat(accident, 10);
});

test("the owner of a definition keeps the dependents of its resources", async () => {
  const owner = await cluster.create(manifest(kinds.clusterRole, "installer"));
  await cluster.patch(definition(ownedKind), { metadata: ownedBy(owner) });
  const objects = [owner, ...(await definitionAccident(cluster, ownedKind, namespaces)).objects];
  const untilWatched = () => cluster.untilCollected(manifest(ownedKind, "default/any"));
  const accident = {
    target: ["/registry/clusterroles/installer"],
    objects,
    happen: () => deleteAll(cluster, owner, ...objects),
    expectUndone: () => untilWatched().then(() => cluster.expectBack(objects)),
  };
  await untilWatched();
  await repeat(accident, 3);
});

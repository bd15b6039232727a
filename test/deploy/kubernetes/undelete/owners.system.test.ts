/** A running garbage collector remembers deleted owners, and would delete these dependents again although their owners are back. */
import { afterAll, beforeAll, test } from "bun:test";
import { Stage } from "../../../compat/migration/support";
import { startKeelson } from "../../../tools/server";
import { createNamespace, dependentsOf } from "./accidents";
import { type Cluster, ownedBy, type Resource, startCluster } from "./cluster";
import { customKind, definition, deployment, kinds, manifest, secret } from "./manifests";
import { Store } from "./store";

const stage = new Stage();
let store: Store;
let cluster: Cluster;

const chained = customKind("chained");
const served = customKind("versioned");
const stored = { ...served, apiVersion: `${served.apiVersion}beta1` };

beforeAll(async () => {
  store = new Store(stage, (await stage.own(startKeelson({ flags: ["--unsafe-no-fsync"] }))).url);
  const definitions = [definition(chained), definition(stored, "Namespaced", ["v1"])];
  cluster = await startCluster(stage, store.url, { definitions });
});
afterAll(() => stage.disposeAsync());

/** Each takes the prefix of the deleted owners, and a revision before their deletion. */
const commands: Record<string, (prefix: string, revision: bigint) => Promise<unknown>> = {
  undelete: (prefix) => store.start("undelete", `--prefix=${prefix}`, "--yes").output(),
  restore: (_prefix, revision) => store.restoreKeys("/registry/", revision),
};

async function expectToStay(command: string, owners: readonly Resource[], dependents: readonly Resource[]) {
  const { apiVersion, metadata } = owners[0]!;
  const revision = await store.revision();
  await Promise.all(owners.map((owner) => cluster.delete(owner)));
  await cluster.untilGone(...dependents);
  await commands[command]!(
    `/registry/${apiVersion.split("/")[0]}/databases/${metadata.namespace}/`,
    revision,
  );
  await cluster.expectBack([...owners, ...dependents]);
}

for (const command of Object.keys(commands)) {
  test(`${command}: the Deployments of custom resources stay, with their ReplicaSets`, async () => {
    const namespace = `chain-${command}`;
    await createNamespace(cluster, namespace);
    const [owners, dependents]: [Resource[], Resource[]] = [[], []];
    for (let at = 0; at < 20; at++) {
      const path = `${namespace}/db-${at}`;
      const owner = await cluster.create(manifest(chained, path));
      const web = await cluster.create(deployment(path, ownedBy(owner)));
      owners.push(owner);
      dependents.push(web, ...(await dependentsOf(cluster, web, kinds.replicaSet, 1)));
    }
    // The order in which the collector's watches deliver the objects varies.
    for (let round = 0; round < 3; round++) await expectToStay(command, owners, dependents);
  });

  test(`${command}: the Secret of a resource stays if its definition stores v1beta1 and also serves v1`, async () => {
    const namespace = `versions-${command}`;
    await createNamespace(cluster, namespace);
    const [owners, dependents]: [Resource[], Resource[]] = [[], []];
    for (const [at, kind] of [stored, served].entries()) {
      owners.push(await cluster.create(manifest(kind, `${namespace}/db-${at}`)));
      dependents.push(await cluster.create(secret(`${namespace}/db-${at}`, ownedBy(owners[at]!))));
    }
    await expectToStay(command, owners, dependents);
  });
}

/** A restore of keys shares its writer with the undelete. Here the real garbage collector watches it. */
import { expect, test } from "bun:test";
import { Stage } from "../../../compat/migration/support";
import { RestoreClient } from "../../../tools/restores";
import { startKeelson } from "../../../tools/server";
import { ownedBy, type Resource, startCluster } from "./cluster";

const object = (kind: string, name: string, metadata = {}) => ({
  apiVersion: "v1",
  kind,
  metadata: { name, namespace: "default", ...metadata },
});

test("restored dependents survive, although their keys sort far before those of their owners", async () => {
  await using stage = new Stage();
  const store = await stage.own(startKeelson({ flags: ["--unsafe-no-fsync"] }));
  const cluster = await startCluster(stage, store.url);
  const [owners, dependents]: [Resource[], Resource[]] = [[], []];
  for (let at = 0; at < 150; at++) {
    owners.push(await cluster.create(object("Secret", `owner-${at}`)));
    dependents.push(await cluster.create(object("ConfigMap", `dependent-${at}`, ownedBy(owners[at]!))));
  }
  for (const owner of owners) await cluster.delete(owner);
  await cluster.untilGone(...dependents);

  const api = new RestoreClient(store.url);
  const preview = await api.open({ at: dependents.at(-1)!.metadata.resourceVersion });
  expect(await api.run(`${preview}/copy`, { prefix: "/registry/" })).not.toHaveProperty("dependents");
  await cluster.expectBack([...owners, ...dependents]);
});

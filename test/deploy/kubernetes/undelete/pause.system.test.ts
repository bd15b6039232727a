/** Controllers remember what they wrote, so a restore must restart them, but only if its objects concern them. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { Stage } from "../../../compat/migration/support";
import { startKeelson } from "../../../tools/server";
import { Application } from "./application";
import { type Cluster, startCluster } from "./cluster";
import { configMap } from "./manifests";
import { expectPaused, Store } from "./store";

const stage = new Stage();
let store: Store;
let cluster: Cluster;

beforeAll(async () => {
  store = new Store(stage, (await stage.own(startKeelson({ flags: ["--unsafe-no-fsync"] }))).url);
  cluster = await startCluster(stage, store.url);
});
afterAll(() => stage.disposeAsync());

test("a restore restarts the controller manager and the scheduler, and a Service then follows its pods", async () => {
  const application = await Application.create(cluster, "shop");
  const revision = await store.revision();
  await application.use();
  const leaders = await cluster.components.leaders();
  const outcome = await store.restoreKeys("/registry/", revision);
  await application.expectRestored();
  expectPaused(outcome);
  expect(outcome.text).toContain("will restart");
  for (const leader of await cluster.components.leaders()) expect(leaders).not.toContain(leader);
});

test("a lone ConfigMap returns without a restart", async () => {
  const settings = await cluster.create(configMap("default/settings"));
  const key = "/registry/configmaps/default/settings";
  const revision = await store.revision();
  await cluster.delete(settings);
  const outcomes = [await store.run("undelete", key, "--yes")];
  await cluster.patch(settings, { data: { text: "wrong" } });
  outcomes.push(await store.restoreKeys(key, revision));
  expect(outcomes).toEqual(outcomes.map(() => ({ code: 0, text: expect.not.stringContaining("restart") })));
  await cluster.expectBack([settings]);
  // On a busy machine a leader can also lose its Lease without a restore, so this looks at who has held them.
  expect(await store.valuesSince("/registry/leases/kube-system/", revision)).not.toContain(
    "keelson-restore-",
  );
});

/** After each kind of restore, the cluster still replaces a pod, binds a claim and rolls out a Deployment. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { Stage } from "../../../compat/migration/support";
import { startStandby, untilCaughtUp } from "../../../compat/standby/support";
import { startEtcd, startKeelson } from "../../../tools/server";
import { Application } from "./application";
import { type Cluster, startCluster } from "./cluster";
import { expectPaused, Store } from "./store";

let store: Store;
let cluster: Cluster;

function useCluster(startStore: typeof startEtcd): Stage {
  const stage = new Stage();
  beforeAll(async () => {
    store = new Store(stage, (await stage.own(startStore({ flags: ["--unsafe-no-fsync"] }))).url);
    cluster = await startCluster(stage, store.url);
  });
  afterAll(() => stage.disposeAsync());
  return stage;
}

describe("with Keelson", () => {
  useCluster(startKeelson);

  test("the cluster works after an undelete", async () => {
    const application = await Application.create(cluster, "undeleted");
    await application.delete();
    const outcome = await store.run("undelete", "--namespace=undeleted", "--yes");
    await application.expectRestored();
    expect(outcome).toEqual({ code: 0, text: expect.stringContaining("will restart") });
  });

  test("the cluster works after an import", async () => {
    const application = await Application.create(cluster, "imported");
    const revision = await store.revision();
    // An import deletes nothing, so a new claim would keep the spare volume.
    await application.rollOut();
    const outcome = await store.importExport("/registry/", revision);
    await application.expectRestored();
    expectPaused(outcome);
  });

  test("the cluster works after an undo through REST", async () => {
    const application = await Application.create(cluster, "undone");
    const revision = await store.revision();
    await application.use();
    const result = await store.undoWithRest("/registry/", revision);
    await application.expectRestored();
    expect(result).not.toHaveProperty("unpaused.0");
  });

  test("a Service follows its pods after the whole store is replaced", async () => {
    const application = await Application.create(cluster, "replaced");
    const file = await store.saveSnapshot();
    await application.use();
    const outcome = await store.run("restore", `--file=${file}`, "--yes");
    await application.expectRestored();
    expect(outcome).toEqual({ code: 0, text: expect.stringContaining("will restart") });
  });

  test("a new claim binds to a volume that is available again after the whole store is replaced", async () => {
    const application = await Application.create(cluster, "unbound");
    const file = await store.saveSnapshot();
    await application.bindClaim();
    await store.start("restore", `--file=${file}`, "--yes").output();
    await application.bindClaim();
  });
});

describe("with etcd", () => {
  const stage = useCluster(startEtcd);

  test("the cluster works after ctl restore", async () => {
    const application = await Application.create(cluster, "reverted");
    const revision = await store.revision();
    await application.use();
    const outcome = await store.run("ctl", "restore", "--prefix", "/registry/", `--rev=${revision}`, "--yes");
    await application.expectRestored();
    expectPaused(outcome);
  });

  test("the cluster works after an undelete from a standby", async () => {
    const standby = await startStandby(stage, store.url);
    await untilCaughtUp(standby);
    const application = await Application.create(cluster, "undeleted");
    await application.delete();
    await untilCaughtUp(standby);
    const words = ["undelete", "--namespace=undeleted", `--into=${store.url}`, "--yes"];
    const outcome = await new Store(stage, standby.url).run(...words);
    await application.expectRestored();
    expect(outcome).toEqual({ code: 0, text: expect.stringContaining("will restart") });
  });
});

/** A restore pauses the controllers by taking their Leases. These tests vary the election, and interrupt the restore. */
import { expect, test } from "bun:test";
import { Stage } from "../../../compat/migration/support";
import { startKeelson } from "../../../tools/server";
import { Application } from "./application";
import { startCluster } from "./cluster";
import type { ComponentOptions } from "./components";
import { expectPaused, Store } from "./store";

/** Starts a cluster with an application that has changed since `revision`. */
async function startChanged(stage: Stage, options: ComponentOptions = {}) {
  const server = await stage.own(startKeelson());
  const store = new Store(stage, server.url);
  const cluster = await startCluster(stage, server.url, options);
  const application = await Application.create(cluster, "shop");
  const revision = await store.revision();
  await application.use();
  return { server, store, components: cluster.components, application, revision };
}

test("with two controller managers and the default timing, neither leads during a restore", async () => {
  await using stage = new Stage();
  const options = { election: "default", controllerManagers: 2 } as const;
  const { store, components, application, revision } = await startChanged(stage, options);
  const restoring = store.restoreKeys("/registry/", revision);
  await components.untilPaused();
  const leaders = await components.leaders();
  expectPaused(await restoring);
  await application.expectRestored();
  // A controller manager that had taken over early would have lost its Lease again.
  expect(await components.leaders()).toEqual(leaders);
});

test("the controllers resume if the member is killed while it holds the Leases, and a second restore finishes", async () => {
  await using stage = new Stage();
  const { server, store, components, application, revision } = await startChanged(stage);
  const run = store.start("restore", "--prefix=/registry/", `--to-revision=${revision}`, "--yes");
  await components.untilPaused();
  await server.kill();
  run.child.kill("SIGKILL");
  await stage.own(startKeelson({ dataDir: server.dataDir, port: server.port }));
  await components.leaders();
  await application.replacePod();
  expectPaused(await store.restoreKeys("/registry/", revision));
  await application.expectRestored();
});

test("a second ctl restore takes over the Leases of one that was killed", async () => {
  await using stage = new Stage();
  const { store, components, application, revision } = await startChanged(stage);
  const words = ["ctl", "restore", "--prefix", "/registry/", `--rev=${revision}`, "--yes"];
  const run = store.start(...words);
  await components.untilPaused();
  run.child.kill("SIGKILL");
  expectPaused(await store.run(...words));
  await application.expectRestored();
});

test("without leader election, a restore says what to restart and exits with 3", async () => {
  await using stage = new Stage();
  const { store, components, application, revision } = await startChanged(stage, { election: "off" });
  // Nothing is skipped under this prefix, so the exit code has no other cause.
  const outcomes = [await store.restoreKeys("/registry/deployments/", revision)];
  outcomes.push(await store.restoreKeys("/registry/", revision));
  for (const { code, text } of outcomes) {
    expect(code, text).toBe(3);
    expect(text).toMatch(/could not pause/i);
    for (const name of ["kube-controller-manager", "kube-scheduler"]) expect(text).toContain(name);
  }
  components.kill();
  await application.expectRestored();
});

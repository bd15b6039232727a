/** Snapshots and backups. */
import { untilBackedUp } from "../../../tools/backups";
import { scratchDir } from "../../../tools/server";
import { added, commandRow, lacks, type Rows, type Scene } from "../row";
import { occupyJobs } from "./store";

/** Returns the snapshot's name. */
export async function takeSnapshot({ world, defer }: Scene): Promise<string> {
  const name = String((await world.api.run("/snapshots"))["name"]);
  defer(() => world.api.send("DELETE", `/snapshots/${name}`));
  return name;
}

/** Schedules backups, waits for the first one, and returns the destination. */
export async function scheduleBackups({ world, defer }: Scene): Promise<string> {
  const folder = scratchDir("backups");
  await world.do("PUT", "/backups/schedule", { when: "@yearly", to: [folder] });
  defer(() => world.api.send("DELETE", "/backups/schedule"));
  await untilBackedUp(world.api.url, world.api.headers);
  return folder;
}

const schedule: Rows[string] = ({ world, name, defer }) => {
  defer(() => world.api.send("DELETE", "/backups/schedule"));
  const [fields, bad] = [{ to: scratchDir(name) }, { recipients: "age1nonsense" }];
  return { at: "/backups/schedule", fields, bad, runs: () => world.has("/backups/schedule", name) };
};

const startsJob = (scene: Scene) => ({ shows: "#live-job, #live-verification", obstruct: occupyJobs(scene) });

export const backupRows: Rows = {
  "/snapshots/take": async (scene) => ({
    at: "/snapshots",
    runs: await added(scene.world, "/snapshots"),
    ...startsJob(scene),
  }),
  "/snapshots/:name/verify": async (scene) => ({
    at: `/snapshots/${await takeSnapshot(scene)}`,
    runs: await added(scene.world, "/jobs", "verify"),
    ...startsJob(scene),
  }),
  "/snapshots/:name/delete": async (scene) => {
    const [{ world }, snapshot] = [scene, `/snapshots/${await takeSnapshot(scene)}`];
    return {
      at: `${snapshot}/delete`,
      runs: lacks(world, snapshot),
      vanish: () => world.do("DELETE", snapshot),
    };
  },
  "/backups/schedule": schedule,
  "/backups/schedule/command": commandRow(schedule),
  "/backups/stop": async (scene) => ({
    at: "/backups/stop",
    runs: lacks(scene.world, "/backups/schedule", await scheduleBackups(scene)),
  }),
  "/backups/now": async (scene) => {
    await scheduleBackups(scene);
    return { at: "/backups", runs: await added(scene.world, "/jobs", "backup"), ...startsJob(scene) };
  },
  "/backups/verify": async (scene) => ({
    at: `/backups/list?from=${await scheduleBackups(scene)}`,
    runs: await added(scene.world, "/jobs", "verify backups"),
    ...startsJob(scene),
  }),
};

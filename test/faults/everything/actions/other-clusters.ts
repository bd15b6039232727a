/** Test clusters and drills beside production, and backup flags that have outlived their purpose. */
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { decodeManifest } from "../../../../src/backup/manifest";
import type { ClusterMember } from "../../../tools/cluster";
import { scratchDir, startKeelson } from "../../../tools/server";
import type { Action, World } from "../world";
import { newKeyFlag } from "../secrets";

const manifestsIn = (folder: string) => readdirSync(folder).filter((name) => /^\d.*\.json$/.test(name));
const seriesOf = (name: string) => name.split("-")[1]!;

async function archived({ schedule, destinations }: World) {
  return (await schedule.archived()).find(({ destination }) => destination === destinations.folder)!;
}

async function restartWith(
  { members }: World,
  member: ClusterMember,
  flags: readonly string[],
): Promise<void> {
  await members.stop(member, "stop");
  await members.launch(member, flags);
  await members.ready(member);
}

/** Runs a single member for a while. Returns the first manifest of its series in `folder`, if it writes one. */
async function runOther({ journal }: World, folder: string, flags: readonly string[], waitMs = 90_000) {
  const known = new Set(manifestsIn(folder).map(seriesOf));
  const written = () => manifestsIn(folder).find((name) => !known.has(seriesOf(name)));
  const server = await startKeelson({ flags: [...flags, newKeyFlag()], readyTimeoutMs: 60_000 });
  await journal.linger(waitMs, () => written() !== undefined).finally(() => server.kill());
  const name = written();
  return name === undefined ? undefined : decodeManifest(name, readFileSync(join(folder, name)));
}

/** Copies the backups to `copy`, and returns the flags that restore them. */
async function copyBackups(world: World, copy: string): Promise<string[]> {
  const { destinations } = world;
  const { series } = await archived(world);
  for (const name of destinations.names(destinations.folder)) {
    const bytes = destinations.read(destinations.folder, name);
    mkdirSync(dirname(join(copy, name)), { recursive: true });
    if (bytes !== undefined) writeFileSync(join(copy, name), bytes);
  }
  return [`--restore-from=${copy}`, `--restore-series=${series}`];
}

/** Production once had the flag that a test cluster now gets. */
export const startTestCluster: Action = {
  isCalm: true,
  async run(world) {
    const { schedule, journal, destinations, members } = world;
    const off = "--backup-schedule=off";
    const majority = members.serving.slice(1);
    for (const member of majority) {
      if (member !== majority[0]) await journal.linger(2_000);
      const isScheduled = (await schedule.status(false)).schedule;
      journal.check("mistake has no effect", isScheduled ? [] : [`backups are off without ${member.name}`]);
      await restartWith(world, member, [off]);
    }
    await journal.until("backups are off", async () => !(await schedule.status(false)).schedule);
    await schedule.set(schedule.keys!);
    for (const member of majority) await restartWith(world, member, []);
    const source = await copyBackups(world, scratchDir("drill"));
    const flags = [...source, ...destinations.flags(), `--restore-identity-file=${schedule.keys![0]!.file}`];
    // Without the flag it is a rehearsal, which must outlast production's lease.
    for (const [more, waitMs] of [
      [[off], 3_000],
      [[], 10_000],
    ] as const) {
      const backup = await runOther(world, destinations.folder, [...flags, ...more], waitMs);
      journal.check("mistake has no effect", backup ? [`the test cluster wrote ${backup.name}`] : []);
    }
  },
};

/** A recovery to a point with other recipients. The old cluster keeps running, and the next recovery has the same series flag. */
export const recoverBesideOldCluster: Action = {
  isCalm: true,
  async run(world) {
    const { schedule, secrets, journal } = world;
    const [copy, before, after] = [scratchDir("drill"), schedule.keys![0]!, secrets.newAgeKey()];
    const point = [
      `--restore-backup=${(await archived(world)).newest!.name}`,
      `--restore-identity-file=${before.file}`,
    ];
    await copyBackups(world, copy);
    await schedule.set([after]);
    const flags = [...(await copyBackups(world, copy)), "--backup-schedule=daily", `--backup-to=${copy}`];
    const recipients = (await runOther(world, copy, [...flags, ...point]))?.encryption?.recipients.join();
    journal.check(
      "state after a recovery",
      recipients === after.recipient ? [] : [`the recipients are ${recipients}`],
    );
    await world.epoch.write(world.members.serving[0]!);
    await copyBackups(world, copy);
    const outcome = await runOther(world, copy, [...flags, `--restore-identity-file=${after.file}`], 0).then(
      () => "the old series was restored",
      String,
    );
    journal.check("mistake has no effect", outcome.includes("several series") ? [] : [outcome]);
  },
};

export const shareDestination: Action = {
  isCalm: true,
  async run(world) {
    const { destinations, schedule, operator, journal } = world;
    const [{ destination }, key] = [await archived(world), schedule.keys![0]!];
    const flags = [
      "--backup-schedule=daily",
      `--backup-to=${destination}`,
      `--backup-recipient=${key.recipient}`,
      "--prevent-empty-start=",
    ];
    const { series } = (await runOther(world, destination, flags))!;
    const headers = { "keelson-identity": key.text.match(/AGE-SECRET-KEY-\w+/)![0] };
    const query = new URLSearchParams({ destination, revision: "1" });
    const outcome = await operator
      .call("POST", `/backups/previews?${query}`, { headers })
      .then(() => "another cluster's backup was opened", String);
    journal.check("mistake has no effect", outcome.includes("--series") ? [] : [outcome]);
    for (const name of destinations.names(destination))
      if (name.includes(series)) destinations.remove(destination, name);
  },
};

export const keepStaleRestoreFrom: Action = {
  isCalm: true,
  async run(world) {
    const member = world.members.serving[0]!;
    await restartWith(world, member, [`--restore-from=${world.destinations.folder}-former`]);
    await world.journal.until("the status reports the flag", async () =>
      (await world.operator.overview()).conditions?.some(({ text }) => text.includes("--restore-from")),
    );
    await restartWith(world, member, []);
  },
};

/** Changes of the backup recipients, and mistakes with the destinations. */
import { change, viaCommand, viaRest } from "../change";
import { backupConditions } from "../checks/alarms";
import { pick } from "../draw";
import type { AgeKey } from "../secrets";
import type { Action, World } from "../world";
import { restart } from "./restarts";
import { drawMembers, rollOut } from "./setup-file";

/** Waits until no unencrypted file is being written any more, and then requires all new files to be encrypted. */
async function requireEncryption({ schedule, plainData, journal }: World): Promise<void> {
  await journal.until("the newest backups are encrypted", async () =>
    (await schedule.archived()).every(({ newest }) => newest?.recipients !== undefined),
  );
  plainData.checkBackups();
  schedule.isEncrypted = true;
}

export const changeRecipients: Action = {
  async run({ schedule, secrets, restorable, destinations, rng }) {
    const kept = rng.below(3) === 0 ? schedule.keys!.slice(-1) : [];
    await schedule.set([...kept, secrets.newAgeKey()]);
    await restorable.check(pick(rng, destinations.all), false);
  },
};

/** The recipients are replaced with a command, and the setup file that still lists the old ones is edited elsewhere. */
async function editOutdatedFile(world: World): Promise<void> {
  const { schedule, secrets, journal } = world;
  const majority = drawMembers(world).slice(1);
  const status = () => journal.until("the status is known", () => schedule.status(false));
  const { schedule: stored, recipients = [] } = await status();
  const { when, ...settings } = stored!;
  const backup = { ...settings, schedule: when, recipients };
  await rollOut(world, majority, { backup });
  const key = secrets.newAgeKey();
  await schedule.set([key]);
  await rollOut(world, majority, { backup: { ...backup, maxAge: "27h" } });
  await journal.until("the edit is applied", async () => (await status()).schedule?.maxAge === "27h");
  const found = (await status()).recipients?.join();
  journal.check(
    "removed access stays removed",
    found === key.recipient ? [] : [`backups are encrypted to ${found}`],
  );
  await schedule.set([key]);
  for (const member of majority) await restart(world, member);
}

/** The change is taken back while the backup for it is being uploaded, after some of the log has been archived. */
async function changeAndBack(world: World, other: readonly AgeKey[]): Promise<void> {
  const { schedule, destinations, restorable, journal } = world;
  const { bucket } = destinations;
  const keys = schedule.keys!;
  await schedule.archived();
  const release = destinations.holdSnapshots();
  await schedule.set(other);
  await journal.until("a backup is being uploaded", () => destinations.heldSnapshots > 0);
  const before = new Set(destinations.names(bucket));
  await journal.linger(5_000, () => destinations.names(bucket).some((name) => !before.has(name)));
  await schedule.set(keys);
  await journal.linger(1_500);
  release();
  await restorable.check(bucket, false);
  await requireEncryption(world);
  await restorable.check(bucket, true);
}

export const changeRecipientsAndBack: Action = {
  isCalm: true,
  run: (world) => changeAndBack(world, [world.secrets.newAgeKey()]),
};

export const removeRecipientsAndBack: Action = {
  isCalm: true,
  async run(world) {
    await changeAndBack(world, []);
    await editOutdatedFile(world);
  },
};

export const switchBackupEncryption: Action = {
  async run(world) {
    const { schedule, secrets, restorable, destinations, rng } = world;
    await schedule.set([]);
    await schedule.archived();
    await restorable.check(pick(rng, destinations.all), false);
    await schedule.set([secrets.newAgeKey()]);
    await world.weather.calm();
    await requireEncryption(world);
  },
};

async function removeSchedule(world: World): Promise<void> {
  const forms = [viaRest("DELETE", "/backups/schedule"), viaCommand(["backup", "schedule", "off", "--yes"])];
  await change(world, "remove the schedule", forms, { done: /: 404 / });
  await world.journal.until(
    "no backups are scheduled",
    async () => (await world.schedule.status(false)).destinations.length === 0,
  );
}

/** Switches off either the log archive or the whole schedule, and on again. */
export const switchBackups: Action = {
  async run(world) {
    const { schedule, journal, restorable, destinations, rng } = world;
    const keys = schedule.keys!;
    if (rng.below(2) === 0) await schedule.set(keys, "off");
    else await removeSchedule(world);
    await journal.linger(2_500);
    await schedule.set(keys);
    await restorable.check(pick(rng, destinations.all), false);
  },
};

/** The operator deletes a file that a restore of the latest state needs. Only a check can find that. */
export const deleteBackupFile: Action = {
  mayFail: backupConditions,
  isCalm: true,
  async run({ schedule, destinations, restorable, rng }) {
    const { destination, newest, series } = pick(rng, await schedule.archived());
    const segments = destinations
      .names(destination)
      .filter((name) => name.startsWith(`log-${series}/`) && /\.gz(\.age)?$/.test(name));
    restorable.isSuspended = true;
    destinations.remove(destination, pick(rng, [`${newest!.name}.db`, ...segments.sort().slice(-2, -1)]));
    await restorable.check(destination, true);
    restorable.isSuspended = false;
  },
};

export const unmountBackups: Action = {
  mayFail: backupConditions,
  async run({ schedule, destinations, restorable, journal, rng }) {
    await schedule.archived();
    destinations.unmount(false);
    await journal.linger(2_500);
    const written = destinations.mount();
    journal.check(
      "mistake has no effect",
      written.map((name) => `${name} was written under the mount point`),
    );
    await restorable.check(destinations.folder, rng.below(2) === 0);
  },
};

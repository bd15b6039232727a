/** The backup flags follow the three rules of the setup file (`src/service/setup/README.md`). */
import { afterEach, expect, test } from "bun:test";
import { existsSync, rmSync } from "node:fs";
import { join } from "node:path";
import { generateIdentity } from "../../src/base/crypto/age/keys";
import { backupStatus, seriesIn, untilBackedUp } from "../tools/backups";
import { type Cluster, type ClusterMember, startCluster, type StartOptions } from "../tools/cluster";
import { untilCondition } from "../tools/conditions";
import { commandOn, makeLeader } from "../tools/member-guard";
import { ensureReleased, releasedLevel } from "../tools/released";
import { scratchDir } from "../tools/server";
import { until } from "../tools/until";

const off = "--backup-schedule=off";
const bothDiffer = "differs from the backup flags: the backup schedule and the backup recipients.";
let cluster: Cluster;
afterEach(() => cluster.kill());

const members = () => cluster.members as [ClusterMember, ClusterMember, ClusterMember];

async function storedAt({ clientUrl }: ClusterMember) {
  const { schedule, recipients = [] } = (await (
    await fetch(`${clientUrl}/api/v1/backups/status`)
  ).json()) as { schedule?: { to: string[] }; recipients?: string[] };
  return { to: schedule?.to.join(), recipient: recipients.join() };
}

/** Creates a backup destination and a recipient, which can be set either by flags or by a command. */
function newSettings() {
  const [to, { recipient }] = [join(scratchDir("backup-flags"), "backups"), generateIdentity()];
  const scheduleFlags = ["--backup-schedule=daily", `--backup-to=${to}`];
  const recipientFlag = `--backup-recipient=${recipient}`;
  const stored = { to, recipient };
  return {
    stored,
    scheduleFlags,
    recipientFlag,
    flags: [...scheduleFlags, recipientFlag],
    async setOn(member: ClusterMember) {
      const command = `backup schedule set --when daily --to ${to} --recipient ${recipient}`;
      expect(await commandOn(member, command)).toMatchObject({ code: 0 });
    },
    untilStoredAt: (member: ClusterMember) =>
      until("the settings are stored", async () => Bun.deepEquals(await storedAt(member), stored)),
  };
}

async function startBackedUp(size: number, options: StartOptions): Promise<void> {
  cluster = await startCluster({ size, firstStart: () => options });
  await untilBackedUp(members()[0].clientUrl);
}

async function restart(member: ClusterMember, ...flags: string[]): Promise<void> {
  await member.stop();
  await member.start({ flags });
}

const untilWarned = (text: string) =>
  untilCondition(members()[0].clientUrl, "backup-flags", text, {}, 20_000);

const timesApplied = (): number =>
  cluster.members.flatMap(({ server }) => server!.log().match(/"applied the backup flags"/g) ?? []).length;

/** Restarts these members one at a time, and waits until their flags are in effect. */
async function rollOut(flags: readonly string[], restarted = cluster.members): Promise<void> {
  const before = timesApplied();
  for (const member of restarted) await restart(member, ...flags);
  await until("the flags are applied", () => timesApplied() > before);
}

test("one member's flags change no backups, and those of a majority do", async () => {
  const [original, other] = [newSettings(), newSettings()];
  await startBackedUp(3, { flags: original.flags });
  const [first, second, third] = members();
  await restart(third, off);
  await untilWarned("not in effect: 2 of 3 voting members must agree, but m1 and m2 differ");
  expect((await commandOn(first, "status")).output).toContain("backup flags are not in effect");
  await makeLeader(cluster, third);
  expect(await commandOn(third, "backup now")).toMatchObject({ code: 0 });
  expect(await storedAt(third)).toEqual(original.stored);

  await rollOut([off], [second]);
  await untilWarned("but m2 and m3 differ");
  expect(await storedAt(first)).toEqual({ ...original.stored, to: undefined });

  await restart(third, ...other.flags);
  await untilWarned("but m1 and m2 differ");
  expect(await storedAt(third)).toEqual({ ...original.stored, to: undefined });
  expect(existsSync(other.stored.to)).toBe(false);

  await rollOut(other.flags, [second]);
  await other.untilStoredAt(first);
  await untilBackedUp(first.clientUrl);
});

test("an edit overrides flags that are waiting for a majority, and survives their rollback", async () => {
  const [original, waiting, edited] = [newSettings(), newSettings(), newSettings()];
  await startBackedUp(3, { flags: original.flags });
  const [first, second, third] = members();
  await restart(third, ...waiting.flags);
  await untilWarned("not in effect");
  await edited.setOn(first);
  await rollOut(waiting.flags, [second]);
  await untilWarned(bothDiffer);
  expect(await storedAt(second)).toEqual(edited.stored);

  await rollOut(original.flags, [second]);
  expect(await storedAt(second)).toEqual(edited.stored);
  await untilBackedUp(first.clientUrl);
});

test("new flags do not undo backup schedule off, until the flags have matched it", async () => {
  const [original, next] = [newSettings(), newSettings()];
  await startBackedUp(1, { flags: original.scheduleFlags });
  const [member] = members();
  expect((await commandOn(member, "backup schedule off --yes")).code).toBe(0);
  await rollOut(next.scheduleFlags);
  await untilWarned("differs from the backup flags: the backup schedule.");
  expect((await storedAt(member)).to).toBeUndefined();
  await rollOut([off]);
  await rollOut(next.scheduleFlags);
  expect((await storedAt(member)).to).toBe(next.stored.to);
});

test("flags neither turn encryption off nor return to a replaced recipient", async () => {
  const [original, next] = [newSettings(), newSettings()];
  await startBackedUp(1, { flags: original.flags });
  const [member] = members();
  for (const refused of ["--backup-recipient=none", original.recipientFlag]) {
    await rollOut(next.flags);
    expect(await storedAt(member)).toEqual(next.stored);
    await rollOut([...next.scheduleFlags, refused]);
    await untilWarned("differs from the backup flags: the backup recipients.");
    expect(await storedAt(member)).toEqual(next.stored);
  }
  await rollOut(original.scheduleFlags);
  expect(await storedAt(member)).toEqual({ ...next.stored, to: original.stored.to });
});

test("a rolling upgrade from 0.8.0 keeps an edit that has overridden the flags", async () => {
  const [original, edited] = [newSettings(), newSettings()];
  await startBackedUp(3, { flags: original.flags, executable: ensureReleased() });
  const [first] = members();
  await edited.setOn(first);
  await rollOut(original.flags);
  await untilWarned(bothDiffer);
  expect(await storedAt(first)).toEqual(edited.stored);
  expect(await commandOn(first, "backup now")).toMatchObject({ code: 0 });
});

test("a rolling upgrade from 0.8.0 with unchanged flags changes nothing, and later flags take effect", async () => {
  const [original, next] = [newSettings(), newSettings()];
  await startBackedUp(3, { flags: original.flags, executable: ensureReleased() });
  const [first, second, third] = members();
  const [{ schedule }, series] = [await backupStatus(first.clientUrl), seriesIn(original.stored.to)];
  await rollOut(original.flags);
  expect(await commandOn(first, "backup now")).toMatchObject({ code: 0 });
  expect((await backupStatus(first.clientUrl)).schedule).toEqual(schedule!);
  expect([await storedAt(first), seriesIn(original.stored.to)]).toEqual([original.stored, series]);
  await until(
    "no member reports its flags",
    async () => !(await (await fetch(`${first.clientUrl}/api/v1/overview`)).text()).includes("backup-flags"),
  );
  await rollOut(next.flags, [second, third]);
  await next.untilStoredAt(first);
});

test.each(["changed", "added"])("flags that are %s with the upgrade from 0.8.0 take effect", async (how) => {
  const [original, next] = [newSettings(), newSettings()];
  const flags = how === "changed" ? original.flags : next.scheduleFlags;
  await startBackedUp(1, { flags, executable: ensureReleased() });
  await rollOut(next.flags);
  expect(await storedAt(members()[0])).toEqual(next.stored);
});

test("a cluster that is recovered from backups of 0.8.0 obeys off, also while the feature level is held", async () => {
  const { scheduleFlags, stored } = newSettings();
  await startBackedUp(1, {
    flags: [...scheduleFlags, "--backup-log-interval=1s"],
    executable: ensureReleased(),
  });
  const [member] = members();
  await member.stop();
  rmSync(member.dataDir, { recursive: true });
  await member.start({
    flags: [off, `--restore-from=${stored.to}`, `--hold-feature-level=${releasedLevel}`],
  });
  expect(await commandOn(member, "backup now")).toMatchObject({ code: 1 });
  expect(seriesIn(stored.to)).toHaveLength(1);
});

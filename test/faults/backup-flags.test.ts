/** The backup flags of one member must not weaken the backups of a cluster whose other members have other flags. */
import { afterEach, expect, test } from "bun:test";
import { existsSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { generateIdentity } from "../../src/base/crypto/age/keys";
import { backupStatus, setSchedule, untilBackedUp } from "../tools/backups";
import { type Cluster, type ClusterMember, startCluster } from "../tools/cluster";
import { untilCondition } from "../tools/conditions";
import { commandOn } from "../tools/member-guard";
import { scratchDir } from "../tools/server";
import { until } from "../tools/until";

const off = "--backup-schedule=off";
let cluster: Cluster;
afterEach(() => cluster.kill());

const members = () => cluster.members as [ClusterMember, ClusterMember, ClusterMember];
const storedAt = async ({ clientUrl }: ClusterMember) =>
  (await (await fetch(`${clientUrl}/api/v1/backups/status`)).json()) as {
    schedule?: { to: string[] };
    recipients?: string[];
  };

async function restart(member: ClusterMember, ...flags: string[]): Promise<void> {
  await member.stop();
  await member.start({ flags });
}

async function startBackedUp(...flags: string[]): Promise<string> {
  const folder = join(scratchDir("backup-flags"), "backups");
  cluster = await startCluster({ size: 3, firstStart: () => ({ flags }) });
  const url = members()[0].clientUrl;
  await until(
    "the schedule is set",
    async () => (await setSchedule(url, { when: "daily", to: [folder] })).ok,
  );
  await untilBackedUp(url);
  return folder;
}

/** The condition appears once a member has compared its flags with those of the others. */
const untilWarned = (text: string) =>
  untilCondition(members()[0].clientUrl, "backup-flags", text, {}, 20_000);

test("off on one member keeps the schedule, and off on all voters removes it", async () => {
  const folder = await startBackedUp();
  const [first, second, third] = members();
  await restart(third, off);
  await untilWarned("off stops backups on this member only, because 2 voting members (m1, m2)");
  expect((await commandOn(first, "status")).output).toContain("--backup-schedule off");
  await restart(second, off);
  await untilWarned("1 voting member (m1)");
  expect((await backupStatus(first.clientUrl)).schedule).toBeDefined();
  await restart(first, off);
  await until("the schedule is removed", async () => !(await backupStatus(first.clientUrl)).schedule);

  await restart(third, "--backup-schedule=daily", `--backup-to=${folder}`);
  await untilWarned("have not replaced the schedule");
  expect((await storedAt(first)).schedule).toBeUndefined();
});

test("a leader with off writes nothing and says so, until it can hand over to a member without the flag", async () => {
  const folder = await startBackedUp();
  const [first, second, third] = members();
  await restart(second, off);
  await restart(third, off);
  await first.stop();
  await cluster.leader();
  const files = readdirSync(folder);
  const reason = "the leader was started with --backup-schedule off";
  expect(await commandOn(second, "backup now")).toEqual({ code: 1, output: expect.stringContaining(reason) });
  for (const member of [second, third]) {
    expect(await commandOn(member, "backup status")).toEqual({
      code: 1,
      output: expect.stringContaining(reason),
    });
    await untilCondition(member.clientUrl, "backup", "are failing");
  }
  expect(readdirSync(folder)).toEqual(files);

  await first.start();
  await until("m1 is the leader", async () => (await cluster.leader()) === first);
  await until("backups work", async () => (await commandOn(second, "backup now")).code === 0);
  expect((await commandOn(third, "backup status")).code).toBe(0);
});

test("other destinations replace the schedule only when all voters have them", async () => {
  const folder = await startBackedUp();
  const other = `${folder}-other`;
  const flags = ["--backup-schedule=daily", `--backup-to=${other}`, "--backup-keep=1"];
  const [first, second, third] = members();
  await restart(third, ...flags);
  await untilWarned("have not replaced the schedule");
  expect((await storedAt(first)).schedule!.to).toEqual([folder]);
  expect(existsSync(other)).toBe(false);
  for (const member of [second, first]) await restart(member, ...flags);
  await until("the schedule is replaced", async () => (await storedAt(first)).schedule!.to[0] === other);
  await untilBackedUp(first.clientUrl);
});

test("one member's flags do not undo backup schedule off", async () => {
  const folder = scratchDir("backup-flags");
  const flagsFor = (name: string) => ["--backup-schedule=daily", `--backup-to=${join(folder, name)}`];
  cluster = await startCluster({ size: 3, firstStart: () => ({ flags: flagsFor("first") }) });
  const [first, second] = members();
  await until("the schedule is set", async () => (await storedAt(first)).schedule !== undefined);
  expect((await commandOn(first, "backup schedule off --yes")).code).toBe(0);
  await restart(second, ...flagsFor("second"));
  await untilWarned("2 voting members (m1, m3)");
  expect((await storedAt(first)).schedule).toBeUndefined();
});

test("encryption is turned off only when all voters have --backup-recipient none", async () => {
  const { recipient } = generateIdentity();
  await startBackedUp(`--backup-recipient=${recipient}`);
  const [first, second, third] = members();
  const isEncrypted = async () => (await storedAt(first)).recipients?.[0] === recipient;
  await restart(third, "--backup-recipient=none");
  await untilWarned("has not replaced the recipients");
  expect(await isEncrypted()).toBe(true);
  for (const member of [second, first]) await restart(member, "--backup-recipient=none");
  await until("encryption is off", async () => !(await isEncrypted()));
});

/** A destination and a recipient, which either flags or a command can set. */
function newSettings() {
  const [to, { recipient }] = [join(scratchDir("backup-flags"), "backups"), generateIdentity()];
  return {
    flags: ["--backup-schedule=daily", `--backup-to=${to}`, `--backup-recipient=${recipient}`],
    async setOn(member: ClusterMember) {
      const command = `backup schedule set --when daily --to ${to} --recipient ${recipient}`;
      expect(await commandOn(member, command)).toMatchObject({ code: 0 });
    },
    async isStoredAt(member: ClusterMember) {
      const { schedule, recipients } = await storedAt(member);
      return schedule?.to.join() === to && recipients?.join() === recipient;
    },
  };
}

/** A member processes --backup-recipient first, so this log line covers both settings. */
const untilIgnored = ({ name, server }: ClusterMember) =>
  until(`${name} ignores its flags`, () => server!.log().includes("ignoring the backup flags"));

test("an edit overrides flags that are waiting for a member that is down", async () => {
  const [original, waiting, edited] = [newSettings(), newSettings(), newSettings()];
  cluster = await startCluster({ size: 3, firstStart: () => ({ flags: original.flags }) });
  const [first, second, third] = members();
  await until("the flags are stored", () => original.isStoredAt(first));
  for (const member of [first, second]) await restart(member, ...waiting.flags);
  await untilWarned("have not replaced the schedule");
  await third.stop();
  await cluster.leader();
  await edited.setOn(first);
  await third.start({ flags: waiting.flags });
  await untilIgnored(third);
  expect(await edited.isStoredAt(third)).toBe(true);
  await untilBackedUp(first.clientUrl);
});

test("an edit survives new flags that are reverted on one member", async () => {
  const [original, edited] = [newSettings(), newSettings()];
  cluster = await startCluster({ size: 3, firstStart: () => ({ flags: original.flags }) });
  const [first, , third] = members();
  await until("the flags are stored", () => original.isStoredAt(first));
  await edited.setOn(third);
  const { length } = third.server!.log();
  await restart(third, ...edited.flags);
  await until("both flags are recorded", () =>
    third.server!.log().includes("backup schedule set from flags", length),
  );
  await restart(third, ...original.flags);
  await untilIgnored(third);
  expect(await edited.isStoredAt(third)).toBe(true);
});

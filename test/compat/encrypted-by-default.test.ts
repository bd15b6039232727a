/** Data that is encrypted at rest reaches neither unencrypted backups nor an unencrypted member, unless an operator asks. */
import { afterEach, expect, test } from "bun:test";
import { existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { generateIdentity } from "../../src/base/crypto/age/keys";
import type { OverviewJson } from "../../src/rest/operations/overview";
import { Visitor } from "../console/visitor";
import { backupStatus, put, setSchedule, untilBackedUp } from "../tools/backups";
import { Cluster, type ClusterMember, listed, startCluster } from "../tools/cluster";
import { untilCondition } from "../tools/conditions";
import { newManagedCluster, newSecretFile, waitsWith } from "../tools/managed-cluster";
import { commandOn } from "../tools/member-guard";
import { ensureReleased } from "../tools/released";
import { keelsonCommand, scratchDir } from "../tools/server";
import { until } from "../tools/until";

const key = `--encryption-key-file=${newSecretFile()}`;
const { recipient } = generateIdentity();
const problem = "the data directory is encrypted, but the backups would not be";
const missingKey = "this member has no master key and would store it unencrypted; set --encryption-key-file";
let cluster: Cluster;
afterEach(() => cluster.kill());

const newFolder = () => join(scratchDir("encrypted"), "backups");
const scheduleFlags = (to: string) => ["--backup-schedule=daily", `--backup-to=${to}`];

function setupFile(to: string, more: object = {}): string {
  const path = join(scratchDir("setup"), "apply.yaml");
  writeFileSync(path, JSON.stringify({ backup: { schedule: "daily", to: [to], ...more } }));
  return path;
}

async function newMember(): Promise<ClusterMember> {
  cluster = new Cluster({ size: 1 });
  cluster.founders = [await cluster.newMember()];
  return cluster.founders[0]!;
}

async function startEncrypted(...flags: string[]): Promise<ClusterMember> {
  const member = await newMember();
  await member.start({ flags: [key, ...flags] });
  return member;
}

async function check(member: ClusterMember, flags: readonly string[]) {
  const { exitCode, stderr } = Bun.spawnSync([...(await member.command({ flags })), "--check"]);
  return { code: exitCode, output: stderr.toString() };
}

/** Waits until unencrypted backups are reported as a failure, or only as a warning. */
function untilReported({ clientUrl }: ClusterMember, as: "failure" | "warning"): Promise<void> {
  return until(`unencrypted backups are a ${as}`, async () => {
    const { conditions } = (await (await fetch(`${clientUrl}/api/v1/overview`)).json()) as OverviewJson;
    const found = conditions!.find(({ text }) => text.includes("the scheduled backups are not"));
    return found?.state === "failed" && (found.advisory === true) === (as === "warning");
  });
}

const sources = {
  flags: scheduleFlags,
  "a setup file": (to: string) => [`--apply-file=${setupFile(to)}`],
};

test.each(Object.entries(sources))(
  "a new cluster with a schedule from %s needs a recipient",
  async (_, flagsFor) => {
    const [member, to] = [await newMember(), newFolder()];
    const flags = [key, ...flagsFor(to)];
    const refusal = `${problem}; set --backup-recipient`;
    expect(await check(member, flags)).toEqual({ code: 2, output: expect.stringContaining(refusal) });
    expect(await member.refused({ flags })).toMatchObject({ code: 2, log: expect.stringContaining(refusal) });
    expect(existsSync(to)).toBe(false);

    await member.start({ flags: [...flags, `--backup-recipient=${recipient}`] });
    await untilBackedUp(member.clientUrl);
    const backup = readdirSync(to).find((name) => name.endsWith(".db"))!;
    expect(readFileSync(join(to, backup), "latin1")).toStartWith("age-encryption.org");
  },
);

test("--check tries the key files on the data directory, and lets a managed member join", async () => {
  const member = await startEncrypted();
  expect(await check(member, [key])).toMatchObject({ code: 0 });
  for (const flags of [[], [`--encryption-key-file=${newSecretFile()}`]])
    expect(await check(member, flags)).toEqual({ code: 2, output: expect.stringContaining("master key") });
  const joining = [
    key,
    ...scheduleFlags(newFolder()),
    "--peers=127.0.0.1:1,127.0.0.1:2,127.0.0.1:3",
    `--data-dir=${newFolder()}`,
  ];
  const { exitCode, stderr } = Bun.spawnSync([...keelsonCommand(), ...joining, "--check"]);
  expect([exitCode, stderr.toString()]).toEqual([
    0,
    expect.stringContaining("unless the cluster already has"),
  ]);
});

test("a managed cluster does not form until the encryption of its backups is chosen", async () => {
  const managed = await newManagedCluster({
    size: 1,
    flags: [key, `--apply-file=${setupFile(newFolder())}`],
  });
  const member = (cluster = managed).members[0]!;
  // Compose passes the flag even if its variable is not set.
  await managed.launch(member, { flags: ["--backup-recipient="] });
  await waitsWith(member, problem);
  await member.kill();
  await managed.launch(member, { flags: ["--backup-recipient=none"] });
  await untilBackedUp(member.clientUrl);
  await untilReported(member, "warning");
});

test.each([
  ["flags", "backup-flags", "--backup-recipient"],
  ["a setup file", "setup-file", "backup.recipients"],
] as const)(
  "an existing cluster takes no unencrypted backups for a new schedule from %s",
  async (source, condition, setting) => {
    const [member, to] = [await startEncrypted(), newFolder()];
    await member.stop();
    const flags = [key, ...sources[source](to)];
    expect(await check(member, flags)).toEqual({ code: 0, output: expect.stringContaining(problem) });
    await member.start({ flags });
    await untilCondition(member.clientUrl, condition, `${problem}; set ${setting} `);
    expect((await backupStatus(member.clientUrl)).schedule).toBeUndefined();
    expect(existsSync(to)).toBe(false);

    await member.stop();
    const chosen =
      source === "flags"
        ? [...flags, "--backup-recipient=none"]
        : [key, `--apply-file=${setupFile(to, { recipients: [] })}`];
    await member.start({ flags: chosen });
    await untilBackedUp(member.clientUrl);
    await untilReported(member, "warning");
  },
);

/** Each tries to set a schedule, and returns the response. */
const requests: Record<string, (member: ClusterMember, to: string, isPlain: boolean) => Promise<string>> = {
  async REST({ clientUrl }, to, isPlain) {
    return (
      await setSchedule(clientUrl, { when: "daily", to: [to], ...(isPlain && { recipients: [] }) })
    ).text();
  },
  async "backup schedule set"(member, to, isPlain) {
    return (
      await commandOn(
        member,
        `backup schedule set --when daily --to ${to}${isPlain ? " --no-encryption" : ""}`,
      )
    ).output;
  },
  async apply(member, to, isPlain) {
    return (await commandOn(member, `apply -f ${setupFile(to, isPlain ? { recipients: [] } : {})}`)).output;
  },
  async "the console"({ clientUrl }, to, isPlain) {
    const visitor = new Visitor(clientUrl);
    const form = (await visitor.get("/ui/backups/schedule")).form("/ui/backups/schedule");
    return (await visitor.submit(form, { to, unencrypted: isPlain ? "on" : undefined })).text;
  },
};

test.each(Object.entries(requests))(
  "%s schedules unencrypted backups only on request",
  async (_, request) => {
    const [member, to] = [await startEncrypted(), newFolder()];
    expect(await request(member, to, false)).toContain("the data directory is encrypted");
    expect((await backupStatus(member.clientUrl)).schedule).toBeUndefined();
    expect(existsSync(to)).toBe(false);
    await request(member, to, true);
    await untilBackedUp(member.clientUrl);
    await untilReported(member, "warning");
  },
);

test("an unencrypted schedule of 0.8.0 continues, and is a failure that leaves the members ready and safe to stop", async () => {
  const flags = [key, ...scheduleFlags(newFolder())];
  const firstStart = () => ({ executable: ensureReleased() });
  cluster = await startCluster({ size: 3, flags, firstStart });
  const first = cluster.members[0]!;
  await untilBackedUp(first.clientUrl);
  for (const member of cluster.members) {
    await member.stop();
    await member.start();
  }
  await untilReported(first, "failure");
  expect((await commandOn(first, "backup now")).code).toBe(0);
  expect((await fetch(`${first.clientUrl}/readyz`)).status).toBe(200);
  await until(
    "m1 is safe to stop",
    async () => (await commandOn(first, "status --safe-to-stop m1")).code === 0,
  );
  expect((await commandOn(first, "backup schedule set --no-encryption")).code).toBe(0);
  await untilReported(first, "warning");
});

test("a member without a key cannot join an encrypted cluster, with --join or after member add", async () => {
  const first = await startEncrypted();
  const second = await cluster.newMember();
  const own = [`--name=${second.name}`, `--initial-advertise-peer-urls=${second.peerUrl}`];
  expect((await second.refused({ begin: [...own, `--join=${first.clientUrl}`] })).log).toContain(missingKey);
  expect(await listed(first)).toHaveLength(1);

  expect((await commandOn(first, `ctl member add m2 --learner --peer-urls ${second.peerUrl}`)).code).toBe(0);
  const begin = second.clusterFlags("existing", cluster.members);
  expect((await second.refused({ begin })).log).toContain(missingKey);
  await second.launch({ begin, flags: [key] });
  await until("m2 has joined", async () => (await listed(first)).some(({ name }) => name === "m2"));
});

test("a managed member without a key keeps replicating, but cannot join again with an empty volume", async () => {
  const managed = await newManagedCluster({ size: 3 });
  const [first, second, third] = (cluster = managed).members as [ClusterMember, ClusterMember, ClusterMember];
  for (const member of [first, second]) await managed.launch(member, { flags: [key] });
  await managed.launch(third);
  await managed.voters();
  await third.stop();
  await until("a write succeeds", () =>
    put(first.clientUrl, "a", "1").then(
      () => true,
      () => false,
    ),
  );
  await managed.launch(third);
  const ids = await managed.voters();
  expect((await fetch(`${third.clientUrl}/api/v1/kv/a`)).status).toBe(200);

  await managed.wipe(third);
  await managed.launch(third);
  await waitsWith(third, missingKey);
  expect((await listed(first)).map(({ id }) => id)).toContain(ids["m3"]!);
  await third.kill();
  await managed.launch(third, { flags: [key] });
  await managed.voters();
});

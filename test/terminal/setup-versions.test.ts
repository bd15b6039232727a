/** Real members with one setup file each: rollouts, rolling upgrades and recoveries. */
import { afterEach, expect, test } from "bun:test";
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type Cluster, type ClusterMember, startCluster, type StartOptions } from "../tools/cluster";
import { untilCondition } from "../tools/conditions";
import { ensureReleased } from "../tools/released";
import { keelsonCommand, scratchDir } from "../tools/server";
import { until } from "../tools/until";

let cluster: Cluster;
let folder: string;
afterEach(() => cluster.kill());

const basic = (login: string) => ({ authorization: `Basic ${btoa(login)}` });
const rootLogin = "root:root-password";

/** Writes the file in which the user `web` has this password, and returns its path. */
function fileWith(password: string): string {
  writeFileSync(join(folder, "root.password"), "root-password");
  writeFileSync(join(folder, `${password}.password`), password);
  const setup = {
    authentication: true,
    users: [
      { name: "root", passwordFile: "root.password" },
      { name: "web", passwordFile: `${password}.password` },
    ],
    backup: { schedule: "@yearly", to: [join(folder, "backups")] },
  };
  const path = join(folder, `${password}.yaml`);
  writeFileSync(path, JSON.stringify(setup));
  return path;
}

async function start(size: number, options: StartOptions = {}) {
  folder = scratchDir("setup-versions");
  const flags = [`--apply-file=${fileWith("old")}`];
  const firstStart = () => ({ ...options, flags });
  cluster = await startCluster({ size, kind: "keelson", flags: ["--bcrypt-cost=4"], firstStart });
  for (const member of cluster.members) await untilHandled(member, fileWith("old"));
  return cluster.members as [ClusterMember, ClusterMember, ClusterMember];
}

function untilHandled(member: ClusterMember, path: string): Promise<unknown> {
  const isHandled = (line: string) => line.includes(path) && /(applied|skipping) the setup file/.test(line);
  return until("the file is handled", () => member.server!.log().split("\n").some(isHandled));
}

async function restart(member: ClusterMember, password: string, options: StartOptions = {}): Promise<void> {
  await member.stop();
  rmSync(member.logFile);
  const path = fileWith(password);
  await member.start({ ...options, flags: [`--apply-file=${path}`] });
  await untilHandled(member, path);
}

/** Resolves with the output, without line breaks. */
async function keelson(...words: string[]): Promise<string> {
  const connection = [`--endpoints=${cluster.members[0]!.clientUrl}`, `--user=${rootLogin}`];
  const child = Bun.spawn([...keelsonCommand(), ...words, ...connection], { stderr: "pipe" });
  const [out, error] = await Promise.all([child.stdout.text(), child.stderr.text(), child.exited]);
  return (out + error).replaceAll(/\s+/g, " ").trim();
}

async function expectInEffect(password: string): Promise<void> {
  expect(await keelson("apply", "--dry-run", "-f", fileWith(password))).toBe("No changes.");
  for (const tried of ["old", "new"]) {
    const headers = basic(`web:${tried}`);
    const { status } = await fetch(`${cluster.members[0]!.clientUrl}/api/v1/members`, { headers });
    expect([tried, status]).toEqual([tried, tried === password ? 200 : 401]);
  }
}

const untilStatusHas = (part: string) => until(part, async () => (await keelson("status")).includes(part));

test("a password that was tried on one member and reverted is in effect after a rollout in another order", async () => {
  const [m1, m2, m3] = await start(3);
  await restart(m1, "new");
  await restart(m1, "old");
  for (const member of [m2, m3, m1]) await restart(member, "new");
  await expectInEffect("new");
  await until("no warning is left", async () => !(await keelson("status")).includes("setup file"));
});

test("an edit on a member that is behind waits, and the restart that the status advises applies it", async () => {
  const [m1, m2] = await start(3);
  await restart(m1, "trial");
  await restart(m2, "new");
  await untilStatusHas('has changes that are not applied: user "web". The version in effect is that of m1.');
  await untilStatusHas("If it is newer, restart m1 with it");
  await expectInEffect("trial");
  await restart(m1, "new");
  await expectInEffect("new");
});

test("a member that was down during an edit and its revert does not apply that edit", async () => {
  const [m1, m2, m3] = await start(3);
  await m2.stop();
  for (const password of ["new", "old"]) await restart(m1, password);
  await restart(m3, "old");
  await restart(m2, "new");
  await expectInEffect("old");
  await untilStatusHas("The version in effect is that of m1, m3.");
});

test("keelson apply ends the version of a canary that is down", async () => {
  const [m1, m2, m3] = await start(3);
  await restart(m3, "new");
  await m3.stop();
  await untilStatusHas("run keelson apply with the file.");
  await keelson("apply", "-f", fileWith("old"));
  for (const { clientUrl } of [m1, m2])
    await untilCondition(clientUrl, "setup-file", "verified", basic(rootLogin));
  await restart(m3, "new");
  await untilStatusHas("The version in effect is that of m1, m2.");
  await expectInEffect("old");
});

test("a trial and its revert under the previous release do not hold up the rollout that upgrades it", async () => {
  const released = { executable: ensureReleased("0.5.0") };
  const [m1, m2, m3] = await start(3, released);
  for (const password of ["new", "old"]) await restart(m1, password, released);
  for (const member of [m2, m3, m1]) await restart(member, "new");
  await expectInEffect("new");
});

test("a recovery applies a newer file, and reports an older one until keelson apply", async () => {
  const [member] = await start(1);
  const untilVerified = () => untilCondition(member.clientUrl, "setup-file", "verified", basic(rootLogin));
  // A new cluster may apply its first file before it can record that file's history.
  await untilVerified();
  await restart(member, "new");
  expect(await keelson("backup", "now")).not.toContain("rror");
  const recoverWith = async (password: string): Promise<void> => {
    await member.stop();
    rmSync(member.dataDir, { recursive: true });
    await restart(member, password, {
      begin: ["--name", member.name, `--restore-from=${join(folder, "backups")}`],
    });
  };

  await recoverWith("old");
  await expectInEffect("new");
  await untilStatusHas('not applied: user "web". The file would undo a later version.');
  for (const password of ["new", "newest"]) {
    await recoverWith(password);
    await expectInEffect(password);
    await untilVerified();
  }
  await keelson("backup", "now");
  await recoverWith("old");
  await keelson("apply", "-f", fileWith("old"));
  await untilVerified();
  await restart(member, "edited");
  await expectInEffect("edited");
});

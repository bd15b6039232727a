/** Backups of clusters that are restored, copied or share a destination, with flags from an earlier day. */
import { afterEach, beforeEach, expect, spyOn, test } from "bun:test";
import { cpSync, mkdirSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { Catalog } from "../../src/backup/catalog";
import { planRecovery } from "../../src/backup/recovery";
import { openStore } from "../../src/destination/open-store";
import * as origin from "../../src/service/backups/origin";
import { Runner } from "../../src/backup/runner";
import { generateIdentity } from "../../src/base/crypto/age/keys";
import { storedSchedule } from "../../src/state/backup-records";
import { agreedSetupKind } from "../../src/state/setup";
import { loadCommand } from "../../src/command/commands";
import { runCaptured } from "../../src/command/framework/test-support";
import { etcdFixture } from "../fixtures/etcd/fixtures";
import { backupStatus, put, setSchedule, untilBackedUp } from "../tools/backups";
import { untilCondition } from "../tools/conditions";
import { ensureEtcd } from "../tools/etcd";
import { runToEnd } from "../tools/install";
import { scratchDir } from "../tools/server";
import { until } from "../tools/until";
import { runCommand } from "./commands";
import { RestHarness } from "./harness";

const off = "--backup-schedule=off";
/** A recovered cluster then waits only a few seconds for the original's lease. */
const shortLease = { logInterval: "1s" };
let folder: string;
let member: RestHarness;
let isRunning = false;

const path = (name: string) => join(folder, name);
const stored = () => storedSchedule(member.server.member.state.namedRecords);
const keelson = (line: string) => runCommand(member.url, line.split(" "));
const newest = async () => (await backupStatus(member.url)).destinations[0]!.newest!;

async function stop(): Promise<void> {
  if (isRunning) await member.server.stop();
  isRunning = false;
}

async function start(directory: string, ...flags: string[]): Promise<void> {
  await stop();
  member = await RestHarness.start(flags, path(directory));
  isRunning = true;
}

async function schedule(to: string, more: object = {}): Promise<void> {
  await until(
    "the schedule is set",
    async () => (await setSchedule(member.url, { when: "daily", to: [path(to)], ...more })).ok,
  );
  await untilBackedUp(member.url);
}

async function backUp(): Promise<void> {
  await put(member.url, "key", "value");
  expect((await keelson("backup now")).code).toBe(0);
}

async function restoreOffline(...source: string[]): Promise<void> {
  const words = ["restore", ...source, `--data-dir=${path("new")}`];
  expect((await runCaptured("keelson snapshot", await loadCommand("snapshot", words), words)).code).toBe(0);
}

beforeEach(() => void (folder = scratchDir("backup-copies")));
afterEach(stop);

test("a forgotten off does not stop production's backups, and a test cluster with off writes none", async () => {
  await start("production", off);
  await until(
    "the flag is applied",
    () => member.server.member.state.namedRecords.count(agreedSetupKind) > 0,
  );
  await schedule("backups");
  await start("production", off);
  await backUp();
  await untilCondition(member.url, "backup-flags", "differs from the backup flags: the backup schedule");
  await stop();
  const files = readdirSync(path("backups"));
  cpSync(path("production"), path("copy"), { recursive: true });
  for (const directory of ["copy", "restored"]) {
    await start(directory, off, `--restore-from=${path("backups")}`);
    expect((await keelson("backup now")).code).toBe(1);
    await untilCondition(member.url, "backup", "failed: No backup found. Backups are paused");
  }
  expect(readdirSync(path("backups"))).toEqual(files);
});

test.each(["restore-from", "restore-from-file", "prevent-empty-start"])(
  "the status reports --%s with a former destination",
  async (flag) => {
    writeFileSync(path("file"), "");
    mkdirSync(path("old"));
    const flags = [`--${flag}=${path(flag.endsWith("file") ? "file" : "old")}`];
    member = await (flag === "restore-from" ? RestHarness.start() : RestHarness.startManaged(flags));
    isRunning = true;
    writeFileSync(path("file"), path("old"));
    await schedule("old", shortLease);
    if (flag === "restore-from") await start("restored", ...flags);
    await backUp();
    expect((await keelson("status")).out).not.toContain(`--${flag}`);
    await schedule("new");
    await untilCondition(member.url, "backup-flags", `--${flag} names no current`);
    expect((await keelson("status")).out).toContain(`--${flag} names no current`);
  },
);

test("another cluster's series is restored only by name", async () => {
  await start("staging");
  await schedule("backups");
  await backUp();
  const series = (await newest()).name.split("-")[1];
  await start("production");
  await schedule("backups");
  const restore = `restore --to-revision 2 --from ${path("backups")} --dry-run`;
  expect((await keelson(restore)).error).toContain(`pass --series ${series}`);
  expect((await member.ask("POST", "/backups/previews?revision=2")).status).toBe(404);
  expect((await keelson(`${restore} --series ${series}`)).out).toContain(`revision 2 of series ${series}`);
});

test.each(["recovery", "offline", "file", "encrypted", "directory", "flag"])(
  "an earlier point does not bring back its recipients: %s",
  async (how) => {
    const [later, given] = [generateIdentity().recipient, generateIdentity().recipient];
    await start("old");
    const first = generateIdentity();
    writeFileSync(path("key"), first.text, { mode: 0o600 });
    await schedule("backups", {
      keep: "9",
      ...shortLease,
      ...(how === "encrypted" && { recipients: [first.recipient] }),
    });
    const { name } = await newest();
    await schedule("backups", { keep: "9", recipients: [later] });
    await until("a backup has the later recipient", async () =>
      JSON.stringify(await newest()).includes(later),
    );
    if (how === "encrypted") await restoreOffline(path(`backups/${name}.db`), `--identity=${path("key")}`);
    if (how === "offline" || how === "file") await restoreOffline(path(`backups/${name}.db`));
    if (how === "directory") await restoreOffline(path("backups"), `--backup=${name}`);
    const elsewhere = ["--backup-schedule=daily", `--backup-to=${path("other")}`];
    const flags = {
      recovery: elsewhere,
      file: elsewhere,
      encrypted: elsewhere,
      directory: elsewhere,
      offline: [],
      flag: [`--backup-recipient=${given}`],
    }[how];
    await start("new", `--restore-from=${path("backups")}`, `--restore-backup=${name}`, ...flags);
    if (how === "offline") await schedule("backups", { keep: "9" });
    await untilBackedUp(member.url);
    expect(await newest()).toMatchObject({ recipients: [how === "flag" ? given : later] });
  },
);

test.each(["--restore-from", "a snapshot", "etcd's snapshot", "etcdutl"])(
  "a restore with %s does not count as a compaction, but a later compaction does",
  async (how) => {
    const bump = ["--bump-revision=1000", "--mark-compacted"];
    const { snapshot } = etcdFixture("3.6.16/plain");
    await start("old");
    await put(member.url, "key", "value");
    await schedule("backups");
    if (how === "a snapshot") await restoreOffline(path("backups"), ...bump);
    if (how === "etcd's snapshot") await restoreOffline(snapshot, ...bump);
    if (how === "etcdutl")
      runToEnd([
        (await ensureEtcd()).etcdutl,
        "snapshot",
        "restore",
        snapshot,
        `--data-dir=${path("new")}`,
        ...bump,
      ]);
    await start("new", off, ...(how === "--restore-from" ? [`--restore-from=${path("backups")}`] : []));
    const warning = "not been compacted since the last restore";
    await untilCondition(member.url, "compaction", warning);
    await stop();
    const words = [path("new")];
    const doctor = await runCaptured("keelson doctor", await loadCommand("doctor", words), words);
    expect(doctor.out).toContain(warning);
    await start("new", off);
    await put(member.url, "key", "later");
    expect((await keelson(`ctl compaction ${member.server.member.state.revision}`)).code).toBe(0);
    await untilCondition(member.url, "compaction", "verified: ");
  },
);

test.each([0, 1])(
  "a manifest does not replace the %d recipients of a cluster restored from elsewhere",
  async (count) => {
    const [own, later] = [[generateIdentity().recipient].slice(0, count), generateIdentity().recipient];
    await start("old");
    await schedule("backups", { recipients: own });
    expect((await keelson(`ctl snapshot save ${path("saved.db")}`)).code).toBe(0);
    await schedule("backups", { recipients: [later] });
    await until("a backup has the later recipient", async () =>
      JSON.stringify(await newest()).includes(later),
    );
    await restoreOffline(path("saved.db"));
    await start("new");
    expect((await keelson(`backup schedule set --to ${path("backups")}`)).code).toBe(0);
    await until("the backup is refused", async () =>
      JSON.stringify(await backupStatus(member.url)).includes("set the recipients again"),
    );
    expect(stored()?.recipients).toEqual(own);
    await schedule("backups", { recipients: own });
    expect({ recipients: [], ...(await newest()) }).toMatchObject({ recipients: own });
  },
);

test("verification fails if the newest backup is gone", async () => {
  // A check would replace the lost backup, sometimes before the verification.
  using _check = spyOn(Runner.prototype, "check").mockResolvedValue(undefined);
  await start("data");
  // The log would lead from the earlier backup to the same state.
  await schedule("backups", { logInterval: "off" });
  await backUp();
  const { name } = await newest();
  for (const ending of ["db", "json"]) rmSync(path(`backups/${name}.${ending}`));
  const { code, out, error } = await keelson("backup verify");
  expect([code, out + error]).toEqual([1, expect.stringContaining(`${name}, is missing`)]);
});

test("a clone of the whole disk on another machine writes no backups", async () => {
  const { siteOf } = origin;
  let machine = "original";
  using _site = spyOn(origin, "siteOf").mockImplementation(async (at) => ({
    ...(await siteOf(at)),
    machine,
  }));
  await start("data");
  await schedule("backups");
  await start("data");
  await backUp();
  machine = "another";
  await start("data");
  expect(await keelson("backup now")).toMatchObject({
    code: 1,
    error: expect.stringContaining("are paused"),
  });
});

test("a recovery refuses a former destination, until it is scheduled again", async () => {
  const destination = path("old");
  const store = openStore(destination, {
    endpoint: undefined,
    region: undefined,
    credentialsFile: undefined,
  });
  const recover = (revision?: number) =>
    planRecovery(new Catalog(store), { destination, revision }).then(() => "planned", String);
  await start("data");
  await schedule("old");
  await schedule("new");
  await until("the recovery is refused", async () => (await recover()).includes("another destination"));
  expect(await recover(1)).toBe("planned");
  await schedule("old");
  expect(await recover()).toBe("planned");
});

test("unencrypted backups at a former destination count until they are deleted, and a copy leaves no mark", async () => {
  const isReported = async () => (await keelson("doctor")).out.includes("Not encrypted: 1 older backup");
  await start("data");
  await schedule("old");
  await stop();
  const files = readdirSync(path("old"));
  cpSync(path("data"), path("copy"), { recursive: true });
  await start(
    "copy",
    "--backup-schedule=daily",
    `--backup-to=${path("new")}`,
    `--backup-recipient=${generateIdentity().recipient}`,
  );
  await until("the backup is counted", isReported);
  expect(readdirSync(path("old"))).toEqual(files);
  rmSync(path("old"), { recursive: true });
  await backUp();
  await until("it is no longer counted", async () => !(await isReported()));
});

/** What backups do without any safety option, in copies of a cluster and after the loss of its disks. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { cpSync, readdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import {
  backupStatus,
  put,
  seriesIn,
  setSchedule,
  untilArchived,
  untilBackedUp,
  untilPaused,
} from "../tools/backups";
import { type Cluster, type ClusterMember, startCluster } from "../tools/cluster";
import { untilCondition } from "../tools/conditions";
import { runToEnd } from "../tools/install";
import { startManagedCluster, waitsWith } from "../tools/managed-cluster";
import { commandOn } from "../tools/member-guard";
import { s3Error, startS3Mock } from "../tools/s3-mock";
import { keelsonCommand, scratchDir, type Server, startKeelson } from "../tools/server";
import { until } from "../tools/until";

let folder: string;
const started: (Server | Cluster)[] = [];
beforeEach(() => void (folder = scratchDir("backup-defaults")));
afterEach(() => Promise.all(started.splice(0).map((one) => one.kill())));

const path = (name: string) => join(folder, name);
const scheduleFlags = () => ["--backup-schedule=hourly", `--backup-to=${path("backups")}`];
/** A short log interval also shortens the wait after a recovery. */
const quickFlags = () => [...scheduleFlags(), "--backup-log-interval=1s"];
const run = ({ url }: Server, words: string) => commandOn({ clientUrl: url }, words);
const valueAt = async (server: Server, key: string) =>
  (await run(server, `ctl get ${key} --print-value-only`)).output.trim();

async function start(directory: string, ...flags: string[]): Promise<Server> {
  const server = await startKeelson({ dataDir: path(directory), flags });
  started.push(server);
  return server;
}

async function startProduction(flags = quickFlags()): Promise<Server> {
  const production = await start("production", ...flags);
  await put(production.url, "owner", "production");
  await untilBackedUp(production.url);
  return production;
}

function setupFile(): string[] {
  writeFileSync(
    path("setup.yaml"),
    JSON.stringify({ backup: { schedule: "hourly", to: [path("backups")] } }),
  );
  return [`--apply-file=${path("setup.yaml")}`];
}

async function expectPaused(copy: Server): Promise<void> {
  await put(copy.url, "owner", "test");
  const paused = { code: 1, output: expect.stringContaining("are paused") };
  expect(await run(copy, "backup now")).toEqual(paused);
  expect(await run(copy, "backup status")).toEqual(paused);
  await untilCondition(copy.url, "backup", "failed: No backup found. Backups are paused");
  expect(seriesIn(path("backups"))).toHaveLength(1);
}

test.each([
  ["a snapshot", "flags"],
  ["a snapshot", "setup file"],
  ["a snapshot", "stored schedule"],
  ["a snapshot from before the schedule", "flags"],
  ["a copied directory", "flags"],
])(
  "a cluster from %s writes no backups to the destination in its %s, until the schedule is set",
  async (source, by) => {
    const flags = { flags: scheduleFlags(), "setup file": setupFile() }[by] ?? [];
    if (source.endsWith("schedule")) {
      const early = await start("production");
      await put(early.url, "owner", "production");
      await run(early, `snapshot save ${path("saved.db")}`);
      await early.stop();
    }
    const production = await startProduction(flags.length > 0 ? flags : scheduleFlags());
    if (source === "a snapshot") await run(production, `snapshot save ${path("saved.db")}`);
    await production.stop();
    if (source === "a copied directory") cpSync(path("production"), path("copy"), { recursive: true });
    else
      runToEnd([...keelsonCommand(), "snapshot", "restore", path("saved.db"), `--data-dir=${path("copy")}`]);

    await expectPaused(await start("copy", ...flags));
    await started.pop()!.kill();
    const copy = await start("copy", ...flags);
    expect(await run(copy, "backup schedule set --keep 5")).toEqual({
      code: 1,
      output: expect.stringContaining("--to is required"),
    });
    const form = await (await fetch(`${copy.url}/ui/backups/schedule`)).text();
    expect(/<textarea[^>]* name="to"[^>]*>(.*?)<\/textarea>/s.exec(form)![1]!.trim()).toBe("");
    await expectPaused(copy);
    expect(
      await valueAt(
        await start("recovered", `--restore-from=${path("backups")}`, "--backup-schedule=off"),
        "owner",
      ),
    ).toBe("production");

    expect((await run(copy, `backup schedule set --to ${path("backups")}`)).code).toBe(0);
    await untilBackedUp(copy.url);
    expect(seriesIn(path("backups"))).toHaveLength(2);
  },
);

test("a copy backs up to a destination of its own, and leaves the original's usable", async () => {
  const production = await startProduction();
  await production.stop();
  cpSync(path("production"), path("copy"), { recursive: true });
  const files = readdirSync(path("backups"));
  const copy = await start("copy", "--backup-schedule=hourly", `--backup-to=${path("own")}`);
  expect((await run(copy, "backup now")).code).toBe(0);
  expect([seriesIn(path("own")).length, readdirSync(path("backups"))]).toEqual([1, files]);
});

test("a rehearsed recovery writes no backups, and the real one resumes them", async () => {
  const production = await startProduction();
  await untilArchived(production.url);
  const restoring = [...quickFlags(), `--restore-from=${path("backups")}`];
  await expectPaused(await start("rehearsal", ...restoring));
  await production.kill();

  const recovered = await start("recovered", ...restoring);
  expect(await valueAt(recovered, "owner")).toBe("production");
  expect(recovered.log()).not.toContain("wrote no backup");
  await untilBackedUp(recovered.url);
  expect((await run(recovered, "backup status")).code).toBe(0);
});

test("a copy that is told to share a running original's destination never wins a recovery unasked", async () => {
  const production = await startProduction();
  await untilArchived(production.url);
  await run(production, `snapshot save ${path("saved.db")}`);
  runToEnd([...keelsonCommand(), "snapshot", "restore", path("saved.db"), `--data-dir=${path("copy")}`]);
  const copy = await start("copy");
  await put(copy.url, "owner", "test");
  await run(copy, `backup schedule set --to ${path("backups")}`);
  await untilBackedUp(copy.url);
  await until("production names the other series", async () =>
    (await run(production, "backup status")).output.includes("a recovery will ask for --restore-series"),
  );
  await untilArchived(production.url);
  await production.kill();
  const restoring = `--restore-from=${path("backups")}`;
  const refusal = await start("recovered", restoring).then(String, String);
  const [, series, revision] = /for (\w+), also pass --restore-to-revision (\d+)/.exec(refusal as string)!;
  const named = [`--restore-series=${series}`, `--restore-to-revision=${revision}`];
  expect(await valueAt(await start("recovered", restoring, ...named), "owner")).toBe("production");
});

test("a resumed cluster can move its own backups to a new destination", async () => {
  const production = await startProduction();
  await run(production, `snapshot save ${path("saved.db")}`);
  await production.stop();
  runToEnd([...keelsonCommand(), "snapshot", "restore", path("saved.db"), `--data-dir=${path("new")}`]);
  const restored = await start("new");
  await run(restored, `backup schedule set --to ${path("backups")}`);
  await untilBackedUp(restored.url);
  await restored.stop();
  cpSync(path("backups"), path("moved"), { recursive: true });
  const moved = await start("new", "--backup-schedule=hourly", `--backup-to=${path("moved")}`);
  await until("the backups have moved", async () =>
    (await run(moved, "backup now")).output.includes(path("moved")),
  );
  expect((await run(moved, "backup status")).code).toBe(0);
});

test("a recovery refuses a destination whose recovered cluster has continued at the one in its flags", async () => {
  await (await startProduction()).kill();
  const flags = [
    "--backup-schedule=hourly",
    `--backup-to=${path("new")}`,
    `--restore-from=${path("backups")}`,
  ];
  const recovered = await start("recovered", ...flags);
  await until("there is a backup", async () =>
    (await run(recovered, "backup now")).output.includes(path("new")),
  );
  await recovered.kill();
  await expect(start("again", ...flags)).rejects.toThrow(
    `is out of date, because ${path("new")} has backups`,
  );
});

function copyDirectory({ dataDir }: ClusterMember): void {
  renameSync(dataDir, `${dataDir}-old`);
  cpSync(`${dataDir}-old`, dataDir, { recursive: true });
  renameSync(`${dataDir}-old`, join(scratchDir("old"), "data"));
}

test.each(["hourly", "off"])(
  "members move quickly, the leader last, while the schedule is %s",
  async (schedule) => {
    const cluster = await startCluster({ size: 3 });
    started.push(cluster);
    const first = cluster.members[0]!;
    const apply = async (when: string) => {
      const backup = { schedule: when, ...(when !== "off" && { to: [path("backups")] }) };
      writeFileSync(path("setup.yaml"), JSON.stringify({ backup }));
      expect(await commandOn(first, `apply -f ${path("setup.yaml")}`)).toMatchObject({ code: 0 });
    };
    await apply("hourly");
    await untilBackedUp(first.clientUrl);
    await apply(schedule);
    const leader = await cluster.leader();
    for (const member of [...cluster.members.filter((one) => one !== leader), leader]) {
      await member.stop();
      copyDirectory(member);
      await member.start();
    }
    await apply("hourly");
    expect(await commandOn(first, "backup now")).toMatchObject({ code: 0 });
    expect(seriesIn(path("backups"))).toHaveLength(1);
  },
);

test("members that move one at a time keep their series, but copies of all of them do not", async () => {
  const cluster = await startCluster({ size: 3, flags: quickFlags() });
  started.push(cluster);
  const { clientUrl } = cluster.members[0]!;
  await untilBackedUp(clientUrl);
  for (const member of cluster.members) {
    await member.stop();
    copyDirectory(member);
    await member.start();
    // A new leader records where the voters run.
    await until(`${member.name} is the leader`, async () => {
      await commandOn(await cluster.leader(), `ctl move-leader ${member.name}`);
      return (await cluster.leader()) === member;
    });
    expect(await commandOn(member, "backup now")).toMatchObject({ code: 0 });
  }
  await cluster.stop();
  cluster.members.forEach(copyDirectory);
  await Promise.all(cluster.members.map((member) => member.start()));
  await untilPaused(clientUrl);
  expect(seriesIn(path("backups"))).toHaveLength(1);
});

test.each([
  ["--backup-to", scheduleFlags],
  ["the setup file", setupFile],
])("a single member does not start empty beside the backups in %s", async (_, flagsOf) => {
  const flags = flagsOf();
  await (await startProduction(flags)).kill();
  const refusal = "contains backups, so an empty cluster is not created";
  await expect(start("empty", ...flags)).rejects.toThrow(refusal);
  const check = (directory: string) =>
    runToEnd([...keelsonCommand(), "--check", `--data-dir=${path(directory)}`, ...flags]);
  expect(() => check("empty")).toThrow(refusal);
  expect(check("production")).toContain("data-dir");
  expect(await valueAt(await start("empty", ...flags, "--prevent-empty-start="), "owner")).toBe("");
});

test("managed members wait beside their backups after a total loss, but repair a single loss", async () => {
  const cluster = await startManagedCluster({ size: 3, flags: scheduleFlags() });
  started.push(cluster);
  const { members } = cluster;
  await untilBackedUp(members[0]!.clientUrl);
  await cluster.wipe(members[2]!);
  await cluster.launch(members[2]!);
  await cluster.voters();
  await Promise.all(members.map((member) => cluster.wipe(member)));
  await Promise.all(members.map((member) => cluster.launch(member)));
  for (const member of members) await waitsWith(member, "an empty cluster is not created");
  await cluster.kill();
  const env = { KEELSON_PREVENT_EMPTY_START: "off" };
  await Promise.all(members.map((member) => cluster.launch(member, { env })));
  await cluster.voters();
});

test("static members wait beside their backups, but not one that starts after the first backup", async () => {
  const cluster = await startCluster({ size: 0, flags: scheduleFlags() });
  started.push(cluster);
  const members = [await cluster.newMember(), await cluster.newMember(), await cluster.newMember()];
  cluster.founders = members;
  await Promise.all(members.slice(0, 2).map((member) => member.start()));
  const foreign = path("backups/20300102T030405Z-1a2b3c4d-5e6f70.db");
  await Bun.write(foreign, "");
  await members[2]!.start();
  await untilBackedUp(members[2]!.clientUrl);
  rmSync(foreign);
  await cluster.kill();
  for (const { dataDir } of members) rmSync(dataDir, { recursive: true });
  for (const server of await Promise.all(members.map((member) => member.launch())))
    await until("the member waits", () => server.log().includes("an empty cluster is not created"));
});

test("a new member waits for a bucket that it cannot list, but not for one that does not exist", async () => {
  let answer = () => s3Error(403, "AccessDenied");
  using s3 = startS3Mock({ intercept: () => answer() });
  const logFile = path("log");
  const starting = startKeelson({
    flags: ["--backup-schedule=hourly", "--backup-to=s3://backups/new", `--s3-endpoint=${s3.endpoint}`],
    env: { AWS_ACCESS_KEY_ID: "id", AWS_SECRET_ACCESS_KEY: "secret" },
    logFile,
  });
  const logText = () =>
    Bun.file(logFile)
      .text()
      .catch(() => "");
  await until("the member waits", async () => (await logText()).includes("cannot check whether"));
  answer = () => s3Error(404, "NoSuchBucket");
  started.push(await starting);
});

test("schedule set and apply name the flag that prevents an empty start, unless a member has it", async () => {
  const set = `backup schedule set --when hourly --to ${path("backups")}`;
  const flag = `--prevent-empty-start=${path("backups")}`;
  const unguarded = await start("data");
  expect(await run(unguarded, set)).toEqual({ code: 0, output: expect.stringContaining(flag) });
  setupFile();
  expect((await run(unguarded, `apply -f ${path("setup.yaml")}`)).output).toContain(flag);
  expect((await run(unguarded, "doctor")).output).toContain("would start empty after a total loss");
  await unguarded.stop();
  expect(await run(await start("data", flag), set)).toEqual({
    code: 0,
    output: expect.not.stringContaining(flag),
  });
});

test.each<string>(["flags", "the setup file", "the command", "REST"])(
  "a new schedule from %s archives the log every minute",
  async (by) => {
    const server = await start(
      "data",
      ...({ flags: scheduleFlags(), "the setup file": setupFile() }[by] ?? []),
    );
    if (by === "the command") await run(server, `backup schedule set --when hourly --to ${path("backups")}`);
    if (by === "REST") await setSchedule(server.url, { when: "hourly", to: [path("backups")] });
    await untilBackedUp(server.url);
    expect((await backupStatus(server.url)).schedule?.logInterval).toBe("1m");
    expect((await run(server, "doctor")).output).not.toContain("The log is not archived");
  },
);

test("a schedule without a log archive stays as it is, and doctor names it", async () => {
  const server = await start("data", ...scheduleFlags());
  await untilBackedUp(server.url);
  await server.stop();
  const restarted = await start("data", ...scheduleFlags(), "--backup-log-interval=off");
  await until(
    "the flag is applied",
    async () => (await backupStatus(restarted.url)).schedule?.logInterval === "off",
  );
  await setSchedule(restarted.url, { when: "daily", to: [path("backups")] });
  expect((await backupStatus(restarted.url)).schedule).toMatchObject({ when: "@daily", logInterval: "off" });
  expect((await run(restarted, "doctor")).output).toContain("The log is not archived");
});

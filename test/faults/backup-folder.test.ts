/** Real members whose backup folder hangs, loses its files or is shared with a copy of the member. */
import { expect, test } from "bun:test";
import { cpSync, existsSync, mkdirSync, readdirSync, rmSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { startFolderHelper } from "../../src/destination/folder-helper";
import type { FolderHelper } from "../../src/destination/folder-port";
import { FolderStore } from "../../src/destination/folder-store";
import { mountPointOf } from "../../src/destination/mounts";
import { systemClock } from "../../src/base/system";
import { emptyStartCheck } from "../../src/server/restore-from/empty-start";
import {
  backupStatus,
  put,
  setSchedule,
  untilArchived,
  untilBackedUp,
  untilEachDestination,
  untilPaused,
} from "../tools/backups";
import { asRoot, runToEnd } from "../tools/install";
import { isFullLevel } from "../tools/level";
import { keelsonCommand, scratchDir, startKeelson } from "../tools/server";
import { until } from "../tools/until";
import { FreezableDisk, SmallDisk } from "./disks";

function flagsFor(folders: string, ...more: string[]): string[] {
  return ["--backup-schedule=@yearly", `--backup-to=${folders}`, "--backup-log-interval=1s", ...more];
}

function backUpNow(url: string): Promise<Response> {
  return fetch(`${url}/api/v1/backups`, { method: "POST" });
}

test("a frozen folder stops neither writes, nor a shutdown, nor the next start", async () => {
  await using disk = new FreezableDisk(join(scratchDir("frozen"), "disk"));
  // Eight operations hang: more than the runtime has threads for files on a small machine.
  const flags = flagsFor(["a", "b", "c", "d"].map((name) => join(disk.path, name)).join());
  let server = await startKeelson({ flags });
  try {
    await untilBackedUp(server.url);
    await untilArchived(server.url);
    await disk.freeze();
    await backUpNow(server.url);
    for (let at = 0; at < 15; at++) {
      await put(server.url, "key", String(at));
      await Bun.sleep(100);
    }
    expect((await server.stop(60_000)).code).toBe(0);
    server = await startKeelson({ flags, dataDir: server.dataDir, port: server.port });
    await put(server.url, "key", "after the restart");
    await disk.thaw();
    await untilArchived(server.url);
  } finally {
    await disk.thaw();
    await server.kill();
  }
});

test("an operation on a frozen folder times out, and the folder works again after the thaw", async () => {
  await using disk = new FreezableDisk(join(scratchDir("timeout"), "disk"));
  const timers = new Set<() => void>();
  const after = (_delayMs: number, callback: () => void) => {
    timers.add(callback);
    return () => void timers.delete(callback);
  };
  const helpers: FolderHelper[] = [];
  const store = new FolderStore(disk.path, {
    clock: { after },
    startHelper: (root, idle) => helpers[helpers.push(startFolderHelper(root, idle)) - 1]!,
  });
  await store.write("before", [Buffer.from("1")]);
  await disk.freeze();
  const written = store.write("during", [Buffer.from("2")]).catch(String);
  await Bun.sleep(100);
  for (const fire of timers) fire();
  expect(await written).toContain(`${disk.path}: timed out after 20s`);
  await disk.thaw();
  await helpers[0]!.exited;
  await store.write("after", [Buffer.from("3")]);
  expect((await store.list("")).filter((name) => !/lost|\.part$/.test(name)).sort()).toEqual([
    "after",
    "before",
  ]);
  await store.close();
});

async function doctorOnBackups(url: string): Promise<{ readonly state: string; readonly text: string }> {
  const doctor = Bun.spawn([
    ...keelsonCommand(),
    "doctor",
    "--endpoints",
    url,
    "--command-timeout=1m",
    "-w",
    "json",
  ]);
  const { findings } = (await doctor.stdout.json()) as {
    findings: { check: string; state: string; text: string }[];
  };
  return findings.find(({ check }) => check === "backup")!;
}

test("deleted backups are replaced, and an unmounted folder is not written to the disk below it", async () => {
  await using disk = new FreezableDisk(join(scratchDir("unmounted"), "disk"));
  const folders = [disk.path, join(disk.path, "inner")];
  const server = await startKeelson({ flags: flagsFor(folders.join()) });
  const { url } = server;
  try {
    await untilArchived(url);
    const deleted = (await backupStatus(url)).destinations.map(({ newest }) => newest!.name);
    for (const [at, name] of deleted.entries()) rmSync(join(folders[at]!, `${name}.db`));
    await doctorOnBackups(url);
    await untilEachDestination(
      url,
      "a new backup",
      ({ newest }) => newest !== undefined && !deleted.includes(newest.name),
    );
    expect(server.log()).toContain(`backup ${deleted[0]} is missing`);

    await untilArchived(url);
    disk.unmount();
    expect((await doctorOnBackups(url)).state).not.toBe("ok");
    await put(url, "key", "1");
    await backUpNow(url);
    await untilEachDestination(url, "the alarm", ({ overdue, newest }) => overdue && newest === undefined);
    await until("the backups have failed", () => server.log().split('"backup failed"').length > 2);
    expect((await backupStatus(url)).destinations.map(({ problem }) => problem)).toEqual([
      expect.stringContaining("is not mounted"),
      expect.stringContaining("does not exist"),
    ]);
    const metrics = await (await fetch(`${url}/metrics`)).text();
    expect(metrics).toContain(`keelson_snapshot_overdue{destination="${disk.path}"} 1`);
    expect(readdirSync(disk.path)).toEqual([]);

    disk.mount();
    await untilEachDestination(url, "the end of the alarm", ({ overdue }) => !overdue);
    await untilArchived(url);
  } finally {
    await server.kill();
  }
});

test("a copied member resumes its backups in a folder that is no longer a mount point", async () => {
  await using disk = new FreezableDisk(join(scratchDir("moved"), "disk"));
  const [flags, saved, dataDir] = [flagsFor(disk.path), scratchDir("saved"), scratchDir("copy")];
  let server = await startKeelson({ flags });
  try {
    await untilBackedUp(server.url);
    await server.stop();
    cpSync(server.dataDir, dataDir, { recursive: true });
    cpSync(disk.path, saved, { recursive: true, filter: (path) => !path.endsWith("lost+found") });
    disk.unmount();
    cpSync(saved, disk.path, { recursive: true });
    server = await startKeelson({ flags, dataDir, port: server.port });
    await untilPaused(server.url);
    expect((await setSchedule(server.url, { when: "@yearly", to: [disk.path] })).ok).toBe(true);
    await until("the backup has ended", () => /backup stored|backup failed/.test(server.log()));
    expect(server.log()).toContain("backup stored");
    expect(server.log()).not.toContain("is not mounted");
  } finally {
    await server.kill();
    // Disposing of the disk unmounts it.
    if (!existsSync(join(disk.path, "lost+found"))) disk.mount();
  }
});

test("a directory that is bound to itself is not a mount point, but a bind of another one is", async () => {
  const [own, other] = [scratchDir("own"), scratchDir("other")];
  const before = await mountPointOf(own);
  using mounts = new DisposableStack();
  for (const path of [own, other]) {
    runToEnd([...asRoot(), "mount", "--bind", own, path]);
    mounts.defer(() => void runToEnd([...asRoot(), "umount", path]));
  }
  expect([await mountPointOf(own), await mountPointOf(other)]).toEqual([before, other]);
});

test("a backup directory that does not exist yet allows an empty start only on a mounted volume", async () => {
  const dataDirectory = scratchDir("volume");
  const disk = SmallDisk.mount(join(dataDirectory, "backups"), 1);
  const s3 = { endpoint: undefined, region: undefined, credentialsFile: undefined };
  const isAllowed = async (name: string) => {
    const options = { preventEmptyStart: [join(disk.path, name)], s3, dataDirectory };
    return (await emptyStartCheck(options.preventEmptyStart, options, systemClock)()) === undefined;
  };
  try {
    expect(await isAllowed("new/cluster")).toBe(true);
    mkdirSync(join(disk.path, "used/other"), { recursive: true });
    symlinkSync("missing", join(disk.path, "link"));
    const names = ["used/cluster", "used/other/cluster", "link"];
    expect(await Promise.all(names.map(isAllowed))).toEqual([true, false, false]);
  } finally {
    disk.unmount();
  }
  expect(await isAllowed("new/cluster")).toBe(false);
});

test("--force-new-cluster starts a series, and a restart does not", async () => {
  const folder = scratchDir("shared");
  const flags = flagsFor(folder, "--backup-keep=1");
  const original = await startKeelson({ flags });
  const destination = async (url: string) => (await backupStatus(url)).destinations[0]!;
  await untilBackedUp(original.url);
  const first = await destination(original.url);
  await original.stop();

  /** Starts a member, and returns the status after its next backup. */
  const backUpFrom = async (dataDir: string, ...more: string[]) => {
    const server = await startKeelson({ dataDir, flags: [...flags, ...more] });
    try {
      await backUpNow(server.url);
      await until("a backup", () =>
        server.log().slice(server.log().lastIndexOf("starting keelson")).includes("backup stored"),
      );
      return await destination(server.url);
    } finally {
      await server.stop();
    }
  };
  expect((await backUpFrom(original.dataDir)).series).toBe(first.series!);
  const series = new Set([first.series]);
  for (const count of [2, 3]) {
    const forced = await backUpFrom(original.dataDir, "--force-new-cluster");
    expect([series.add(forced.series).size, forced.notice]).toEqual([
      count,
      expect.stringContaining("--force-new"),
    ]);
    // The flag takes effect again only after a start without it.
    for (const left of [["--force-new-cluster"], []])
      expect((await backUpFrom(original.dataDir, ...left)).series).toBe(forced.series!);
  }
});

if (isFullLevel) {
  test("a folder can be read after an import has blocked the thread until the helper has exited", async () => {
    const store = new FolderStore(scratchDir("blocked"));
    await store.write("log", [Buffer.from("entries")]);
    Bun.sleepSync(33_000);
    expect(Buffer.concat(await Array.fromAsync(store.read("log"))).toString()).toBe("entries");
    await store.close();
  });
}

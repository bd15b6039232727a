import { afterAll, beforeAll, beforeEach, expect, test } from "bun:test";
import {
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  realpathSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { lockDirectory } from "../../storage/lock";
import type { Progress } from "../../storage/snapshot-file";
import { restore, type Restored } from "./restore";
import { makeSnapshot } from "./test-support";

const root = mkdtempSync(join(tmpdir(), "keelson-restore-"));
let file: string;
let target: string;
let count = 0;

beforeAll(async () => {
  file = await makeSnapshot(root);
});
afterAll(() => rmSync(root, { recursive: true }));
beforeEach(() => {
  target = join(root, `member-${count++}`);
});

function run(dataDirectory: string, progress: Progress = () => {}, walDirectory?: string): Promise<Restored> {
  const initialCluster = [{ name: "a", peerUrls: ["http://127.0.0.1:2380"] }];
  return restore(
    {
      file,
      dataDirectory,
      walDirectory,
      name: "a",
      initialCluster,
      clusterToken: undefined,
      bumpRevision: 0,
      markCompacted: false,
    },
    progress,
  );
}

/** Files below a folder that users other than the owner may access. */
function openToOthers(folder: string): string[] {
  return readdirSync(folder, { recursive: true, encoding: "utf8" }).filter(
    (name) => (statSync(join(folder, name)).mode & 0o077) !== 0,
  );
}

test("restored files are accessible only to their owner", async () => {
  expect((await run(join(target, "new", "member"))).keys).toBe(1);
  expect(readdirSync(join(target, "new", "member")).sort()).toEqual(["LOCK", "log", "state-1"]);
  expect(openToOthers(target)).toEqual([]);
});

test("an empty directory is reused, since it may be a mount point or have a read-only parent", async () => {
  mkdirSync(join(target, "lost+found"), { recursive: true });
  const { ino } = statSync(target);
  await run(target);
  expect(statSync(target).ino).toBe(ino);
  expect(readdirSync(target).sort()).toEqual(["LOCK", "log", "lost+found", "state-1"]);
});

test("a link to the data directory stays a link", async () => {
  mkdirSync(join(target, "private"), { recursive: true });
  const link = join(target, "keelson");
  symlinkSync("private", link);
  await run(link);
  expect(lstatSync(link).isSymbolicLink()).toBe(true);
  expect(realpathSync(link)).toBe(realpathSync(join(target, "private")));
  expect(readdirSync(join(target, "private"))).toContain("log");
});

test("leftovers of an interrupted restore do not block the next one", async () => {
  mkdirSync(join(target, ".restoring", "state-1"), { recursive: true });
  writeFileSync(join(target, ".restoring", "state-1", "state.db"), "half");
  await run(target);
  expect(readdirSync(target).sort()).toEqual(["LOCK", "log", "state-1"]);
});

test("a failed restore leaves an empty directory empty, and creates no directory", async () => {
  // The snapshot is checked before it is copied. So the test cuts the file when copying begins.
  const cut = (dataDirectory: string): Promise<string> =>
    run(dataDirectory, (done, total) => {
      if (done > total / 2) throw new Error("cut");
    }).then(() => "restored", String);
  expect(await cut(join(target, "new"))).toContain("cut");
  expect(readdirSync(target)).toEqual([]);
  expect(await cut(target)).toContain("cut");
  expect(readdirSync(target)).toEqual([]);
});

test("the log directory can be separate, and an existing log is not overwritten", async () => {
  const [data, wal] = [join(target, "data"), join(target, "wal")];
  await run(data, undefined, wal);
  expect(readdirSync(data).sort()).toEqual(["LOCK", "state-1"]);
  const segments = readdirSync(wal);
  expect(segments).toHaveLength(1);
  expect(openToOthers(target)).toEqual([]);
  expect(await run(join(target, "other"), undefined, wal).catch(String)).toContain(
    `--wal-dir: ${wal} contains a member's Raft log`,
  );
  expect([readdirSync(wal), readdirSync(target).sort()]).toEqual([segments, ["data", "wal"]]);
});

test("a dangling symlink is reported", async () => {
  symlinkSync("nowhere", target);
  expect(await run(target).catch(String)).toContain("is a broken symbolic link");
});

test("a directory in use is refused", async () => {
  mkdirSync(target);
  const lock = lockDirectory(target);
  expect(await run(target).catch(String)).toContain("in use");
  lock.release();
});

import { afterEach, beforeEach, expect, test } from "bun:test";
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gunzipSync } from "node:zlib";
import type { LogRotation } from "../../config/server-options";
import { backupName, backupsAmong, sortBackups, pruneLogBackups } from "./log-backups";
import { LogFile } from "./log-file";

let folder: string;
let path: string;
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "keelson-rotation-"));
  path = join(folder, "etcd.log");
});
afterEach(() => rmSync(folder, { recursive: true }));

const plain: LogRotation = {
  maxSizeBytes: 100,
  maxAgeMs: 0,
  backupsMax: 0,
  localTime: false,
  compress: false,
};
const line = `${"x".repeat(39)}\n`;
const start = Date.parse("2026-01-02T03:04:05.678Z");

test("a file that would exceed its maximum size is rotated with lumberjack's naming", () => {
  let nowMs = start;
  const file = new LogFile(path, plain, () => nowMs);
  for (let lines = 0; lines < 5; lines++) {
    file.write(line);
    nowMs += 1000;
  }
  expect(readdirSync(folder).sort()).toEqual([
    "etcd-2026-01-02T03-04-07.678.log",
    "etcd-2026-01-02T03-04-09.678.log",
    "etcd.log",
  ]);
  expect(readFileSync(path, "utf8")).toBe(line);
  expect(readFileSync(join(folder, "etcd-2026-01-02T03-04-07.678.log"), "utf8")).toBe(line.repeat(2));
  expect(statSync(path).mode & 0o777).toBe(0o600);
});

test("a restart appends to the file, which only grows without rotation", () => {
  new LogFile(path, plain).write(line.repeat(2));
  new LogFile(path, plain, () => start).write(line);
  expect(readdirSync(folder)).toHaveLength(2);
  const other = join(folder, "other.log");
  const file = new LogFile(other);
  for (let lines = 0; lines < 5; lines++) file.write(line);
  expect(statSync(other).size).toBe(5 * line.length);
});

test("rotation preserves the file's read permissions", () => {
  writeFileSync(path, line.repeat(3), { mode: 0o640 });
  new LogFile(path, plain, () => start).write(line);
  expect(readFileSync(path, "utf8")).toBe(line);
  expect(statSync(path).mode & 0o777).toBe(0o640);
});

test("the directory is created for a rotated log, but not for a plain one", () => {
  const deep = join(folder, "a/b/etcd.log");
  expect(() => new LogFile(deep)).toThrow("ENOENT");
  new LogFile(deep, plain).write(line);
  expect(readFileSync(deep, "utf8")).toBe(line);
});

test("rotated file names use local time if configured", () => {
  const local = new Date(start);
  const two = (number: number) => String(number).padStart(2, "0");
  const time = `${two(local.getHours())}-${two(local.getMinutes())}`;
  expect(backupName("/var/log/etcd.log", start, true)).toContain(`T${time}-05.678.log`);
  expect(backupName("/var/log/etcd", start, false)).toBe("/var/log/etcd-2026-01-02T03-04-05.678");
});

test("the newest backups are kept, compressed or not, up to the maximum age", () => {
  const dayMs = 24 * 3_600_000;
  const names = [0, 1, 2, 3].map((days) => backupName("etcd.log", start - days * dayMs, false));
  const present = [names[0]!, names[1]!, `${names[1]!}.gz`, `${names[2]!}.gz`, names[3]!];
  const others = ["etcd.log", "etcd-old.log", "etcd-2026-01-02T03-04-05.678.txt", "other.log"];
  const backups = backupsAmong([...others, ...present], "/var/log/etcd.log");
  expect(backups.map(({ name }) => name).sort()).toEqual([...present].sort());
  const kept = (rotation: Partial<LogRotation>) =>
    sortBackups(backups, { ...plain, ...rotation }, start + 1000).remove.sort();
  expect(kept({})).toEqual([]);
  expect(kept({ backupsMax: 3 })).toEqual([names[3]!]);
  expect(kept({ backupsMax: 2 })).toEqual([names[3]!, `${names[2]!}.gz`].sort());
  expect(kept({ maxAgeMs: 2 * dayMs })).toEqual([names[3]!, `${names[2]!}.gz`].sort());
  expect(sortBackups(backups, { ...plain, compress: true }, start).compress.sort()).toEqual(
    [names[0]!, names[1]!, names[3]!].sort(),
  );
});

test("backups are compressed", async () => {
  const backup = backupName(path, start, false);
  writeFileSync(backup, line.repeat(1000));
  await pruneLogBackups(path, { ...plain, compress: true }, start);
  expect(readdirSync(folder)).toEqual(["etcd-2026-01-02T03-04-05.678.log.gz"]);
  expect(gunzipSync(readFileSync(`${backup}.gz`)).toString()).toBe(line.repeat(1000));
});

test("a deleted file is recreated at the next rotation", () => {
  const file = new LogFile(path, plain);
  file.write(line.repeat(2));
  rmSync(path);
  file.write(line);
  expect(readFileSync(path, "utf8")).toBe(line);
});

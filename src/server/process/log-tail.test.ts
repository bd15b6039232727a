import { afterAll, expect, test } from "bun:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { backupName } from "./log-backups";
import { readLogTail } from "./log-tail";

const folder = mkdtempSync(join(tmpdir(), "keelson-log-tail-"));
afterAll(() => rmSync(folder, { recursive: true }));

test.each([
  [100, "first second third current"],
  [21, "second third current"],
  [11, "ird current"],
  [4, "rent"],
])("the last %i bytes of a log include its rotated files", async (bytesMax, expected) => {
  const path = join(folder, "audit.log");
  writeFileSync(`${backupName(path, 1, false)}.gz`, gzipSync("first "));
  writeFileSync(backupName(path, 2, false), "second ");
  writeFileSync(backupName(path, 3, false), "third ");
  writeFileSync(path, "current");
  expect(Buffer.concat(await readLogTail(path, bytesMax)).toString()).toBe(expected);
});

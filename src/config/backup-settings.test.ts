import { expect, test } from "bun:test";
import { resolve } from "node:path";
import { parseCommandLine } from "./parse";

test("a relative folder becomes absolute, and missing credentials are a warning", () => {
  expect(
    parseCommandLine(["--backup-to=here,s3://bucket"], { KEELSON_BACKUP_SCHEDULE: "@daily" }),
  ).toMatchObject({
    options: { backupSchedule: { when: "@daily", to: [resolve("here"), "s3://bucket"], logInterval: "off" } },
    warnings: [expect.stringContaining("S3 needs credentials")],
  });
});

test.each([
  ["--backup-to=/b", "--backup-to: needs --backup-schedule"],
  ["--backup-schedule=1h", "--backup-to: name 1 to 4"],
  ["--backup-schedule=1h --backup-to=/b --backup-keep=all", '--backup-keep: "all" is not a rule'],
  ["--s3-endpoint=127.0.0.1", "--s3-endpoint: write the S3 endpoint as"],
  ["--quota-compaction-keep=0", "--quota-compaction-keep: 0 is too short"],
])("%s is refused", (flags, message) => {
  expect(parseCommandLine(flags.split(" "), {})).toMatchObject({
    kind: "refused",
    line: expect.stringContaining(message),
  });
});

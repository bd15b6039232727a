import { expect, test } from "bun:test";
import { resolve } from "node:path";
import { generateIdentity } from "../base/crypto/age/keys";
import { parseCommandLine } from "./parse";

test("a relative folder becomes absolute, and missing credentials are a warning", () => {
  expect(
    parseCommandLine(["--backup-to=here,s3://bucket"], { KEELSON_BACKUP_SCHEDULE: "@daily" }),
  ).toMatchObject({
    options: {
      backupSchedule: { when: "@daily", to: [resolve("here"), "s3://bucket"], logInterval: undefined },
    },
    warnings: [expect.stringContaining("S3 credentials are required")],
  });
});

test.each([
  ["--backup-to=/b", "--backup-to: requires --backup-schedule"],
  ["--backup-schedule=1h", "--backup-to: specify 1 to 4"],
  [
    "--backup-schedule=1h --backup-to=/b --backup-keep=all",
    '--backup-keep: "all" is not a valid retention rule',
  ],
  ["--s3-endpoint=127.0.0.1", "--s3-endpoint: the S3 endpoint must have the form"],
  [
    "--restore-from=s3://key:secret@bucket",
    "--restore-from: s3://bucket/prefix must not contain credentials",
  ],
  ["--restore-series=0123abcd", "--restore-series: requires --restore-from"],
  ["--restore-from=/b --restore-series=new", '--restore-series: "new" is not a valid series ID'],
  ["--restore-from=/b --restore-backup=../x", '--restore-backup: "../x" is not a valid backup name'],
  ["--restore-from=/b --restore-to-revision=0", '--restore-to-revision: "0" is not a valid revision'],
  ["--peers=127.0.0.1 --restore-from=/b --restore-from-file=f", "--restore-from-file: cannot be combined"],
  ["--quota-compaction-keep=0", "--quota-compaction-keep: 0 is too short"],
])("%s is refused", (flags, message) => {
  expect(parseCommandLine(flags.split(" "), {})).toMatchObject({
    kind: "refused",
    line: expect.stringContaining(message),
  });
});

test("--restore-from is normalized, and warns if later backups go elsewhere", () => {
  const name = "20300102T030405Z-0123abcd-456789";
  const flags = `--restore-from=here/ --restore-backup=${name}.db --backup-schedule=1h --backup-to=/there`;
  expect(parseCommandLine(flags.split(" "), {})).toMatchObject({
    options: { restoreFrom: { destination: resolve("here"), backup: name } },
    warnings: [expect.stringContaining("--restore-from is not listed in --backup-to")],
  });
});

test("repeated recipients accumulate, and a private key is rejected without being printed", () => {
  const keys = [generateIdentity(), generateIdentity()];
  const recipients = keys.map(({ recipient }) => recipient).sort();
  expect(
    parseCommandLine(
      recipients.map((one) => `--backup-recipient=${one}`),
      {},
    ),
  ).toMatchObject({
    options: { backupRecipients: recipients },
    warnings: [],
  });
  expect(parseCommandLine(["--backup-recipient=none"], {})).toMatchObject({
    options: { backupRecipients: [] },
  });
  const secret = keys[0]!.text.split("\n")[2]!;
  for (const flag of ["backup-recipient", "backup-recipients-file", "restore-identity-file"]) {
    const parsed = parseCommandLine([`--${flag}=${secret}`], {});
    expect(parsed).toMatchObject({ kind: "refused", line: expect.stringContaining("private key") });
    expect(JSON.stringify(parsed)).not.toContain(secret);
  }
});

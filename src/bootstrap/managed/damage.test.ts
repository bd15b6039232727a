import { afterAll, expect, test } from "bun:test";
import { Database } from "bun:sqlite";
import { mkdirSync, mkdtempSync, rmSync, truncateSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { InvariantError } from "../../base/assert";
import { UnknownLevelError } from "../../base/feature-level";
import { EncryptionKeyError } from "../../base/crypto/data-keys";
import { openGeneration } from "../../member/snapshots/generations";
import { DamagedStateError } from "../../state/database/damage";
import { systemDisk } from "../../storage/disk";
import { DatabaseDamagedError, DatabaseFullError, DatabaseJobError } from "../../storage/jobs/job-thread";
import { openStateDatabase } from "../../storage/sqlite";
import { LogDamagedError, LogFailedError, LogFullError, LogVersionError } from "../../storage/wal/errors";
import { isDamagedData, noteDamage, takeDamageNote } from "./damage";

const root = mkdtempSync(join(tmpdir(), "keelson-damage-"));
afterAll(() => rmSync(root, { recursive: true }));

/** The error of a member that opens its database after `change`, when its log starts after entry 5. */
function errorAfter(change: (path: string) => void): unknown {
  const directory = mkdtempSync(join(root, "data-"));
  const path = join(directory, "state-1", "state.db");
  mkdirSync(join(directory, "state-1"));
  openStateDatabase(path).close();
  change(path);
  try {
    const findings = { start: { index: 5, term: 2 }, snapshot: undefined };
    return openGeneration(directory, findings, { disk: systemDisk(), openDatabase: openStateDatabase });
  } catch (error) {
    return error;
  }
}

const pragma = (text: string) => (path: string) => {
  using database = new Database(path);
  database.run(`PRAGMA ${text}`);
};
const replacedByFolder = (path: string) => {
  rmSync(path);
  mkdirSync(path);
};

test.each<[string, boolean, (path: string) => void]>([
  ["is missing", true, (path) => rmSync(path)],
  ["is older than the log", true, () => {}],
  ["is truncated", true, (path) => truncateSync(path, 5_000)],
  ["is overwritten", true, (path) => writeFileSync(path, "garbage".repeat(1_000))],
  ["has a newer format", false, pragma("user_version = 1000")],
  ["belongs to another program", false, pragma("application_id = 7")],
  ["cannot be opened", false, replacedByFolder],
])("a database that %s counts as damaged: %p", (_, expected, change) => {
  const error = errorAfter(change);
  expect([error instanceof Error, isDamagedData(error)]).toEqual([true, expected]);
});

test("only errors about the contents count as corruption", () => {
  const withCode = (code: string) => Object.assign(new Error("damaged"), { code });
  const damage = [
    new LogDamagedError("log", 0, ""),
    new DamagedStateError(""),
    new DatabaseDamagedError(""),
    withCode("SQLITE_CORRUPT"),
  ];
  const others = [
    ...["EACCES", "EPERM", "EROFS", "ENOSPC", "EIO", "ENOENT", "EMFILE"].map(withCode),
    ...["SQLITE_FULL", "SQLITE_IOERR_READ", "SQLITE_CANTOPEN", "SQLITE_READONLY"].map(withCode),
    ...[
      LogVersionError,
      LogFullError,
      LogFailedError,
      DatabaseFullError,
      DatabaseJobError,
      EncryptionKeyError,
      InvariantError,
    ].map((type: new (message: string) => Error) => new type("damaged")),
    new UnknownLevelError("the cluster", 9, 5),
    new Error("the encryption key is missing", { cause: damage[1] }),
    undefined,
  ];
  expect([...damage, ...others].filter(isDamagedData)).toEqual(damage);
});

test("a corruption marker is used once, and only by the member that wrote it", () => {
  const disk = systemDisk();
  noteDamage(root, 7n, "page 3 is broken", disk);
  expect([takeDamageNote(root, 7n, disk), takeDamageNote(root, 7n, disk)]).toEqual([
    "page 3 is broken",
    undefined,
  ]);
  noteDamage(root, 7n, "page 3 is broken", disk);
  expect([takeDamageNote(root, 8n, disk), takeDamageNote(root, 7n, disk)]).toEqual([undefined, undefined]);
});

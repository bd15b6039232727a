/** Opens the state of a snapshot file or a data directory, without changing or locking anything there. */
import { Database } from "bun:sqlite";
import {
  closeSync,
  constants,
  copyFileSync,
  existsSync,
  chmodSync,
  mkdtempSync,
  openSync,
  readdirSync,
  readSync,
  rmSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type DataKeys, noKeys } from "../../base/crypto/data-keys";
import { databasePathOf } from "../../member/snapshots/generations";
import { withKeys } from "../../state/database/sealer";
import { connectInMemory } from "../../storage/connection";
import { adoptStateDatabase, openStateDatabase } from "../../storage/sqlite";

const copyAttemptsMax = 5;
const walHeaderBytes = 32;

/** The databases of a data directory, oldest first. There are two while a snapshot replaces the state. */
export function databasesIn(directory: string): string[] {
  const paths = readdirSync(directory)
    .flatMap((name) => /^state-(\d+)$/.exec(name)?.[1] ?? [])
    .map(Number)
    .sort((a, b) => a - b)
    .map((generation) => databasePathOf(directory, generation))
    .filter((path) => existsSync(path));
  if (paths.length > 0) return paths;
  throw new Error(
    existsSync(join(directory, "member", "snap"))
      ? `${directory} is an etcd data directory; convert it with keelson migrate --from-data-dir, or use a snapshot`
      : `${directory} is not a Keelson data directory: state-N/state.db not found`,
  );
}

/** Reads the header of SQLite's WAL. The header changes when the WAL is reset. Undefined if there is no WAL file. */
export function walHeaderOf(path: string): string | undefined {
  if (!existsSync(`${path}-wal`)) return undefined;
  const file = openSync(`${path}-wal`, "r");
  try {
    const header = Buffer.alloc(walHeaderBytes);
    return header.toString("hex", 0, readSync(file, header, 0, walHeaderBytes, 0));
  } finally {
    closeSync(file);
  }
}

/**
 * Copies a database while a member may be writing to it. Takes no read lock, because a lock would block the member's
 * SQLite checkpoints.
 * The database file is copied first, and SQLite's WAL second. Any page that changed during the first copy is in the
 * WAL, unless SQLite has reset the WAL meanwhile. After such a reset, both files are copied again.
 */
export function copyDatabase(path: string, to: string): void {
  for (let attempt = 0; attempt < copyAttemptsMax; attempt++) {
    const header = walHeaderOf(path);
    rmSync(`${to}-wal`, { force: true });
    for (const suffix of header === undefined ? [""] : ["", "-wal"]) {
      copyFileSync(path + suffix, to + suffix, constants.COPYFILE_FICLONE);
      chmodSync(to + suffix, 0o600);
    }
    if (walHeaderOf(path) === header) return;
  }
  throw new Error(
    `${path} is changing too fast to be copied; use a snapshot from keelson snapshot save instead`,
  );
}

/**
 * Calls `fill` to write a temporary database, and opens it. The file is unlinked as soon as it is open, so that no copy
 * of the store stays behind. SIGINT, SIGTERM and SIGHUP are deferred until the file is unlinked.
 */
export async function openTemporary(
  fill: (path: string) => void | Promise<void>,
  keys: DataKeys = noKeys,
): Promise<Database> {
  const signals = ["SIGINT", "SIGTERM", "SIGHUP"] as const;
  let received: NodeJS.Signals | undefined;
  const defer = (signal: NodeJS.Signals): void => void (received = signal);
  const folder = mkdtempSync(join(tmpdir(), "keelson-copy-"));
  for (const signal of signals) process.on(signal, defer);
  try {
    const path = join(folder, "state.db");
    await fill(path);
    // Apple's SQLite fails all reads of a file that has been unlinked.
    if (process.platform === "darwin") {
      using file = openStateDatabase(path);
      return withKeys(adoptStateDatabase(connectInMemory(file.serialize()), path), keys);
    }
    const database = openStateDatabase(path, keys);
    for (const pragma of [
      "synchronous = OFF",
      // A read opens the WAL, which cannot be created once the folder is removed.
      "schema_version",
      // Temporary tables hold decrypted keys and values.
      `temp_store = ${keys.all().length > 0 ? "MEMORY" : "FILE"}`,
      "locking_mode = EXCLUSIVE",
    ])
      database.run(`PRAGMA ${pragma}`);
    return database;
  } catch (error) {
    if (!/ENOSPC|SQLITE_FULL/.test(String((error as { code?: unknown }).code))) throw error;
    throw new Error(
      `not enough free space in ${tmpdir()} to copy the database; set TMPDIR to another directory`,
      {
        cause: error,
      },
    );
  } finally {
    rmSync(folder, { recursive: true, force: true });
    await Bun.sleep(1);
    for (const signal of signals) process.off(signal, defer);
    if (received !== undefined) process.kill(process.pid, received);
  }
}

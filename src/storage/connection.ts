/** Opens SQLite files in a way that also suits Apple's build of SQLite, which Bun uses on macOS. */
import { constants, Database } from "bun:sqlite";
import { closeSync, openSync } from "node:fs";
import { pathToFileURL } from "node:url";
import { attempt } from "../base/attempt";

/** Two bytes of the file header, which are 2 in WAL mode, and otherwise 1. */
const journalModeOffset = 18;

const openFlags = {
  create: constants.SQLITE_OPEN_READWRITE | constants.SQLITE_OPEN_CREATE,
  write: constants.SQLITE_OPEN_READWRITE,
  /** In WAL mode, Apple's build requires that the `-wal` file exists. */
  read: constants.SQLITE_OPEN_READONLY,
  /** Reads the database file alone: it takes no locks, and neither reads nor creates a `-wal` file. */
  immutable: constants.SQLITE_OPEN_READONLY | constants.SQLITE_OPEN_URI,
};

export function connect(path: string, mode: keyof typeof openFlags): Database {
  if (mode === "create") createPrivately(path);
  const name = mode === "immutable" ? `${pathToFileURL(path).href}?immutable=1` : path;
  const database = new Database(name, openFlags[mode]);
  // Apple's build keeps the `-wal` file by default, but Keelson takes that file as the sign of an unclean shutdown.
  database.fileControl(constants.SQLITE_FCNTL_PERSIST_WAL, 0);
  return database;
}

/**
 * SQLite would create a file that everyone can read, and gives the `-wal` file the same mode. An existing file is never
 * opened here, because closing it would release SQLite's locks. SQLite reports any other failure itself.
 */
function createPrivately(path: string): void {
  if (path !== ":memory:" && path !== "") attempt(() => closeSync(openSync(path, "wx", 0o600)));
}

/** Opens the contents of a database file in memory, where WAL mode is not possible. Modifies `bytes`. */
export function connectInMemory(bytes: Uint8Array): Database {
  return Database.deserialize(bytes.fill(1, journalModeOffset, journalModeOffset + 2));
}

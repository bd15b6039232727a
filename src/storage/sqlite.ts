/** The one place that opens the state database and decides its pragmas, format and schema. */
import type { Database } from "bun:sqlite";
import { type DataKeys, noKeys } from "../base/crypto/data-keys";
import { guardedFormat } from "../base/feature-level";
import { withKeys } from "../state/database/sealer";
import first from "../state/database/migrations/0000_first.sql" with { type: "text" };
import idempotencyAndTime from "../state/database/migrations/0001_idempotency-and-time.sql" with { type: "text" };
import { connect } from "./connection";
import { keepData } from "../base/text/keep-data";
import { ExplainedError } from "../base/explained-error";

/** The application id that marks an SQLite file as Keelson's ("Keel"). */
const applicationId = 0x4b65656c;

/** The database cannot be used; the message says why and what to do. */
export class StateDatabaseError extends ExplainedError {
  override readonly name: string = "StateDatabaseError";
}

class StateVersionError extends StateDatabaseError {
  override readonly name = "StateVersionError";
}

/**
 * The SQL scripts that migrate the database from each format to the next. drizzle-kit generates them from the schema
 * (see `storage/README.md`). They are embedded in the executable. Never change the script of a released format.
 * Format 3 has no script (`guardedFormat`), so the next migration must be listed after an empty one.
 */
const migrations: readonly string[] = [first, idempotencyAndTime];

/** The format of a new database. Older databases are migrated to it. */
export const stateFormat = migrations.length;

/** The newest format that this build opens. The state machine sets it when the feature level is raised. */
export const newestStateFormat = Math.max(stateFormat, guardedFormat);

/** Size of a database that has its schema and no keys. */
export const emptyStateBytes = 64 * 1024;

/** SQLite accepts these settings only before the first table exists. */
const creationPragmas = ["page_size = 4096", "auto_vacuum = INCREMENTAL"];

/**
 * With `synchronous = NORMAL`, SQLite syncs its WAL only at checkpoints and when it restarts the WAL. That is enough,
 * because the durable Raft log keeps each entry until a finished checkpoint includes it. Automatic checkpoints are off,
 * because they would sync on the event loop. A Worker runs the checkpoints instead.
 */
const connectionPragmas = [
  "journal_mode = WAL",
  "synchronous = NORMAL",
  "wal_autocheckpoint = 0",
  // A small cache is enough, because the operating system caches the file too. A 64 MiB cache did not speed up random
  // reads of a million keys, and cost 60 MB more memory.
  "cache_size = -8192",
  "temp_store = MEMORY",
  // How long a write waits for the database lock. Only a SQLite checkpoint competes for it, for a few milliseconds.
  "busy_timeout = 5000",
  "journal_size_limit = 67108864",
  "trusted_schema = OFF",
];

function pragmaNumber(database: Database, name: string): number {
  const row = database.query<Record<string, number>, []>(`PRAGMA ${name}`).get();
  return Number(row?.[name] ?? 0);
}

/**
 * Opens or creates the state database at `path`, or one in memory for ":memory:", and migrates it to the
 * current format.
 *
 * @throws {StateDatabaseError} when the file is not Keelson's or has a newer format.
 */
export function openStateDatabase(path: string, keys: DataKeys = noKeys): Database {
  return withKeys(adoptStateDatabase(connect(path, "create"), path), keys);
}

/** Like {@link openStateDatabase}, for a database that is already open. Closes it when it cannot be used. */
export function adoptStateDatabase(database: Database, path: string): Database {
  try {
    if (pragmaNumber(database, "page_count") === 0) {
      for (const pragma of creationPragmas) database.run(`PRAGMA ${pragma}`);
    }
    const format = ownFormat(database, path);
    for (const pragma of connectionPragmas) database.run(`PRAGMA ${pragma}`);
    if (format < stateFormat) migrate(database, format);
    return database;
  } catch (error) {
    database.close();
    if (error instanceof StateDatabaseError || !(error instanceof Error)) throw error;
    const { code } = error as { code?: string };
    if (code === "SQLITE_FULL" || code === "SQLITE_IOERR_SHMSIZE") {
      throw new StateDatabaseError(
        {
          problem: `the state database ${path} cannot be opened: its disk is full`,
          advice: "free some space",
        },
        { cause: error },
      );
    }
    throw new StateDatabaseError(
      {
        problem: `the state database ${path} cannot be opened: ${error.message}`,
        advice: `if the disk is healthy, restore this member from a snapshot or add it to the cluster again. ${keepData}`,
      },
      { cause: error },
    );
  }
}

/**
 * Returns the database's format number, or 0 for a new file. Throws if the database is not Keelson's or its format is
 * too new. Only reads, so that such a file stays unchanged.
 */
function ownFormat(database: Database, path: string): number {
  const format = pragmaNumber(database, "user_version");
  const owner = pragmaNumber(database, "application_id");
  const tables = database.query<{ count: number }, []>("SELECT count(*) AS count FROM sqlite_master").get();
  if (owner !== applicationId && tables !== null && tables.count > 0) {
    throw new StateDatabaseError({
      problem: `${path} is not a Keelson database`,
      advice: "use a different --data-dir",
    });
  }
  if (format > newestStateFormat) {
    throw new StateVersionError({
      problem: `the state database ${path} has format ${format}, written by a newer Keelson`,
      advice: `this release supports formats up to ${newestStateFormat}: start the newer version again`,
    });
  }
  return format;
}

function migrate(database: Database, format: number): void {
  database.run("BEGIN IMMEDIATE");
  for (const migration of migrations.slice(format))
    for (const statement of migration.split("--> statement-breakpoint")) database.run(statement);
  database.run(`PRAGMA application_id = ${applicationId}`);
  database.run(`PRAGMA user_version = ${stateFormat}`);
  database.run("COMMIT");
}

/**
 * State databases on the simulated disk. Each is an SQLite database in memory, with a file of its name on the
 * disk. A database that was received as a snapshot is opened from the bytes of its file, so that bytes which
 * were never synced are noticed here too.
 *
 * After a power failure a database is in the state of its last commit or of its last checkpoint, which is
 * chosen at random. SQLite promises no more with `synchronous = NORMAL`.
 */
import { Database } from "bun:sqlite";
import { createHash } from "node:crypto";
import { basename, dirname, join } from "node:path";
import { databaseName } from "../../src/member/snapshots/generations";
import type { Ports } from "../../src/member/ports";
import { DatabaseFullError, DatabaseJobError } from "../../src/storage/jobs/job-thread";
import type { DatabaseJobs, SnapshotFile } from "../../src/storage/ports";
import type { Rng } from "../../src/base/rng";
import { readRowBatch, readTableTotals } from "../../src/state/database/row-reader";
import { type DataKeys, EncryptionKeyError } from "../../src/base/crypto/data-keys";
import { Journal } from "../../src/state/database/position";
import { keysOf, neededKeysOf, withKeys } from "../../src/state/database/sealer";
import { BadSnapshot } from "../../src/storage/bad-snapshot";
import { FileDecoder, headerBytes } from "../../src/storage/encryption/sealed-file";
import { graftState, type RestoreEntry } from "../../src/state/restore/graft";
import { StateMachine } from "../../src/state/state-machine";
import { adoptStateDatabase } from "../../src/storage/sqlite";
import { recordRows } from "./contents";
import { type SimulatedDisk } from "./disk";

const scrubBatchRows = 100;

interface Entry {
  /** The content of the file when the database was opened. Empty for a new database. */
  readonly base: Uint8Array;
  database: Database | undefined;
  /** The database at the last checkpoint. */
  checkpoint: Uint8Array;
  /** The content of the database when it was closed. */
  left: Uint8Array | undefined;
}

interface SimulatedJobsOptions {
  /** True while a checkpoint keeps entries from being applied. */
  readonly holding?: () => boolean;
  /** Waits for the virtual time that a job in a Worker takes. */
  readonly pause: () => Promise<void>;
  /**
   * Waits for the virtual time of a checkpoint's last phase, during which no entry is applied. If
   * absent, this phase takes no time.
   */
  readonly hold?: () => Promise<void>;
}

/** All databases of one simulated disk. They remain when the member crashes. */
export class SimulatedDatabases {
  readonly #disk: SimulatedDisk;
  readonly #rng: Rng | undefined;
  readonly #entries = new Map<string, Entry>();
  /** True if the disk of the data is full. Commits and checkpoints then fail. */
  full = false;
  /** True if space for the next commit has been allocated. The commit then succeeds even on a full disk. */
  #promised = false;

  /** Without `rng` no commit is ever lost. */
  constructor(disk: SimulatedDisk, rng?: Rng) {
    this.#disk = disk;
    this.#rng = rng;
  }

  /** Implements `hasCommitSpace` of the member's ports. */
  hasCommitSpace(): boolean {
    this.#promised = !this.full;
    return this.#promised;
  }

  /** Implements `openDatabase` of the member's ports. */
  openDatabase(path: string): Database {
    let entry = this.#entries.get(path);
    if (!this.#disk.list(dirname(path)).includes(basename(path))) {
      this.#disk.open(path, "create").close();
      this.#disk.syncDirectory(dirname(path));
      entry = undefined;
    }
    // The file with this name was removed and created again, so this is a new database.
    if (entry !== undefined && !this.#isIntact(path, entry)) entry = undefined;
    const bytes = entry === undefined ? this.#disk.content(path) : entry.base;
    entry ??= { base: bytes, database: undefined, checkpoint: bytes, left: undefined };
    this.#entries.set(path, entry);
    entry.database ??= this.#open(path, entry.left ?? entry.checkpoint);
    return entry.database;
  }

  #open(path: string, bytes: Uint8Array): Database {
    const opened = bytes.length > 0 ? Database.deserialize(Buffer.from(bytes)) : new Database(":memory:");
    refuseCommits(opened, () => {
      const isFull = this.full && !this.#promised;
      this.#promised = false;
      return isFull;
    });
    const database = adoptStateDatabase(opened, path);
    const close = database.close.bind(database);
    database.close = (throwOnError) => {
      const entry = this.#entries.get(path);
      if (entry?.database === database) {
        if (database.inTransaction) database.run("ROLLBACK");
        entry.left = database.serialize();
        entry.database = undefined;
      }
      close(throwOnError);
    };
    return database;
  }

  /** Simulates a power failure or a killed process. Must be called after the disk has restarted. */
  crash(powerFailed = true): void {
    for (const [path, entry] of this.#entries) {
      const { database } = entry;
      if (database?.inTransaction) database.run("ROLLBACK");
      if (!powerFailed) continue;
      if (!this.#isIntact(path, entry)) {
        this.#entries.delete(path);
      } else if (this.#rng?.below(2) === 0) {
        entry.database = undefined;
        entry.left = undefined;
      }
    }
  }

  /** Writes what each database has stored into its file on a clone of the disk. */
  copyTo(clone: SimulatedDisk): void {
    for (const [path, entry] of this.#entries) {
      if (!this.#isIntact(path, entry)) continue;
      const bytes = entry.database?.inTransaction === false ? entry.database.serialize() : entry.checkpoint;
      clone.damage(path, () => new Uint8Array(bytes));
    }
  }

  /** Called when a folder is moved away. A later file with the same path and content is another database. */
  forget(folder: string): void {
    this.#entries.delete(join(folder, databaseName));
  }

  /** Closes all databases at the end of a run. */
  dispose(): void {
    const entries = [...this.#entries.values()];
    this.#entries.clear();
    for (const { database } of entries) {
      if (database === undefined) continue;
      recordRows(database);
      database.close();
    }
  }

  /** Whether the file from which the database was opened still has the same content. */
  #isIntact(path: string, { base }: Entry): boolean {
    if (!this.#disk.list(dirname(path)).includes(basename(path))) return false;
    return Buffer.from(this.#disk.content(path)).equals(base);
  }

  /** Implements `startDatabaseJobs` of the member's ports, without Workers and with little waiting. */
  startDatabaseJobs(path: string, state: StateMachine, options: SimulatedJobsOptions): DatabaseJobs {
    // As on a real disk, rows that were committed before the start may only be in SQLite's WAL.
    let coveredIndex = 0;
    let closedBecause: string | undefined;
    let holding = false;
    const disk = this.#disk;
    const { pause, hold } = options;
    const check = (reason = closedBecause): void => {
      if (reason !== undefined) throw new DatabaseJobError(reason);
    };
    const content = (): Uint8Array => {
      const { database } = this.#entries.get(path) ?? {};
      check(database === undefined ? "the member is shutting down" : closedBecause);
      // Some rows wait for disk space, and the stored position does not belong to them yet.
      if (state.journal.flushable) throw new DatabaseFullError("the last commit is waiting for disk space");
      return database!.serialize();
    };
    const flush = (): void => {
      if (!state.pending) state.flush();
    };
    /** Returns the current content of the database. Waits while an entry is being applied in slices. */
    const wholeContent = async (): Promise<Uint8Array> => {
      do {
        await pause();
        check();
      } while (state.pending);
      flush();
      return content();
    };
    const completeCheckpoint = async (): Promise<void> => {
      const checkpoint = await wholeContent();
      if (this.full) throw new DatabaseFullError("the simulated disk has no room for a checkpoint");
      this.#entries.get(path)!.checkpoint = checkpoint;
      coveredIndex = Math.max(coveredIndex, state.journal.flushedIndex);
    };
    return {
      get coveredIndex() {
        return coveredIndex;
      },
      get holding() {
        return holding || (options.holding?.() ?? false);
      },
      isBroken: false,
      walBytes: 0,
      pacedMs: 0,
      checkpoint: async () => {
        const entry = this.#entries.get(path);
        if (closedBecause !== undefined || entry === undefined) return coveredIndex;
        if (this.full) throw new DatabaseFullError("the simulated disk has no room for a checkpoint");
        flush();
        if (state.journal.flushable) return coveredIndex;
        const [flushed, checkpoint] = [state.journal.flushedIndex, content()];
        if (hold !== undefined) {
          holding = true;
          state.holdTransactions(true);
          try {
            await hold();
          } finally {
            state.holdTransactions(false);
            holding = false;
          }
          if (closedBecause !== undefined) return coveredIndex;
        }
        entry.checkpoint = checkpoint;
        coveredIndex = flushed;
        return coveredIndex;
      },
      completeCheckpoint,
      eraseUnusedSpace: async (progress) => {
        await completeCheckpoint();
        progress(1, 1);
      },
      async examineSnapshotFile(source) {
        await pause();
        check();
        return describe(source, disk.content(source));
      },
      openRowReader: () => {
        /** There is only one connection, so its changes are committed first. The answer arrives after further ones. */
        const read = async <Result>(query: (database: Database) => Result): Promise<Result> => {
          do {
            await pause();
            check();
          } while (state.pending);
          flush();
          if (state.journal.commitRefused)
            throw new DatabaseFullError("the last commit is waiting for disk space");
          const result = query(state.database);
          await pause();
          check();
          return result;
        };
        return {
          rows(after, last) {
            let left = scrubBatchRows;
            return read((database) => readRowBatch(database, after, last, () => --left > 0));
          },
          totals: () => read(readTableTotals),
          close() {},
        };
      },
      graft: async (entry, staged, to) => {
        const running = await wholeContent();
        if (this.full) throw new DatabaseFullError("the simulated disk has no space for a restore");
        const keys = keysOf(state.database);
        const snapshot = contentOf(disk, staged, keys);
        if (createHash("sha256").update(snapshot).digest("hex") !== entry.restore.sha256)
          return "staged file is damaged";
        // A repeated graft makes the same bytes, which must not be taken for the database of the first one.
        this.#entries.delete(join(dirname(to), databaseName));
        const file = disk.open(to, "create");
        try {
          file.write(0, grafted(snapshot, running, entry, keys));
          await file.sync();
        } finally {
          file.close();
        }
        check();
        return "grafted";
      },
      async holdImage() {
        const bytes = await wholeContent();
        let letGo: string | undefined;
        const read = async (offset: number, length: number): Promise<Uint8Array> => {
          check();
          check(letGo);
          return bytes.slice(offset, offset + length);
        };
        return {
          ...describe(path, bytes),
          read,
          digest: async () => {
            await pause();
            return createHash("sha256")
              .update(await read(0, bytes.length))
              .digest();
          },
          close: () => {
            letGo = "the database image was released";
          },
        };
      },
      close: (reason = "the member is shutting down") => {
        closedBecause ??= reason;
        return Promise.resolve();
      },
    };
  }
}

/** While `isFull` returns true, commits fail and their transaction is lost, as with SQLite on a full disk. */
export function refuseCommits(database: Database, isFull: () => boolean): void {
  const prepare = database.prepare.bind(database);
  database.prepare = ((text: string, ...more: []) => {
    const statement = prepare(text, ...more);
    if (text !== "COMMIT") return statement;
    const run = statement.run.bind(statement);
    statement.run = () => {
      if (!isFull()) return run();
      database.run("ROLLBACK");
      throw Object.assign(new Error("database or disk is full"), { code: "SQLITE_FULL" });
    };
    return statement;
  }) as typeof database.prepare;
}

/** Implements `beginSnapshot` of the member's ports. */
export const beginSnapshot: Ports["beginSnapshot"] = (_path, closed) => {
  closed();
  return {
    ready: Promise.reject(new DatabaseJobError("etcd's snapshot format is not simulated")),
    close() {},
    async copyToDisk() {},
  };
};

/** Empty if the file cannot be decrypted. */
function contentOf(disk: SimulatedDisk, path: string, keys: DataKeys): Uint8Array {
  const stored = disk.content(path);
  try {
    const decoder = new FileDecoder(path, stored.subarray(0, headerBytes), stored.length, keys);
    const span = decoder.spanOf(0, decoder.bytes);
    return decoder.decode(span, stored.subarray(span.offset));
  } catch (error) {
    if (error instanceof BadSnapshot || error instanceof EncryptionKeyError) return new Uint8Array(0);
    throw error;
  }
}

function grafted(snapshot: Uint8Array, running: Uint8Array, entry: RestoreEntry, keys: DataKeys): Uint8Array {
  using database = Database.deserialize(Buffer.from(snapshot));
  using before = Database.deserialize(Buffer.from(running));
  graftState(withKeys(database, keys), withKeys(before, keys), entry);
  return database.serialize();
}

/** Returns the properties of a copy. Throws if it is damaged. */
function describe(path: string, bytes: Uint8Array): SnapshotFile {
  let database: Database;
  try {
    database = adoptStateDatabase(Database.deserialize(Buffer.from(bytes)), path);
  } catch (error) {
    throw new DatabaseJobError(`the copy is damaged: ${String(error)}`);
  }
  try {
    // As in a real member, an encrypted file is examined before its keys are fetched.
    const state =
      neededKeysOf(database).length > 0 ? new Journal(database).position : StateMachine.open(database);
    return {
      path,
      bytes: bytes.length,
      digest: createHash("sha256").update(bytes).digest(),
      appliedIndex: state.appliedIndex,
      appliedTerm: state.appliedTerm,
      revision: state.revision,
      members: database
        .query<{ member: Uint8Array }, []>("SELECT member FROM members WHERE removed = 0")
        .all()
        .map(({ member }) => member),
    };
  } catch (error) {
    throw new DatabaseJobError(`the copy is damaged: ${String(error)}`);
  } finally {
    database.close();
  }
}

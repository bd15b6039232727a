/**
 * A generation is one state database with its in-memory tables and indexes. The state machine switches to a new
 * generation when it installs a snapshot.
 */
import type { Database } from "bun:sqlite";
import { AuthTable } from "../auth/auth-table";
import { TokenTable } from "../auth/token-table";
import { ClusterTable } from "../cluster-table";
import { DamagedStateError } from "./damage";
import { Digest } from "../digest";
import { StoredResults } from "../idempotency/stored-results";
import { LeaseTable } from "../lease/lease-table";
import { Moments } from "../safeguards/moments";
import { Conversion } from "../mvcc/conversion";
import { type History, MvccHistory } from "../mvcc/history";
import { MvccStore } from "../mvcc/store";
import { Sweep } from "../mvcc/sweep";
import { Journal } from "./position";
import { NamedRecords } from "./named-records";
import { Resealing } from "./resealing";
import { SettingsTable, type StoredValue } from "./settings-table";
import { type Lineage, lineageKind } from "../lineage";
import { Migration } from "../migration";
import { standbyKind, type StandbyRecord } from "../standby/record";
import { Standby } from "../standby/standby";
import { bumpsKind } from "../mvcc/bumps";
import { replayIndex } from "../saved-index/replay";
import { storedKinds } from "../stored-kinds";
import type { Revision } from "../../base/ids";
import { Rollbacks } from "../safeguards/rollbacks";
import { LeaseOwners } from "../quotas/lease-owners";
import { QuotaTable } from "../quotas/quota-table";
import { RowSum } from "../../base/row-sum";
import { TimeMarks } from "../history/time-marks";
import { Writers } from "../history/writers";

/** Log time is set back if an entry's proposal time is at least this far behind it. See `proposedAt`. */
const steppedBackMs = 2 * 3_600_000;

function readSettings(database: Database): SettingsTable {
  const settings = new SettingsTable(new Journal(database), storedKinds);
  settings.load(new RowSum());
  return settings;
}

/** Reads the users, roles and issuers of a database, without its keys. */
export function readAuth(database: Database): AuthTable {
  const auth = new AuthTable(readSettings(database));
  auth.load();
  return auth;
}

/** Undefined if the database has never been that of a standby. */
export function readStandby(database: Database): StandbyRecord | undefined {
  return readSettings(database).value(standbyKind).get();
}

export class Generation {
  readonly journal: Journal;
  readonly settings: SettingsTable;
  readonly leases: LeaseTable;
  readonly cluster: ClusterTable;
  readonly auth: AuthTable;
  readonly tokens: TokenTable;
  readonly namedRecords: NamedRecords;
  readonly migration: Migration;
  readonly standby: Standby;
  readonly bumps: StoredValue<readonly Revision[]>;
  readonly lineage: StoredValue<Lineage>;
  readonly kept: StoredResults;
  readonly times: TimeMarks;
  readonly store: MvccStore;
  readonly writers: Writers;
  readonly moments: Moments;
  readonly rollbacks: Rollbacks;
  readonly quotas: QuotaTable;
  readonly leaseOwners: LeaseOwners;
  readonly sweep: Sweep;
  readonly conversion: Conversion;
  readonly history: History;
  readonly digest: Digest;
  /**
   * The number of changes that were replayed on top of the saved key index at load time. Undefined if the index was
   * rebuilt from the rows instead.
   */
  replayedIndexChanges: number | undefined;
  #pageBytes = 0;

  constructor(readonly database: Database) {
    this.journal = new Journal(database);
    this.journal.sealer.requireKeys();
    const settings = new SettingsTable(this.journal, storedKinds);
    this.settings = settings;
    this.leases = new LeaseTable(this.journal);
    this.cluster = new ClusterTable(this.journal, settings);
    this.auth = new AuthTable(settings);
    this.tokens = new TokenTable(settings);
    this.namedRecords = new NamedRecords(settings, storedKinds);
    this.migration = new Migration(settings);
    this.bumps = settings.value(bumpsKind);
    this.lineage = settings.value(lineageKind);
    this.kept = new StoredResults(this.journal);
    this.times = new TimeMarks(this.journal);
    this.store = new MvccStore(this.journal, this.leases);
    this.standby = new Standby(settings, this.store, this.times);
    this.writers = new Writers(settings, this.store);
    this.moments = new Moments(this.namedRecords, settings, this.store);
    this.rollbacks = new Rollbacks(this.namedRecords, settings, this.store);
    this.quotas = new QuotaTable(this.namedRecords, this.store);
    this.leaseOwners = new LeaseOwners(settings);
    const sweep = new Sweep(this.store, this.moments, this.writers);
    this.sweep = sweep;
    this.conversion = new Conversion(
      settings,
      this.store,
      new Resealing(this.journal.sealer, settings.rows, this.kept),
    );
    this.history = new MvccHistory(
      this.store,
      () => sweep.reached,
      () => this.standby.partialUntil,
    );
    this.digest = new Digest(this);
  }

  /** Log time, the replicated clock. It is the newest timestamp in `times` or `kept`. */
  get timeMs(): number {
    return Math.max(this.times.lastMs, this.kept.lastMs);
  }

  /**
   * Call this with each entry's proposal time. Sets log time (the replicated clock) back if the proposal time is at
   * least `steppedBackMs` behind it. This lets the cluster recover after a wrong wall clock has pushed log time into
   * the future (`member/log-clock.ts`).
   */
  proposedAt(timeMs: number): void {
    this.kept.settleTime();
    if (timeMs === 0 || timeMs + steppedBackMs > this.timeMs) return;
    this.times.forgetAfter(timeMs);
    this.kept.forgetAfter(timeMs);
  }

  /** Size of a page of the database, which never changes. */
  get pageBytes(): number {
    this.#pageBytes ||= this.pragma("page_size");
    return this.#pageBytes;
  }

  /** The value of an SQLite pragma that returns a number. */
  pragma(name: "page_size" | "page_count" | "freelist_count"): number {
    const row = this.database.query<unknown, []>(`PRAGMA ${name}`).values()[0];
    return Number(row?.[0] ?? 0);
  }

  /** Reads members, alarms and the settings that are held in memory. Adds their checksums to `found`. */
  loadMetadata(found = new RowSum()): void {
    this.settings.load(found);
    this.cluster.load(found);
    this.auth.load();
    this.tokens.load();
    this.namedRecords.load();
    this.moments.load();
    this.digest.load();
  }

  /**
   * Reads all rows, in slices of a few milliseconds. Checks each row, the number of rows and the sum of their
   * checksums. With the blocks of a saved key index, the rows of `revisions` are not read.
   */
  *load(savedIndex?: Iterable<Uint8Array>): Generator<void, void> {
    const found = new RowSum();
    yield* this.leases.load(found);
    this.loadMetadata(found);
    yield* this.settings.rows.loadBulk(found, (name) => this.writers.found(name));
    yield* this.conversion.load();
    yield* this.kept.load(found);
    yield* this.times.load(found);
    if (savedIndex === undefined) yield* this.store.load();
    else this.replayedIndexChanges = replayIndex(this.store, savedIndex);
    this.store.rows.expected = this.store.present;
    found.addAll(this.store.rows.totals);
    const { rows } = this.journal.position;
    if (found.count !== rows.count) {
      throw new DamagedStateError(`found ${found.count} rows, expected ${rows.count}`);
    }
    if (!found.equals(rows)) throw new DamagedStateError("the rows do not match their checksum");
    yield* this.leaseOwners.load(this.leases);
    yield* this.quotas.load();
  }
}

/** A state that is being read from its database, before it is used. */
export class LoadingState {
  readonly generation: Generation;
  readonly #steps: Generator<void, void>;
  #done = false;

  /** @throws {DamagedStateError} as {@link step} does. */
  constructor(database: Database, savedIndex?: Iterable<Uint8Array>) {
    this.generation = new Generation(database);
    this.#steps = this.generation.load(savedIndex);
  }

  get done(): boolean {
    return this.#done;
  }

  /**
   * Reads one slice. Returns true when everything is read.
   *
   * @throws {DamagedStateError} that says what is wrong.
   */
  step(): boolean {
    this.#done ||= this.#steps.next().done === true;
    return this.#done;
  }
}

/** A state that was replaced. Reads that began on it may finish; nothing is written to it any more. */
export class RetiredState {
  constructor(private readonly generation: Generation) {}

  /** Number of reads under way at a pinned revision. */
  get readers(): number {
    return this.generation.store.pins.count;
  }

  /** Makes all unfinished reads of this state fail when they next access its database. */
  refuseReaders(): void {
    this.generation.journal.retire();
  }

  /** Fails unfinished reads and closes the database. */
  close(): void {
    this.refuseReaders();
    this.generation.database.close();
  }
}

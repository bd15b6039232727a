/**
 * The replicated state. Applies committed entries in order, returns their results, and serves reads.
 * Deterministic: no clock, no randomness. Only this class writes to the database.
 */
import type { Database } from "bun:sqlite";
import { assert } from "../base/assert";
import { toBinaryString } from "../base/bytes";
import type { Configuration, ConfigurationChange } from "../consensus/types";
import { type RefusalName, refuse } from "../base/errors";
import {
  firstLevel,
  hardeningFormat,
  hardeningLevel,
  newestLevel,
  recordsLevel,
  timeGoesBackLevel,
  UnknownLevelError,
  usersLevel,
} from "../base/feature-level";
import type { Idempotency } from "../base/domain/idempotency";
import type { LeaseId, LogIndex, MemberId, Revision, Term } from "../base/ids";
import { applyCommitBytes } from "../base/limits";
import type { AlarmMember, AlarmType, Member, RangeRequest, TxnRequest } from "../proto/gen/etcd/rpc_pb";
import type { Command } from "../proto/gen/keelson/command_pb";
import type { AuthTable, Identity } from "./auth/auth-table";
import { refusalOfLease, refusalOfOperation } from "./auth/authorize";
import { type ApplyContext, applyCommand } from "./apply";
import { Generation, LoadingState, RetiredState } from "./database/generation";
import type { Moments } from "./safeguards/moments";
import type { Rollbacks } from "./safeguards/rollbacks";
import type { LeaseOwners } from "./quotas/lease-owners";
import type { QuotaReader } from "./quotas/quota-table";
import type { Writer } from "./history/writers";
import { type Conversion, type ConversionStep, type ConversionTarget, waitingStep } from "./mvcc/conversion";
import { HashRun, type SlicedHash } from "./mvcc/hash-kv";
import { keyRange } from "./mvcc/key-range";
import { type ListingQuery, ListingRun, type SlicedListing } from "./mvcc/listing";
import { type RangeAnswer, RangeRun, readRevision, type SlicedRange } from "./mvcc/range";
import type { SweepStep } from "./mvcc/sweep";
import { type KeyVersions, versionsOf } from "./mvcc/versions";
import { Journal, type IsDiskFullError } from "./database/position";
import type { Sealer } from "./database/sealer";
import type { RecordReader } from "./database/named-records";
import type { Applied, ApplyResult } from "./results";
import { txnLimits } from "./txn/response-limits";
import { ResponseRecords } from "./txn/response-records";
import type { Steps } from "./slices";
import { oldestRevisionOf, type SlicedTxn, TxnRun } from "./txn/txn";
import type { LeaseInfo, LeaseTable } from "./lease/lease-table";
import type { Lineage } from "./lineage";
import type { Pin } from "./mvcc/pins";
import type { History } from "./mvcc/history";

export interface StateMachineOptions {
  /** A large log entry is applied in slices of this many keys. One key takes about 10 µs. */
  readonly sliceKeys?: number;
  /** The newest feature level that is accepted. By default the newest one that this build knows. */
  readonly newestLevel?: number;
}

/** Database sizes for Status, quota and metrics. `totalBytes` includes free pages, `inUseBytes` does not. */
interface StateSizes {
  readonly totalBytes: number;
  readonly inUseBytes: number;
  /** Number of keys that exist at the newest revision. */
  readonly keys: number;
}

/** Knows whether the disk has space for commits. */
interface CommitGuard {
  /** Whether the error of a commit means that the disk has no space now. */
  readonly isRefusal: IsDiskFullError;
  /** Whether a commit that found no disk space may be tried again. */
  mayTry(): boolean;
  /** Called after each successful SQLite commit that wrote data. */
  committed(): void;
}

const sliceKeysDefault = 750;
const stillPending: Applied = { pending: true };

export class StateMachine {
  #now: Generation;
  #context: ApplyContext;
  readonly #sliceKeys: number;
  readonly #newestLevel: number;
  #aroundCommit: ((commit: () => void) => void) | undefined;
  #guard: CommitGuard = { isRefusal: () => false, mayTry: () => true, committed: () => {} };
  /** The proposal time of the entry being applied, by the proposer's clock. */
  #proposedAtMs = 0;
  #command: Command | undefined;
  readonly #recordListeners = new Set<() => void>();
  /** The version of the named records when their listeners were last notified. */
  #recordsVersion: number;
  /** The entry being applied in slices. */
  #pending: { readonly steps: Steps<ApplyResult>; readonly index: LogIndex; readonly term: Term } | undefined;

  private constructor(generation: Generation, options: StateMachineOptions) {
    this.#sliceKeys = options.sliceKeys ?? sliceKeysDefault;
    this.#newestLevel = options.newestLevel ?? newestLevel;
    this.#now = generation;
    this.#recordsVersion = generation.namedRecords.version;
    this.#context = contextOf(generation, this.#sliceKeys);
  }

  /**
   * Loads the state from a database that `openStateDatabase` has opened. Rebuilds the key index. Verifies each SQLite
   * row, the row count and the sum of the row checksums. Throws a {@link DamagedStateError} if they are wrong.
   *
   * If `savedIndex` is given, the key index is loaded from it, and the rows of `revisions` are neither read nor
   * verified. Throws if the saved index does not match the database.
   */
  static open(
    database: Database,
    options: StateMachineOptions = {},
    savedIndex?: Iterable<Uint8Array>,
  ): StateMachine {
    const loading = new LoadingState(database, savedIndex);
    while (!loading.step());
    return new StateMachine(loading.generation, options);
  }

  /** Reads a database's applied index without loading its state. @throws {DamagedStateError} */
  static appliedIndexOf(database: Database): LogIndex {
    return new Journal(database).position.appliedIndex;
  }

  /**
   * Switches to a state loaded from a snapshot, and drops any partly applied entry. Returns the old state. Reads in
   * progress keep using the old state, so the caller must close it only after they have finished.
   */
  replace(loaded: LoadingState): RetiredState {
    assert(loaded.done, "the new state has not been fully loaded");
    const { position } = loaded.generation.journal;
    assert(
      position.appliedIndex > this.appliedIndex && position.revision >= this.revision,
      `the state at entry ${position.appliedIndex} is older than the applied index ${this.appliedIndex}`,
    );
    const retired = new RetiredState(this.#now);
    loaded.generation.journal.careful = this.#now.journal.careful;
    loaded.generation.moments.bytesMax = this.#now.moments.bytesMax;
    this.#pending = undefined;
    this.#now = loaded.generation;
    this.#context = contextOf(loaded.generation, this.#sliceKeys);
    this.#recordsChanged();
    return retired;
  }

  /** The open database; only this class writes to it. */
  get database(): Database {
    return this.#now.database;
  }
  /** Old revisions for watchers. Do not cache the result: a snapshot may replace the state. */
  get history(): History {
    return this.#now.history;
  }
  /**
   * The MVCC store, for reading only. Its key index may reflect a partly applied entry.
   * Do not keep it across an `await`: a snapshot may replace it.
   */
  get store(): Generation["store"] {
    return this.#now.store;
  }

  /** See {@link Generation.replayedIndexChanges}. */
  get replayedIndexChanges(): number | undefined {
    return this.#now.replayedIndexChanges;
  }

  /** Index of the last applied entry, whether committed to the database or not. */
  get appliedIndex(): LogIndex {
    return this.#now.journal.position.appliedIndex;
  }
  get appliedTerm(): Term {
    return this.#now.journal.position.appliedTerm;
  }
  /** The newest revision that readers see. */
  get revision(): Revision {
    return this.#now.journal.position.revision;
  }
  /** Reads below this revision are refused. It is -1 before the first compaction. */
  get compactedRevision(): Revision {
    return this.#now.journal.position.compactedRevision;
  }
  /**
   * Log time, the replicated clock. Proposal timestamps are saved with revisions and with the responses of idempotent
   * writes. Log time is the latest saved timestamp.
   */
  get timeMs(): number {
    return this.#now.timeMs;
  }
  /** The log time ({@link timeMs}) at which the response of an idempotent write was last stored. */
  get newestKeptMs(): number {
    return this.#now.kept.lastMs;
  }
  /** About how many bytes the open SQLite transaction has written, including pages that it has rewritten. */
  get unflushedBytes(): number {
    return this.#now.journal.bytes;
  }
  /** Index of the last entry committed to the database. */
  get flushedIndex(): LogIndex {
    return this.#now.journal.committedIndex;
  }
  /** What the last command stored besides its revision: an idempotent result, and a version for a rollback. */
  get copiedBytes(): number {
    return this.#context.copied.bytes;
  }
  /** True while an entry is only partly applied. Call {@link resume} to continue applying it. */
  get pending(): boolean {
    return this.#pending !== undefined;
  }

  /**
   * Applies the next entry. `command` is undefined for the empty entry with which a new leader begins its
   * term. Unless the result `isAwaited`, the key-values of its response are not read.
   *
   * @throws {UnknownLevelError} for a command of a newer feature level. Nothing has changed then.
   */
  apply(index: LogIndex, term: Term, command: Command | undefined, isAwaited = true): Applied {
    this.#expect(index);
    const level = command?.version ?? firstLevel;
    if (level > this.#newestLevel)
      throw new UnknownLevelError(`log entry ${index}`, level, this.#newestLevel);
    this.#command = command;
    this.#context.isAwaited = isAwaited;
    this.#context.copied.bytes = 0;
    this.#proposedAtMs = Number(command?.proposedAtMs ?? 0n);
    if (level >= timeGoesBackLevel) this.#now.proposedAt(this.#proposedAtMs);
    const outcome =
      command === undefined ? nothing(this.revision) : applyCommand(this.#context, term, command);
    if ("kind" in outcome) return this.#finish(index, term, outcome);
    this.#pending = { steps: outcome, index, term };
    return this.resume();
  }

  /** Applies one more slice of the pending entry. */
  resume(): Applied {
    const pending = this.#pending;
    assert(pending !== undefined, "no entry is being applied");
    const step = pending.steps.next();
    if (!step.done) return stillPending;
    this.#pending = undefined;
    const { slice } = this.#context;
    slice.left = slice.keys;
    return this.#finish(pending.index, pending.term, step.value);
  }

  /**
   * Applies a membership change. `change.context` is an encoded etcdserverpb.Member, or empty for a removal. If the
   * result is "refused", the caller must not apply the change to Raft's configuration.
   */
  applyConfiguration(index: LogIndex, term: Term, change: ConfigurationChange): Applied {
    this.#expect(index);
    const { revision } = this;
    const refusal = this.#now.cluster.change(change);
    if (refusal === undefined) return this.#finish(index, term, { kind: "configuration", revision });
    return this.#finish(index, term, { kind: "refused", name: refusal, revision });
  }

  #expect(index: LogIndex): void {
    assert(this.#pending === undefined, "an entry is still being applied");
    assert(index === this.appliedIndex + 1, () => `entry ${index} does not follow ${this.appliedIndex}`);
  }

  #finish(index: LogIndex, term: Term, result: ApplyResult): Applied {
    const { position } = this.#now.journal;
    const changes = this.#now.store.publish();
    assert(
      changes === undefined || (result.kind !== "refused" && result.revision === changes.revision),
      "the revision of a result differs from the revision that was written",
    );
    if (changes !== undefined) {
      this.#now.times.written(changes.revision, this.#proposedAtMs, position.compactedRevision);
      this.#now.writers.written(changes.revision, this.#command!);
    }
    this.#command = undefined;
    position.appliedIndex = index;
    position.appliedTerm = term;
    if (this.#now.journal.bytes >= applyCommitBytes) this.flush();
    if (this.#now.namedRecords.version !== this.#recordsVersion) this.#recordsChanged();
    return { pending: false, result, changes };
  }

  #recordsChanged(): void {
    this.#recordsVersion = this.#now.namedRecords.version;
    this.#now.quotas.countSavedVersions();
    for (const listener of this.#recordListeners) listener();
  }

  /**
   * Commits the open SQLite transaction, which saves the data and the applied index atomically.
   *
   * If the disk is full, the changes stay uncommitted: {@link commitRefused} becomes true and `flushedIndex` does not
   * advance. Reads still work. Further entries can be applied once {@link redoWrites} has returned true.
   */
  flush(): void {
    assert(this.#pending === undefined, "cannot commit while an entry is being applied");
    const { journal } = this.#now;
    const guard = this.#guard;
    if (this.isRedoingWrites || (journal.refused && !guard.mayTry())) return;
    this.#now.writers.save();
    this.#now.moments.save();
    if (this.featureLevel >= hardeningLevel) journal.raiseFormat(hardeningFormat);
    if (!journal.writes) return journal.commit();
    this.#now.store.committing();
    if (this.#aroundCommit === undefined) journal.commit(guard.isRefusal);
    else this.#aroundCommit(() => journal.commit(guard.isRefusal));
    // If the disk was full, SQLite has rolled the transaction back. Start to redo the lost writes now. One call of
    // `redoWrites` usually redoes them all.
    if (journal.refused) this.redoWrites();
    else guard.committed();
  }

  /**
   * True while the writes of a failed SQLite commit are being redone. Applying entries and physical compaction must
   * pause meanwhile.
   */
  get isRedoingWrites(): boolean {
    return this.#now.journal.lost !== undefined;
  }
  /**
   * Redoes the next slice of the writes that a failed SQLite commit lost. Returns true when all are redone. Reads can
   * run between calls.
   */
  redoWrites(): boolean {
    return this.#now.journal.redoWrites(this.#sliceKeys);
  }

  /** Sets the guard that decides whether a failed commit is repeated later. */
  guardCommits(guard: CommitGuard): void {
    this.#guard = guard;
    this.#now.journal.careful = true;
  }

  /**
   * True if the last SQLite commit failed because the disk was full. The changes since the last successful commit are
   * kept in an open transaction.
   */
  get commitRefused(): boolean {
    return this.#now.journal.refused;
  }

  /** Wraps each database commit in `around`, to measure its duration. `around` must call `commit` exactly once. */
  timeCommits(around: (commit: () => void) => void): void {
    this.#aroundCommit = around;
  }

  /**
   * While `on` is true, each read ends its SQLite transaction, so that a SQLite checkpoint can restart the WAL. While
   * it is false, a read leaves its transaction open until the next `flush`. So `flush` must be called at least once a
   * second, even if nothing was applied.
   */
  holdTransactions(on: boolean): void {
    this.#now.journal.endsTransactionAfterRead = on;
  }
  /** True if `flush` has changes to commit or a read transaction to end. */
  get flushable(): boolean {
    return this.#now.journal.open || this.#now.journal.committedIndex !== this.appliedIndex;
  }

  /** Answers a range request in one synchronous call. Throws the refusals `compacted` and `futureRev`. */
  range(request: RangeRequest): RangeAnswer {
    const { revision } = this;
    const at = readRevision(this.#now.store, request.revision, revision);
    if (isPlainGet(request)) {
      const record = this.#now.store.record(toBinaryString(request.key), at);
      return record === undefined
        ? { revision, count: 0, more: false, records: [] }
        : { revision, count: 1, more: false, records: [record] };
    }
    const { count, more, records } = new RangeRun(this.#now.store, request, revision, at).all();
    return { revision, count, more, records };
  }

  /** Estimates quickly how many keys a range visits. Above about a thousand, use {@link rangeSliced}. */
  rangeCost(request: RangeRequest): number {
    const { low, high, single } = keyRange(request.key, request.rangeEnd);
    if (single) return 1;
    const keys = this.#now.store.index.countEntries(low, high);
    const limited =
      request.limit > 0n &&
      request.sortOrder === 0 &&
      request.sortTarget === 0 &&
      request.revision <= 0n &&
      !this.pending &&
      request.minModRevision === 0n &&
      request.maxModRevision === 0n &&
      request.minCreateRevision === 0n &&
      request.maxCreateRevision === 0n;
    if (request.countOnly && limited) return 1;
    return limited ? Math.min(keys, Number(request.limit)) : keys;
  }

  /** Answers a range in slices, at a pinned revision. Throws the refusals `compacted` and `futureRev`. */
  rangeSliced(request: RangeRequest): SlicedRange {
    const at = readRevision(this.#now.store, request.revision, this.revision);
    const pin = this.pin(at);
    return new RangeRun(this.#now.store, request, this.revision, at, pin.release);
  }

  /**
   * Lists keys without their values. The work is done in slices. `revision` 0 means the newest revision. Throws the
   * refusals `compacted` and `futureRev`.
   */
  listing(query: ListingQuery, revision: Revision): SlicedListing {
    const at = readRevision(this.#now.store, BigInt(revision), this.revision);
    const pin = this.pin(at);
    const run = new ListingRun(this.#now.store, query, at);
    return {
      revision: this.revision,
      at,
      next: (visitsMax) => run.next(visitsMax),
      close: pin.release,
    };
  }

  /** Runs a read-only Txn in slices, at a pinned revision. `next` throws if the Txn is refused. */
  readTxnSliced(request: TxnRequest): SlicedTxn {
    const { keys } = this.#context.slice;
    const run = new TxnRun(this.#now.store, request, this.revision, { keys, left: keys }, "read");
    const steps = run.run(new ResponseRecords(Infinity), txnLimits);
    const pin = this.pin(Math.max(this.compactedRevision, oldestRevisionOf(request, this.revision)));
    return {
      next() {
        const step = steps.next();
        if (!step.done) return undefined;
        pin.release();
        if (step.value.refused !== undefined) throw refuse(step.value.refused);
        return step.value.response;
      },
      close: pin.release,
    };
  }

  /** etcd's HashKV up to `revision` (0 = newest). Throws the refusals `compacted` and `futureRev`. */
  hashKV(revision: Revision): SlicedHash {
    if (revision > 0 && revision < this.compactedRevision) throw refuse("compacted");
    if (revision > this.revision) throw refuse("futureRev");
    const pin = this.pin(this.compactedRevision);
    return new HashRun(this.#now.store, revision === 0 ? this.revision : revision, this.#bumps, pin.release);
  }

  get #bumps(): readonly Revision[] {
    return this.#now.bumps.get() ?? [];
  }

  /**
   * Computes the HashKV at `revision` as it was just before the compaction at `revision`. etcd caches this hash when it
   * compacts. Here the hash is available only for the latest compaction, and only if the database has not been reopened
   * since. Otherwise the result is undefined.
   */
  hashBeforeCompaction(revision: Revision): SlicedHash | undefined {
    const { store } = this.#now;
    const { trail } = store;
    if (revision <= 0 || trail?.revision !== revision) return undefined;
    // etcd's hash includes the marker records that --bump-revision writes (`state/mvcc/bumps.ts`), but the trail
    // does not. If such a marker lies in the compacted range, return no hash rather than a wrong one.
    if (this.#bumps.some((bump) => bump > trail.before && bump <= revision)) return undefined;
    // The pin stops physical compaction until the hash is done.
    return new HashRun(store, revision, this.#bumps, this.pin(trail.before).release, trail);
  }

  /** Keeps physical compaction from removing what a reader at `revision` needs. */
  pin(revision: Revision): Pin {
    return this.#now.store.pins.hold(revision);
  }

  /** True if physical compaction has work left. */
  get compactionPending(): boolean {
    return this.#now.sweep.pending || this.#now.moments.hasLeftovers;
  }

  /** Runs one step of physical compaction. It removes at most `rowsMax` key versions. */
  compactionStep(rowsMax: number): SweepStep {
    if (this.#pending !== undefined || this.isRedoingWrites)
      return { done: false, waiting: true, removed: 0 };
    const { sweep, moments, writers } = this.#now;
    // Compaction keeps copies of the key versions that named moments need (`state/safeguards/moments.ts`). First delete the copies
    // for moments that no longer exist, to free space for new copies.
    if (moments.hasLeftovers) {
      moments.removeLeftovers(Math.ceil(rowsMax / 2));
      return { done: false, waiting: false, removed: 0 };
    }
    const step = sweep.step(rowsMax);
    return { ...step, done: step.done && writers.thin(Math.ceil(rowsMax / 32)) && !moments.hasLeftovers };
  }

  /** Do not cache the result: a snapshot may replace the state. */
  get conversion(): Pick<
    Conversion,
    "isPending" | "isResizing" | "isResealed" | "progress" | "resealedShare"
  > {
    return this.#now.conversion;
  }

  /** Do not cache the result: a snapshot may replace the state. */
  get sealer(): Sealer {
    return this.#now.journal.sealer;
  }

  /**
   * Runs one step of row conversion. If `rowsMax` is 0, `target` takes effect for new rows, but no row is rewritten.
   */
  conversionStep(target: ConversionTarget, rowsMax: number, bytesMax: number): ConversionStep {
    if (this.#pending !== undefined || this.isRedoingWrites) return waitingStep;
    const { conversion, journal, store } = this.#now;
    conversion.want(target);
    if (conversion.hasRowsLeft) return rowsMax === 0 ? waitingStep : conversion.step(rowsMax, bytesMax);
    const unused = conversion.unusedDictionary;
    if (unused !== undefined) {
      // Commit first. Otherwise a full disk could roll back the transaction and restore rows that need the dictionary.
      this.flush();
      if (journal.refused) return waitingStep;
      store.rows.dictionaries.remove(unused);
    }
    return { ...waitingStep, waiting: false };
  }

  /** Releases up to `pagesMax` free SQLite pages to the file system. Returns true if no free pages remain. */
  vacuumStep(pagesMax: number): boolean {
    if (this.#pending !== undefined || this.isRedoingWrites) return false;
    const pages = Math.max(1, Math.floor(pagesMax));
    this.#now.journal.write(pages * this.#now.pageBytes);
    this.#now.database.run(`PRAGMA incremental_vacuum(${pages})`);
    return this.#now.pragma("freelist_count") === 0;
  }

  /**
   * When a revision was written, in milliseconds since 1970, to within a second. Undefined when that is no
   * longer known.
   */
  timeOf(revision: Revision): number | undefined {
    return this.#now.times.timeOf(revision);
  }
  /**
   * The revision that was current at `timeMs`, accurate to one second. Undefined if the recorded write times do not go
   * back that far.
   */
  revisionAt(timeMs: number): Revision | undefined {
    return this.#now.times.revisionAt(timeMs, this.revision);
  }
  /**
   * Returns the stored versions of a key that are older than revision `before`, newest first, including tombstones.
   * `versionsMax` and `bytesMax` limit the result.
   */
  versions(key: string, before: Revision, versionsMax: number, bytesMax: number): KeyVersions {
    return versionsOf(this.#now.store, key, before, versionsMax, bytesMax);
  }

  /** Who wrote a revision. Undefined when that is not known. */
  writerOf(revision: Revision): Writer | undefined {
    return this.#now.writers.of(revision);
  }
  /** Named moments. Do not cache the result: a snapshot may replace the state. */
  get moments(): Pick<Moments, "list" | "usageOf" | "read" | "bytesMax"> {
    return this.#now.moments;
  }
  /**
   * Puts that will be rolled back unless they are confirmed in time. Do not cache the result: a snapshot may replace
   * the state.
   */
  get rollbacks(): Pick<Rollbacks, "get" | "list" | "applies" | "leaseOf"> {
    return this.#now.rollbacks;
  }

  /** Do not cache the result: a snapshot may replace the state. */
  get quotas(): QuotaReader {
    return this.#now.quotas;
  }
  get leaseOwners(): Pick<LeaseOwners, "of"> {
    return this.#now.leaseOwners;
  }
  /** Whether a user's request would get a stored result at the log time `nowMs`. */
  hasStoredResult(user: string, idempotency: Idempotency, nowMs: number): boolean {
    return this.#now.kept.has(user, idempotency, nowMs);
  }

  lease(id: LeaseId): LeaseInfo | undefined {
    const lease = this.#now.leases.get(id);
    return lease === undefined ? undefined : this.#now.leases.info(lease);
  }
  /** Do not cache the result: a snapshot may replace the state. */
  get leases(): Pick<LeaseTable, "size" | "list" | "each" | "keysOf"> {
    return this.#now.leases;
  }
  /** All members that were not removed, sorted by id. */
  members(): Member[] {
    return this.#now.cluster.members();
  }
  /** True if the member with this id was removed from the cluster. Such an id can never be added again. */
  isRemovedMember(id: MemberId): boolean {
    return this.#now.cluster.isRemoved(id);
  }
  /** The voters and learners after the membership changes applied so far. */
  configuration(): Configuration {
    return this.#now.cluster.configuration();
  }
  alarms(): AlarmMember[] {
    return this.#now.cluster.alarms();
  }
  isRaised(alarm: AlarmType): boolean {
    return this.#now.cluster.isRaised(alarm);
  }
  /** True while a migration is importing another cluster's history; see `state/migration.ts`. */
  get isMigrating(): boolean {
    return this.#now.migration.isRunning;
  }
  get migration(): { readonly source: bigint; readonly step: number } {
    return this.#now.migration.status();
  }
  /** Users, roles and permissions. Do not cache the result: a snapshot may replace the state. */
  get auth(): AuthTable {
    return this.#now.auth;
  }
  /** Do not cache the result: a snapshot may replace the state. */
  get namedRecords(): RecordReader {
    return this.#now.namedRecords;
  }
  /** Calls `listener` when named records may have changed. The returned function removes it. */
  onRecordChange(listener: () => void): () => void {
    this.#recordListeners.add(listener);
    return () => this.#recordListeners.delete(listener);
  }
  /** Checks an operation against the permissions in the local state. Returns the error, or undefined if permitted. */
  refusalOf(caller: Identity, operation: Command["operation"]): RefusalName | undefined {
    return this.auth.enabled ? refusalOfOperation(this.#now, caller, operation) : undefined;
  }
  /** Checks that the caller may read or write all keys of a lease. Returns the error, or undefined if permitted. */
  refusalOfLease(caller: Identity, id: LeaseId, access: "read" | "write"): RefusalName | undefined {
    return this.auth.enabled ? refusalOfLease(this.#now, caller, id, access) : undefined;
  }
  /** The highest version of commands and formats that all members support; see `base/feature-level.ts`. */
  get featureLevel(): number {
    const { cluster, auth, namedRecords, bumps } = this.#now;
    // A restore resets the stored feature level, so the data may use features above that level. In that case, return
    // the level that the data needs. This locks out older releases, which would ignore users or named records.
    if (this.isMigrating || bumps.exists() || namedRecords.version > 0)
      return Math.max(cluster.featureLevel, recordsLevel);
    return auth.isEmpty ? cluster.featureLevel : Math.max(cluster.featureLevel, usersLevel);
  }
  /** Undefined unless the cluster was restored from one that had backups. */
  get lineage(): Lineage | undefined {
    return this.#now.lineage.get();
  }
  /** The cluster version that members agreed on; undefined until it was decided. */
  get clusterVersion(): string | undefined {
    return this.#now.cluster.version;
  }

  sizes(): StateSizes {
    const now = this.#now;
    return {
      totalBytes: this.fileBytes,
      inUseBytes: this.fileBytes - now.pragma("freelist_count") * now.pageBytes,
      keys: now.store.index.live,
    };
  }

  /** Size of the database file, including pages that are still in SQLite's WAL. */
  get fileBytes(): number {
    return this.#now.pragma("page_count") * this.#now.pageBytes;
  }

  /** Commits the open transaction, unless an entry is only partly applied. The caller closes the database. */
  close(): void {
    if (this.#pending === undefined) this.flush();
  }
}

function contextOf(generation: Generation, keys: number): ApplyContext {
  return { ...generation, slice: { keys, left: keys }, copied: { bytes: 0 }, isAwaited: true };
}

function nothing(revision: Revision): ApplyResult {
  return { kind: "nothing", revision };
}

/** The most common read: one key, no options. */
function isPlainGet(request: RangeRequest): boolean {
  return request.rangeEnd.length === 0 && !request.keysOnly && !request.countOnly && !isFiltered(request);
}

function isFiltered(request: RangeRequest): boolean {
  return (
    request.minModRevision !== 0n ||
    request.maxModRevision !== 0n ||
    request.minCreateRevision !== 0n ||
    request.maxCreateRevision !== 0n
  );
}

/**
 * The replicated state. Applies committed entries in order, returns their results, and serves reads.
 * Deterministic: no clock, no randomness. Only this class writes to the database.
 *
 * The getters for subjects (`keys`, `leases`, `auth`, `cluster`, …) return parts of the current generation, which a
 * snapshot or a restore replaces. Do not store them, or keep them across an `await`. Keep the state machine instead.
 */
import type { Database } from "bun:sqlite";
import { assert } from "../base/assert";
import { emptyBytes } from "../base/bytes";
import type { ConfigurationChange } from "../consensus/types";
import type { RefusalName } from "../base/errors";
import {
  exactReplayLevel,
  firstLevel,
  guardedFormat,
  guardedFormatLevel,
  newestLevel,
  recordsLevel,
  timeGoesBackLevel,
  UnknownLevelError,
  usersLevel,
} from "../base/feature-level";
import type { LeaseId, LogIndex, Revision, Term } from "../base/ids";
import { applyCommitBytes } from "../base/limits";
import type { Command } from "../proto/gen/keelson/command_pb";
import type { AuthTable, Identity } from "./auth/auth-table";
import { refusalOfLease, refusalOfOperation } from "./auth/authorize";
import { type ApplyContext, applyCommand } from "./apply";
import { Generation, LoadingState, RetiredState } from "./database/generation";
import type { Moments } from "./safeguards/moments";
import type { Rollbacks } from "./safeguards/rollbacks";
import type { LeaseOwners } from "./quotas/lease-owners";
import type { QuotaReader } from "./quotas/quota-table";
import { type Conversion, type ConversionStep, type ConversionTarget, waitingStep } from "./mvcc/conversion";
import type { SweepStep } from "./mvcc/sweep";
import { Journal, type JournalReader, type IsDiskFullError } from "./database/position";
import type { ClusterReader } from "./cluster-table";
import type { TokenTable } from "./auth/token-table";
import { isLogin } from "./commands";
import type { Digest } from "./digest";
import { fenceKind, type FenceRecord } from "./fence-record";
import { KeyReader } from "./key-reader";
import type { RecordReader } from "./database/named-records";
import type { Applied, ApplyResult } from "./results";
import type { StandbyReader } from "./standby/standby";
import type { Steps } from "./slices";
import type { LeaseTable } from "./lease/lease-table";
import { afterRemoval, type Lineage } from "./lineage";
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
  #keys: KeyReader;
  readonly #sliceKeys: number;
  readonly #newestLevel: number;
  #aroundCommit: ((commit: () => void) => void) | undefined;
  #guard: CommitGuard = { isRefusal: () => false, mayTry: () => true, committed: () => {} };
  /** The proposal time of the entry being applied, by the proposer's clock. */
  #proposedAtMs = 0;
  #command: Command | undefined;
  #data: Uint8Array = emptyBytes;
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
    this.#keys = new KeyReader(generation, this.#sliceKeys, () => this.pending);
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
    const wasReset = (loaded.generation.migration.resetIndex.get() ?? 0) > this.resetIndex;
    assert(
      position.appliedIndex > this.appliedIndex && (wasReset || position.revision >= this.revision),
      `the state at entry ${position.appliedIndex} is older than the applied index ${this.appliedIndex}`,
    );
    const retired = new RetiredState(this.#now);
    loaded.generation.journal.careful = this.#now.journal.careful;
    loaded.generation.moments.bytesMax = this.#now.moments.bytesMax;
    this.#pending = undefined;
    this.#command = undefined;
    this.#data = emptyBytes;
    this.#now = loaded.generation;
    this.#context = contextOf(loaded.generation, this.#sliceKeys);
    this.#keys = new KeyReader(loaded.generation, this.#sliceKeys, () => this.pending);
    this.#recordsChanged();
    return retired;
  }

  /** The open database; only this class writes to it. */
  get database(): Database {
    return this.#now.database;
  }
  /** What is committed to the database, and what is not yet. */
  get journal(): JournalReader {
    return this.#now.journal;
  }
  get keys(): KeyReader {
    return this.#keys;
  }
  /** Old revisions for watchers. */
  get history(): History {
    return this.#now.history;
  }
  /** The MVCC store, for reading only. Its key index may reflect a partly applied entry. */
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
  /** The digest of all applied entries and their outcomes. Undefined below `digestLevel`. */
  get digest(): string | undefined {
    return this.#now.digest.text;
  }
  /** The current and earlier digests, for comparisons between members. */
  get digests(): Pick<Digest, "mark" | "compare"> {
    return this.#now.digest;
  }
  /** The newest revision that readers see. */
  get revision(): Revision {
    return this.#now.journal.position.revision;
  }
  /**
   * The log index at which a migration last reset the store, or 0. Revisions are used again after a reset, so a revision
   * that is remembered, or sent to another member, is valid only together with this number.
   */
  get resetIndex(): LogIndex {
    return this.#now.migration.resetIndex.get() ?? 0;
  }
  /** An upper bound for the size of any key with its value. */
  get longestRecordBytes(): number {
    return this.store.rows.longestBytes;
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
   * term. Unless the result `isAwaited`, the key-values of its response are not read. `data` is the encoded
   * command, without which the digest differs from that of the other members. A response above `builtBytesMax` is
   * marked as incomplete, which does not change the command's effect.
   *
   * @throws {UnknownLevelError} for a command of a newer feature level. Nothing has changed then.
   */
  apply(
    index: LogIndex,
    term: Term,
    command: Command | undefined,
    isAwaited = true,
    data: Uint8Array = emptyBytes,
    builtBytesMax = Infinity,
  ): Applied {
    this.#expect(index);
    const level = command?.version ?? firstLevel;
    if (level > this.#newestLevel)
      throw new UnknownLevelError(`log entry ${index}`, level, this.#newestLevel);
    this.#command = command;
    this.#data = data;
    this.#context.builtBytesMax = isAwaited ? builtBytesMax : 0;
    this.#context.copied.bytes = 0;
    this.#proposedAtMs = Number(command?.proposedAtMs ?? 0n);
    // The archive omits logins, so they must not change the state that a backup holds.
    const isOmitted = level >= exactReplayLevel && isLogin(command!);
    if (level >= timeGoesBackLevel && !isOmitted) this.#now.proposedAt(this.#proposedAtMs);
    if (command === undefined) return this.#finish(index, term, { kind: "nothing", revision: this.revision });
    const outcome = applyCommand(this.#context, term, command);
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
   * Applies a membership change. `change.context` is an encoded etcdserverpb.Member, or empty. If the
   * result is "refused", the caller must not apply the change to Raft's configuration.
   */
  applyConfiguration(index: LogIndex, term: Term, change: ConfigurationChange): Applied {
    this.#expect(index);
    const { revision } = this;
    const refusal = this.#now.cluster.change(change);
    const lineage = change.type === "remove" && afterRemoval(this.lineage, change.context, revision);
    if (lineage) this.#now.lineage.set(lineage);
    if (refusal === undefined) return this.#finish(index, term, { kind: "configuration", revision });
    return this.#finish(index, term, { kind: "refused", name: refusal, revision });
  }

  /**
   * Continues at a higher revision, and compacts all earlier ones. No entry describes this, so it is only for the sole
   * member of a cluster, which must then truncate its whole log (`member/finish-recovery.ts`).
   */
  skipToRevision(revision: Revision): void {
    assert(!this.pending && revision > this.revision, "the revision can only be raised between entries");
    this.#now.store.publishAdopted(revision);
    this.#now.store.compact(revision);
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
    if (endsAllLogins(result)) this.#now.tokens.expireAll();
    position.appliedIndex = index;
    position.appliedTerm = term;
    this.#now.digest.add(this.#data, this.#command, result);
    this.#command = undefined;
    this.#data = emptyBytes;
    if (this.#now.journal.unflushedBytes >= applyCommitBytes) this.flush();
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
   * If the disk is full, the changes stay uncommitted: `commitRefused` becomes true and `flushedIndex` does not
   * advance. Reads still work. Further entries can be applied once {@link redoWrites} has returned true.
   */
  flush(): void {
    assert(this.#pending === undefined, "cannot commit while an entry is being applied");
    const { journal } = this.#now;
    const guard = this.#guard;
    if (journal.isRedoingWrites || (journal.commitRefused && !guard.mayTry())) return;
    this.#now.digest.save();
    this.#now.writers.save();
    this.#now.moments.save();
    if (this.featureLevel >= guardedFormatLevel) journal.raiseFormat(guardedFormat);
    if (!journal.writes) return journal.commit();
    this.#now.store.committing();
    if (this.#aroundCommit === undefined) journal.commit(guard.isRefusal);
    else this.#aroundCommit(() => journal.commit(guard.isRefusal));
    // If the disk was full, SQLite has rolled the transaction back. Start to redo the lost writes now. One call of
    // `redoWrites` usually redoes them all.
    if (journal.commitRefused) this.redoWrites();
    else guard.committed();
  }

  /** Like {@link flush}, but adds a commit to SQLite's WAL even if nothing has changed. */
  flushEvenIfUnchanged(): void {
    this.#now.journal.rewriteFormat();
    this.flush();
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

  /** True if physical compaction has work left. */
  get compactionPending(): boolean {
    return this.#now.sweep.pending || this.#now.moments.hasLeftovers;
  }

  /** Runs one step of physical compaction. It removes at most `rowsMax` key versions. */
  compactionStep(rowsMax: number): SweepStep {
    if (this.#pending !== undefined || this.journal.isRedoingWrites)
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

  get conversion(): Pick<
    Conversion,
    "isPending" | "isResizing" | "isResealed" | "progress" | "resealedShare" | "deferredRows" | "lateBytes"
  > {
    return this.#now.conversion;
  }

  /**
   * Runs one step of row conversion. If `rowsMax` is 0, `target` takes effect for new rows, but no row is rewritten.
   */
  conversionStep(target: ConversionTarget, rowsMax: number, bytesMax: number): ConversionStep {
    if (this.#pending !== undefined || this.journal.isRedoingWrites) return waitingStep;
    const { conversion, journal, store } = this.#now;
    conversion.want(target);
    if (conversion.hasRowsLeft) return rowsMax === 0 ? waitingStep : conversion.step(rowsMax, bytesMax);
    const unused = conversion.unusedDictionary;
    if (unused !== undefined) {
      // Commit first. Otherwise a full disk could roll back the transaction and restore rows that need the dictionary.
      this.flush();
      if (journal.commitRefused) return waitingStep;
      store.rows.dictionaries.remove(unused);
    }
    return { ...waitingStep, waiting: false };
  }

  /** Releases up to `pagesMax` free SQLite pages to the file system. Returns true if no free pages remain. */
  vacuumStep(pagesMax: number): boolean {
    if (this.#pending !== undefined || this.journal.isRedoingWrites) return false;
    const pages = Math.max(1, Math.floor(pagesMax));
    this.#now.journal.write(pages * this.#now.pageBytes);
    this.#now.database.run(`PRAGMA incremental_vacuum(${pages})`);
    return this.#now.pragma("freelist_count") === 0;
  }

  /** Named moments. */
  get moments(): Pick<Moments, "list" | "usageOf" | "read" | "forecast" | "bytesMax"> {
    return this.#now.moments;
  }
  /** Puts that will be rolled back unless they are confirmed in time. */
  get rollbacks(): Pick<Rollbacks, "get" | "list" | "applies" | "leaseOf"> {
    return this.#now.rollbacks;
  }

  get quotas(): QuotaReader {
    return this.#now.quotas;
  }
  get leaseOwners(): Pick<LeaseOwners, "of"> {
    return this.#now.leaseOwners;
  }

  get leases(): Pick<LeaseTable, "size" | "info" | "each" | "keysOf"> {
    return this.#now.leases;
  }
  get cluster(): ClusterReader {
    return this.#now.cluster;
  }
  /** The import of another cluster's history. */
  get migration(): Pick<Generation["migration"], "disablesAuth" | "isRunning" | "status"> {
    return this.#now.migration;
  }
  get standby(): StandbyReader {
    return this.#now.standby;
  }
  /** The responses of idempotent writes. */
  get storedResults(): Pick<Generation["kept"], "has" | "lastMs"> {
    return this.#now.kept;
  }
  /** When revisions were stored. To show a time to users, use `standby.writtenAtMs`, which omits late arrivals. */
  get times(): Pick<Generation["times"], "timeOf" | "revisionAt"> {
    return this.#now.times;
  }
  /** Users, roles and permissions. */
  get auth(): AuthTable {
    return this.#now.auth;
  }
  get tokens(): Pick<TokenTable, "clockMs" | "count" | "get"> {
    return this.#now.tokens;
  }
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
    const { cluster, auth, namedRecords, bumps, migration } = this.#now;
    // A restore resets the stored feature level, so the data may use features above that level. In that case, return
    // the level that the data needs. This locks out older releases, which would ignore users or named records.
    if (migration.isRunning || bumps.exists() || namedRecords.version > 0)
      return Math.max(cluster.featureLevel, recordsLevel);
    return auth.isEmpty ? cluster.featureLevel : Math.max(cluster.featureLevel, usersLevel);
  }
  /** Undefined unless the cluster was restored or has had a forced recovery. */
  get lineage(): Lineage | undefined {
    return this.#now.lineage.get();
  }

  get fence(): FenceRecord | undefined {
    return this.#now.settings.value(fenceKind).get();
  }
  /** Does nothing while the database takes no writes, so the caller must check {@link fence} and try again. */
  saveFence(fence: FenceRecord | undefined): void {
    if (this.#pending !== undefined || this.journal.isRedoingWrites) return;
    const stored = this.#now.settings.value(fenceKind);
    if (fence === undefined) stored.remove();
    else stored.set(fence);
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
    this.#now.store.rows.storeQueued();
    return this.#now.pragma("page_count") * this.#now.pageBytes;
  }

  /** Commits the open transaction, unless an entry is only partly applied. The caller closes the database. */
  close(): void {
    if (this.#pending === undefined) this.flush();
  }
}

function contextOf(generation: Generation, keys: number): ApplyContext {
  return { ...generation, slice: { keys, left: keys }, copied: { bytes: 0 }, builtBytesMax: Infinity };
}

/** Whether authentication was disabled, or a migration has replaced all users. */
function endsAllLogins(result: ApplyResult): boolean {
  if (result.kind === "auth") return result.change.case === "disable";
  return result.kind === "migration" && result.batch?.auth !== undefined;
}

/**
 * Background work of a member: commits and checkpoints the database, truncates the log, removes compacted
 * rows, defragments, and runs automatic compaction.
 */
import { join } from "node:path";
import { GrpcCode, refuse, StoreError } from "../../base/errors";
import type { LogIndex, Revision, Term } from "../../base/ids";
import type { Command } from "../../proto/gen/keelson/command_pb";
import type { StateMachine } from "../../state/state-machine";
import { DatabaseFullError, DatabaseJobError } from "../../storage/jobs/jobs";
import { isDiskFull } from "../../storage/disk-full";
import type { DurableLog } from "../../storage/wal/types";
import { startAutoCompaction } from "./auto-compaction";
import { Checkpoints } from "./checkpoints";
import { Commits } from "./commit-retries";
import { scratchName } from "../data-directory";
import type { MemberOptions } from "../options";
import type { SpaceGuard } from "../space/space-guard";
import type { CancelTimer, Clock, DatabaseImage, DatabaseJobs, Ports, SnapshotFile } from "../../ports";

/** What housekeeping needs from its member. */
interface HousekeepingHost {
  readonly state: StateMachine;
  readonly options: Pick<
    MemberOptions,
    | "applyCommitIntervalMs"
    | "autoCompaction"
    | "bounds"
    | "catchupEntries"
    | "checkpointEntries"
    | "compactionBatchRows"
    | "compactionPauseMs"
    | "dataDirectory"
    | "observer"
  >;
  readonly space: Pick<SpaceGuard, "isShort" | "measureDatabase">;
  readonly revision: Revision;
  readonly isLeader: boolean;
  write(operation: Command["operation"]): Promise<unknown>;
}

interface HousekeepingParts {
  readonly member: HousekeepingHost;
  readonly log: DurableLog;
  /** Bytes written to the Raft log since the member started. Used to estimate how much SQLite has written. */
  readonly loggedBytes: () => number;
  readonly ports: Ports;
  readonly jobs: DatabaseJobs;
  /** The log keeps all entries after this index, because a follower that installs a snapshot needs them. */
  readonly keepFrom: () => LogIndex | undefined;
  /** Called when entries may be applied again. */
  readonly wake: () => void;
  readonly logTruncated: (index: LogIndex, term: Term | undefined) => void;
  readonly report: (level: "info" | "warn", message: string, fields?: Record<string, unknown>) => void;
  readonly fatal: (error: unknown) => void;
}

/** An estimate of how many bytes SQLite rewrites when compaction removes one row. */
const removedRowBytes = 1024;
/** How many free pages one defragmentation step releases to the file system. */
const vacuumPages = 64;
const vacuumPauseMs = 1;
/**
 * How many rows one step of physical compaction scans. With the default options, a pause of 1 ms follows. Smaller steps
 * would miss the configured rate, because timers cannot wait less than 1 ms.
 */
const compactionStepRows = 100;
/** How long physical compaction pauses while an open read still needs the rows that it would remove. */
const pinnedPauseMs = 200;
/** How long compaction and defragmentation pause when the disk is too full to commit the database. */
const noSpacePauseMs = 1_000;
/**
 * How often the database commits while nothing is written. This is needed because reads also open a SQLite transaction,
 * and only a commit ends it.
 */
const idleFlushMs = 1_000;
/** Applying entries may have to wait for a SQLite checkpoint. This is how often to check whether it can resume. */
const holdPollMs = 1;

/** Lets the caller of a long operation receive progress reports and cancel the operation. */
export interface WorkContext {
  progress(done: number, total: number): void;
  readonly canceled: boolean;
}

interface Waiter extends PromiseWithResolvers<void> {
  readonly by: WorkContext | undefined;
}

/** Reports the progress to the waiting callers, and rejects those that canceled. */
function reportProgress(waiters: Waiter[], done: number, total: number): void {
  for (const waiter of waiters.splice(0)) {
    if (waiter.by?.canceled === true) waiter.reject(refuse("canceled"));
    else {
      waiter.by?.progress(done, total);
      waiters.push(waiter);
    }
  }
}

export class Housekeeping {
  /** The log keeps all entries after this index, because they are not archived yet. */
  keepForArchive: LogIndex | undefined;
  readonly #parts: HousekeepingParts;
  readonly #clock: Clock;
  readonly #commits: Commits;
  readonly #checkpoints: Checkpoints;
  #jobs: DatabaseJobs;
  #stopped = false;
  #flushTimer: CancelTimer | undefined;
  #stopAutoCompaction: CancelTimer = () => {};
  #compacting = false;
  #compactingSinceMs = 0;
  /** Callers that wait until all compacted rows are removed. */
  readonly #compactionWaiters: Waiter[] = [];
  #compactedRows = 0;
  /** Ids of the moments (named revisions) that were dropped for lack of space. Kept to log each loss only once. */
  #lostMoments: readonly number[] = [];
  #vacuuming = false;
  /**
   * True if a compaction requested the current defragmentation. In that case it runs even if no caller waits for it.
   */
  #vacuumAfterCompaction = false;
  #vacuumedBytes = 0;
  readonly #vacuumWaiters: Waiter[] = [];
  #holdPolled = false;

  constructor(parts: HousekeepingParts) {
    this.#parts = parts;
    this.#clock = parts.ports.clock;
    this.#jobs = parts.jobs;
    this.#commits = new Commits({
      state: parts.member.state,
      ports: parts.ports,
      diskIsFull: () => isDiskFull(parts.ports.disk, join(parts.member.options.dataDirectory, scratchName)),
      coveredIndex: () => this.#jobs.coveredIndex,
      changed: (refused) => this.#commitsChanged(refused),
      defer: (work) =>
        this.#clock.defer(() => {
          if (!this.#stopped) this.#runOrFail(work);
        }),
      wake: parts.wake,
    });
    this.#checkpoints = new Checkpoints({
      state: parts.member.state,
      options: parts.member.options,
      clock: this.#clock,
      jobs: () => this.#jobs,
      isDiskShort: () => parts.member.space.isShort,
      loggedBytes: parts.loggedBytes,
      truncateLog: (coveredIndex) => this.#truncateLog(coveredIndex),
      wake: parts.wake,
      warn: (message, fields) => parts.report("warn", message, fields),
      fatal: parts.fatal,
    });
  }

  start(): void {
    const { member } = this.#parts;
    this.#tickCheckpoints();
    this.#flushWhenIdle();
    if (member.state.compactionPending) this.compact();
    const { autoCompaction } = member.options;
    if (autoCompaction === undefined) return;
    this.#stopAutoCompaction = startAutoCompaction(autoCompaction, this.#clock, {
      isLeader: () => member.isLeader,
      get revision() {
        return member.revision;
      },
      compact: async (revision) => {
        await member.write({
          case: "compaction",
          value: { $typeName: "etcdserverpb.CompactionRequest", revision: BigInt(revision), physical: false },
        });
      },
      report: (message, fields) => this.#parts.report("info", message, fields),
    });
  }

  #commitsChanged(refused: boolean): void {
    const { report, wake } = this.#parts;
    if (refused)
      return report("warn", "no room for a commit of the database: entries wait in memory and in the log");
    report("info", "the database has room again");
    wake();
  }

  /** True while applying entries is paused because the disk is too full to commit the database. */
  get waitsForSpace(): boolean {
    return this.#commits.areFull;
  }

  /**
   * True while no entry may be applied, because the database must not be written. The consensus loop is woken
   * when applying may continue.
   */
  get holding(): boolean {
    const { wake } = this.#parts;
    if (!this.#jobs.holding) return this.#commits.holding;
    if (!this.#holdPolled) {
      this.#holdPolled = true;
      this.#clock.after(holdPollMs, () => {
        this.#holdPolled = false;
        wake();
      });
    }
    return true;
  }

  /** Called when entries were applied. Schedules the commit of the open SQLite transaction. */
  applied(): void {
    if (this.#flushTimer !== undefined) return;
    const { member } = this.#parts;
    this.#flushTimer = this.#clock.after(member.options.applyCommitIntervalMs, () => {
      // Defer the database commit, because it blocks. If a turn of the consensus loop is already scheduled, that turn
      // runs first and starts syncing the Raft log. The log sync and the commit then run in parallel.
      this.#clock.defer(() => {
        this.#flushTimer = undefined;
        this.#runOrFail(() => this.#flush());
      });
    });
  }

  #flush(): void {
    const { member } = this.#parts;
    if (this.#stopped) return;
    if (member.state.pending || this.#jobs.holding) return this.applied();
    member.state.flush();
    member.space.measureDatabase();
    this.#checkpoints.committed();
  }

  #flushWhenIdle(): void {
    const { member } = this.#parts;
    this.#clock.after(idleFlushMs, () => {
      if (this.#stopped) return;
      if (member.state.flushable) this.#runOrFail(() => this.#flush());
      this.#flushWhenIdle();
    });
  }

  #tickCheckpoints(): void {
    this.#clock.after(1_000, () => {
      if (this.#stopped) return;
      this.#checkpoints.tick();
      this.#tickCheckpoints();
    });
  }

  async #truncateLog(coveredIndex: LogIndex): Promise<void> {
    const { log, member, keepFrom, logTruncated } = this.#parts;
    const behind = coveredIndex - member.options.catchupEntries;
    const truncateIndex = Math.min(behind, keepFrom() ?? behind, this.keepForArchive ?? behind);
    if (truncateIndex <= log.firstIndex || this.#stopped) return;
    const term = log.term(truncateIndex);
    await log.cut(truncateIndex);
    logTruncated(truncateIndex, term);
  }

  /** Starts physical compaction, which deletes the database rows of compacted revisions. It pauses between batches. */
  compact(): void {
    if (this.#compacting) return;
    this.#compacting = true;
    this.#compactingSinceMs = this.#clock.monotonicMs();
    this.#compactedRows = 0;
    this.#compactionStep(0);
  }

  /**
   * Runs one step of physical compaction after `pauseMs`. A step blocks writes, so it scans at most
   * `compactionStepRows` rows, even if the option `compactionBatchRows` is larger. To keep the configured rate, pauses
   * are scaled too: a step with a tenth of the configured rows is followed by a tenth of the configured pause.
   */
  #compactionStep(pauseMs: number): void {
    const { member } = this.#parts;
    const { compactionBatchRows, compactionPauseMs } = member.options;
    const rows = Math.min(compactionStepRows, compactionBatchRows);
    const nextPauseMs = (compactionPauseMs * rows) / compactionBatchRows;
    this.#clock.after(pauseMs, () => {
      this.#runOrFail(() => {
        if (this.#stopped) return;
        if (member.state.commitRefused) return this.#compactionStep(noSpacePauseMs);
        if (this.#jobs.holding || member.state.pending) return this.#compactionStep(nextPauseMs);
        const { observer } = member.options;
        const startedAtMs = this.#clock.monotonicMs();
        const step = member.state.compactionStep(rows);
        observer?.compactionStep(this.#clock.monotonicMs() - startedAtMs, step.removed);
        this.applied();
        this.#compactedRows += step.removed;
        this.#checkpoints.rewrote(step.removed * removedRowBytes);
        reportProgress(this.#compactionWaiters, this.#compactedRows, 0);
        if (!step.done) return this.#compactionStep(step.waiting ? pinnedPauseMs : nextPauseMs);
        this.#compacting = false;
        this.#reportLostMoments();
        const tookMs = this.#clock.monotonicMs() - this.#compactingSinceMs;
        observer?.compactionEnded(tookMs);
        // etcd's text and field names, which scripts wait for.
        this.#parts.report("info", "finished scheduled compaction", {
          "compact-revision": member.state.compactedRevision,
          "number-of-keys-compacted": this.#compactedRows,
          tookMs: Math.round(tookMs),
        });
        for (const { resolve } of this.#compactionWaiters.splice(0)) resolve();
        this.#vacuumAfterCompaction = true;
        this.#vacuum();
      });
    });
  }

  #reportLostMoments(): void {
    const { moments } = this.#parts.member.state;
    const lost = moments.list().filter((moment) => moments.usageOf(moment).lost);
    for (const { id, name } of lost) {
      if (this.#lostMoments.includes(id)) continue;
      this.#parts.report("warn", "a named moment was given up: moments need more than a tenth of the quota", {
        moment: name,
      });
    }
    this.#lostMoments = lost.map(({ id }) => id);
  }

  /**
   * Resolves when physical compaction is done. Rejects if the member stops or the caller cancels. Canceling does not
   * stop the compaction. Progress is reported in rows.
   */
  async compactionFinished(by?: WorkContext): Promise<void> {
    if (this.#compacting) await this.#wait(this.#compactionWaiters, by);
  }

  /**
   * Returns all free pages to the file system, a few at a time. Rejects if the member stops or the caller cancels.
   * Canceling stops the defragmentation unless somebody else has requested it too. Progress is reported in bytes.
   */
  async defragment(by?: WorkContext): Promise<void> {
    const ended = this.#parts.member.options.observer?.defragmentationBegins();
    try {
      this.#vacuum();
      await this.#wait(this.#vacuumWaiters, by);
    } finally {
      ended?.();
    }
  }

  #wait(waiters: Waiter[], by: WorkContext | undefined): Promise<void> {
    if (this.#stopped) throw refuse("stopped");
    const waiter: Waiter = { ...Promise.withResolvers<void>(), by };
    waiters.push(waiter);
    return waiter.promise;
  }

  #vacuum(): void {
    if (this.#vacuuming) return;
    this.#vacuuming = true;
    this.#vacuumedBytes = 0;
    this.#vacuumStep();
  }

  #vacuumStep(pauseMs = vacuumPauseMs): void {
    const { member } = this.#parts;
    this.#clock.after(pauseMs, () => {
      this.#runOrFail(() => {
        if (this.#stopped) return;
        if (member.state.commitRefused) return this.#vacuumStep(noSpacePauseMs);
        if (this.#jobs.holding || member.state.pending) return this.#vacuumStep();
        reportProgress(this.#vacuumWaiters, this.#vacuumedBytes, this.#vacuumedBytes + this.#freeBytes());
        if (this.#vacuumWaiters.length === 0 && !this.#vacuumAfterCompaction) {
          this.#vacuuming = false;
          return;
        }
        const before = this.#freeBytes();
        const done = member.state.vacuumStep(vacuumPages);
        this.applied();
        const returnedBytes = Math.max(0, before - this.#freeBytes());
        this.#vacuumedBytes += returnedBytes;
        this.#checkpoints.rewrote(returnedBytes);
        reportProgress(this.#vacuumWaiters, this.#vacuumedBytes, this.#vacuumedBytes + this.#freeBytes());
        if (!done) return this.#vacuumStep();
        this.#vacuuming = false;
        this.#vacuumAfterCompaction = false;
        for (const { resolve } of this.#vacuumWaiters.splice(0)) resolve();
      });
    });
  }

  #freeBytes(): number {
    const { totalBytes, inUseBytes } = this.#parts.member.state.sizes();
    return totalBytes - inUseBytes;
  }

  /**
   * Opens a point-in-time view of the database file without copying it, see {@link DatabaseJobs.holdImage}. The
   * caller must close it.
   */
  holdImage(behindAllowed = false): Promise<DatabaseImage> {
    return this.#withRefusals(() => this.#jobs.holdImage(behindAllowed));
  }

  async #withRefusals<Outcome>(work: () => Promise<Outcome>): Promise<Outcome> {
    try {
      return await work();
    } catch (error) {
      if (this.#stopped) throw refuse("stopped");
      if (error instanceof DatabaseFullError) {
        throw new StoreError(GrpcCode.resourceExhausted, `no room for a snapshot: ${error.message}`);
      }
      // An error other than DatabaseJobError means that a commit failed and its transaction is lost. The
      // process must end and apply the log again.
      if (!(error instanceof DatabaseJobError)) this.#parts.fatal(error);
      throw error;
    }
  }

  /** Checks a snapshot that was received from another member. */
  examineSnapshotFile(path: string): Promise<SnapshotFile> {
    return this.#jobs.examineSnapshotFile(path);
  }

  /** Ends all work on the database files. Called before a snapshot replaces the state. */
  async releaseJobs(reason: string): Promise<void> {
    await Promise.all([this.#checkpoints.running, this.#jobs.close(reason)]);
  }

  /** Called when a snapshot has replaced the state. Switches the background work to the new database. */
  useJobs(jobs: DatabaseJobs): void {
    this.#jobs = jobs;
    if (this.#parts.member.state.compactionPending) this.compact();
  }

  /** How much the database file may grow when the next checkpoint copies SQLite's WAL into it. */
  get checkpointBytes(): number {
    const { state } = this.#parts.member;
    return this.#jobs.coveredIndex < state.flushedIndex ? this.#jobs.walBytes : 0;
  }

  #runOrFail(work: () => void): void {
    try {
      work();
    } catch (error) {
      this.#parts.fatal(error);
    }
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    this.#flushTimer?.();
    this.#stopAutoCompaction();
    for (const { reject } of [...this.#compactionWaiters.splice(0), ...this.#vacuumWaiters.splice(0)]) {
      reject(refuse("stopped"));
    }
    await Promise.all([this.#checkpoints.running, this.#jobs.close()]);
  }
}

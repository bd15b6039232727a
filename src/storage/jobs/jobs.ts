/**
 * Runs slow database work in Workers, off the event loop: SQLite checkpoints, copy-on-write images of the database
 * file, and integrity checks.
 */
import type { Database } from "bun:sqlite";
import { closeSync, statSync } from "node:fs";
import { dirname } from "node:path";
import { attempt } from "../../base/attempt";
import { messageOf } from "../../base/errors";
import type { LogIndex } from "../../base/ids";
import { diskReserveBytes } from "../../base/limits";
import type { DatabaseImage, DatabaseJobs, GraftOutcome, MayPace, RowReader, SnapshotFile } from "../ports";
import type { ReportProgress } from "../../base/ports";
import { keysOf } from "../../state/database/sealer";
import type { RestoreEntry } from "../../state/restore/graft";
import type { StateMachine } from "../../state/state-machine";
import { systemDisk } from "../disk";
import type { CheckpointJob, CheckpointOutcome, ErasureProgress, HeldFile } from "./checkpoint-worker";
import type { GraftJob } from "./graft-worker";
import { type HeldImage, heldImage } from "./image";
import { DatabaseFullError, DatabaseJobError, JobThread } from "./job-thread";
import type { ExaminedFile, ReadingJob } from "./reading-worker";
import type { ScrubJob } from "./scrub-worker";

/** The page size with which `storage/sqlite.ts` creates databases. */
const pageBytes = 4096;
/**
 * When SQLite's WAL grows beyond this size, a RESTART checkpoint makes SQLite reuse the file from the beginning. That
 * takes some milliseconds, during which no entry can be applied.
 */
const walBytesMax = 32 * 1024 ** 2;
/** How long a RESTART checkpoint waits for readers at most. */
const restartTimeoutMs = 20;
/** How long `holdImage` keeps trying to checkpoint the whole WAL. Readers or a partly applied entry can delay that. */
const completeTimeoutMs = 10_000;
/** An erasure syncs after this many pages. A larger sync would delay the syncs of the Raft log. */
const erasedPagesMax = 1_024;
const erasePauseMs = 10;
/** A checkpoint is not paced if that would take less time than this, because so few writes hardly delay the log. */
const burstMsMax = 40;
/** Pacing ends after this time, because SQLite's WAL grows meanwhile. */
const pacingMsMax = 3_000;

const unpaced: MayPace = () => false;

/**
 * Starts the checkpoint Worker for the database of `state`, whose file is at `path`. While a copy-on-write image is
 * open, checkpoints copy pages before overwriting them. These copies should leave `reserveBytes` of the disk free.
 */
export function startDatabaseJobs(
  path: string,
  state: StateMachine,
  reserveBytes: number = diskReserveBytes,
): DatabaseJobs {
  return new WorkerJobs(path, state, reserveBytes);
}

type TaskWorker = Pick<JobThread<unknown>, "close">;

class WorkerJobs implements DatabaseJobs {
  pacedMs = 0;
  readonly #worker: JobThread<CheckpointJob>;
  /** Resolves when the Worker has opened its files. Opening is tried again after a failure. */
  #opened: Promise<void> | undefined;
  readonly #disk = systemDisk();
  readonly #images = new Set<HeldImage>();
  /** The Workers that run beside the checkpoint Worker, each for one image, check or graft. */
  readonly #taskWorkers = new Set<TaskWorker>();
  #imageId = 0;
  #covered: LogIndex = 0;
  #holding = false;
  #closedBecause: string | undefined;
  /** The error of a failed checkpoint or sync that must not be retried. Once this is set, no more checkpoints run. */
  #broken: unknown = undefined;
  /** The last checkpoint queued. They run one at a time. */
  #last: Promise<unknown> = Promise.resolve();
  /** The number of queued tasks for which a caller waits. Nothing is paced meanwhile. */
  #awaitedTasks = 0;

  constructor(
    readonly path: string,
    readonly state: StateMachine,
    readonly reserveBytes: number,
  ) {
    this.#worker = new JobThread(new Worker(new URL("./checkpoint-worker.ts", import.meta.url)));
    // Opens the files early, in case file descriptors run out later. After a failure the next checkpoint tries again.
    this.#open().catch(() => {});
  }

  #open(): Promise<void> {
    this.#opened ??= this.#worker.run<number>({ kind: "open", path: this.path }).then(
      (descriptor) => closeWith(this.state.database, descriptor),
      (error: unknown) => {
        this.#opened = undefined;
        throw error;
      },
    );
    return this.#opened;
  }

  get coveredIndex(): LogIndex {
    return this.#covered;
  }
  get holding(): boolean {
    return this.#holding;
  }
  get isBroken(): boolean {
    return this.#broken !== undefined;
  }
  get walBytes(): number {
    // The size only serves to estimate the work of a checkpoint, so an error is ignored.
    return attempt(() => statSync(`${this.path}-wal`).size) ?? 0;
  }

  checkpoint(mayPace = unpaced): Promise<LogIndex> {
    return this.#queue(() =>
      this.#closedBecause === undefined ? this.#checkpoint(mayPace) : Promise.resolve(this.#covered),
    );
  }

  /** Checkpoints and then creates an image, as one queued task, so that no other checkpoint can run in between. */
  holdImage(behindAllowed = false): Promise<DatabaseImage> {
    return this.#queueAwaited(async () => {
      const after = await this.#completePass(behindAllowed);
      const id = ++this.#imageId;
      const held = await this.#worker.run<HeldFile>({ kind: "hold", id, after });
      this.#check();
      const worker = this.#startReadingWorker();
      const image: HeldImage = heldImage(held, worker, (reason) => {
        this.#images.delete(image);
        this.#end(worker, reason);
        void this.#queue(() => this.#worker.run({ kind: "release", id }));
      });
      this.#images.add(image);
      return image;
    });
  }

  /**
   * Repeats checkpoints until all of SQLite's WAL is in the database file. If `behindAllowed` is false, also repeats
   * until the file contains every entry that was applied before this call.
   */
  async #completePass(behindAllowed: boolean): Promise<CheckpointOutcome> {
    const wanted = behindAllowed ? 0 : this.state.appliedIndex;
    const deadlineMs = performance.now() + completeTimeoutMs;
    for (;;) {
      this.#check();
      const outcome = await this.#pass();
      if (outcome.complete && this.state.journal.flushedIndex >= wanted) return outcome;
      if (this.state.journal.commitRefused && !behindAllowed) {
        throw new DatabaseFullError("the last commit is waiting for disk space");
      }
      if (performance.now() >= deadlineMs) {
        throw new DatabaseJobError("open readers are blocking a checkpoint of the database; try again");
      }
      await Bun.sleep(restartTimeoutMs);
    }
  }

  async examineSnapshotFile(path: string): Promise<SnapshotFile> {
    this.#check();
    const worker = this.#startReadingWorker();
    try {
      return { path, ...(await worker.run<ExaminedFile>({ kind: "examine", file: path })) };
    } finally {
      this.#end(worker, "the job has finished");
    }
  }

  openRowReader(): RowReader {
    this.#check();
    const { path } = this;
    const worker = new JobThread<ScrubJob>(new Worker(new URL("./scrub-worker.ts", import.meta.url)));
    const task: TaskWorker = {
      close(reason) {
        // Close the connection explicitly, because the Worker would otherwise exit with the connection still open.
        void Promise.allSettled([worker.run({ kind: "close" })]);
        worker.close(reason);
      },
    };
    this.#taskWorkers.add(task);
    return {
      rows: (after, last) => worker.run({ kind: "rows", path, after, last }),
      totals: () => worker.run({ kind: "totals", path }),
      close: () => this.#end(task, "the job has finished"),
    };
  }

  async graft(entry: RestoreEntry, staged: string, to: string): Promise<GraftOutcome> {
    this.#check();
    const worker = new JobThread<GraftJob>(new Worker(new URL("./graft-worker.ts", import.meta.url)));
    this.#taskWorkers.add(worker);
    try {
      return await worker.run<GraftOutcome>({
        entry,
        staged,
        running: this.path,
        to,
        keys: keysOf(this.state.database).shared,
      });
    } finally {
      this.#end(worker, "the job has finished");
    }
  }

  #end(worker: TaskWorker, reason: string): void {
    this.#taskWorkers.delete(worker);
    worker.close(reason);
  }

  #startReadingWorker(): JobThread<ReadingJob> {
    const worker = new JobThread<ReadingJob>(new Worker(new URL("./reading-worker.ts", import.meta.url)));
    this.#taskWorkers.add(worker);
    return worker;
  }

  async close(reason = "the member is shutting down"): Promise<void> {
    this.#closedBecause ??= reason;
    for (const image of this.#images) image.close(this.#closedBecause);
    for (const worker of this.#taskWorkers) worker.close(this.#closedBecause);
    await this.#last;
    await this.#worker.run({ kind: "close" }).catch(() => {});
    this.#worker.close(this.#closedBecause);
  }

  #check(): void {
    if (this.#closedBecause !== undefined) throw new DatabaseJobError(this.#closedBecause);
  }

  #queue<Outcome>(job: () => Promise<Outcome>): Promise<Outcome> {
    const outcome = this.#last.then(job);
    this.#last = outcome.catch(() => {});
    return outcome;
  }

  #queueAwaited<Outcome>(job: () => Promise<Outcome>): Promise<Outcome> {
    this.#awaitedTasks++;
    return this.#queue(job).finally(() => this.#awaitedTasks--);
  }

  /** Wraps `mayPace`, so that pacing also stops for a waiting task, at shutdown, and after `pacingMsMax`. */
  #limited(mayPace: MayPace): MayPace {
    const endMs = performance.now() + pacingMsMax;
    return () =>
      mayPace() && this.#awaitedTasks === 0 && this.#closedBecause === undefined && performance.now() < endMs;
  }

  /**
   * Copies most of SQLite's WAL to the database file, and writes it to the disk at a limited rate. The ordinary
   * checkpoint that follows then has little to sync. Each round copies what was committed during the previous one.
   */
  async #copyAhead(mayPace: MayPace): Promise<void> {
    for (let previousMs = Infinity; mayPace() && !this.state.pending;) {
      this.state.flush();
      try {
        const pacedMs = await this.#runCheckpointJob<number>({ kind: "pin" });
        const isWorthwhile = pacedMs > burstMsMax && pacedMs < previousMs;
        if (!isWorthwhile || this.state.pending) return;
        previousMs = pacedMs;
        // SQLite syncs the database file only in a checkpoint that copies the whole WAL. This commit is after the pin,
        // so it is left out. It also keeps SQLite from restarting the WAL until a later checkpoint has made that sync.
        this.state.flushEvenIfUnchanged();
        await this.#writeBack("wal", mayPace);
        await this.#runCheckpoint("PASSIVE");
      } finally {
        await this.#worker.run({ kind: "unpin" });
      }
      await this.#writeBack("database", mayPace);
    }
  }

  async #writeBack(file: "wal" | "database", mayPace: MayPace): Promise<void> {
    for (let isDone = false; !isDone && mayPace();) {
      const startedAtMs = performance.now();
      isDone = await this.#runSync<boolean>({ kind: "write-back", file });
      this.pacedMs += performance.now() - startedAtMs;
    }
  }

  async #checkpoint(mayPace: MayPace): Promise<LogIndex> {
    await this.#copyAhead(this.#limited(mayPace));
    const { logPages } = await this.#pass();
    // Under load, PASSIVE checkpoints rarely let SQLite reuse its WAL from the start. So when the WAL is large,
    // transactions are paused for a RESTART checkpoint.
    if (logPages * pageBytes <= walBytesMax) return this.#covered;
    // Under load, they also leave the database file unsynced. Without these two steps, the pause would include writing
    // all of the WAL's pages to the disk.
    await this.#runSync({ kind: "sync" });
    await this.#pass();
    if (!this.state.pending) await this.#whileHolding(() => this.#restart());
    return this.#covered;
  }

  /**
   * Commits the open transaction, and runs `work` while new transactions are paused. No entry may be partly applied.
   */
  async #whileHolding<Outcome>(work: () => Promise<Outcome>): Promise<Outcome> {
    this.#holding = true;
    this.state.holdTransactions(true);
    try {
      this.state.flush();
      return await work();
    } finally {
      this.state.holdTransactions(false);
      this.#holding = false;
    }
  }

  /** Resolves with false if a reader has prevented the restart. */
  async #restart(): Promise<boolean> {
    const index = this.state.journal.flushedIndex;
    const { busy } = await this.#runCheckpoint("RESTART");
    if (!busy) this.#covered = index;
    return !busy;
  }

  async completeCheckpoint(): Promise<void> {
    await this.#queueAwaited(() => this.#committedPass());
  }

  /** Like {@link #completePass}, but also ensures that writes made outside any log entry are committed. */
  async #committedPass(): Promise<void> {
    for (; this.state.pending; this.#check()) await Bun.sleep(1);
    await this.#completePass(false);
    if (this.state.journal.commitRefused)
      throw new DatabaseFullError("the last commit is waiting for disk space");
  }

  async eraseUnusedSpace(progress: ReportProgress, mayPace = unpaced): Promise<void> {
    await this.#queue(async () => {
      await this.#copyAhead(this.#limited(mayPace));
      await this.#committedPass();
      await this.#worker.run({ kind: "begin-erasure" });
    });
    try {
      while (!(await this.#queue(() => this.#eraseStep(progress, this.#limited(mayPace)))))
        await Bun.sleep(this.#images.size > 0 ? 100 * erasePauseMs : erasePauseMs);
    } finally {
      if (this.#closedBecause === undefined)
        await this.#queue(() => this.#worker.run({ kind: "end-erasure" }));
    }
  }

  /** Resolves with true when the erasure is complete. */
  async #eraseStep(progress: ReportProgress, mayPace: MayPace): Promise<boolean> {
    this.#check();
    // The bytes of an image must not change.
    if (this.#images.size > 0) return false;
    await this.#copyAhead(mayPace);
    if (!(await this.#pass()).complete) return false;
    const { leftPages, totalPages } = await this.#erase(mayPace);
    progress(Math.max(0, totalPages - leftPages), totalPages);
    if (leftPages > 0 || this.state.pending) return false;
    // Recently written pages also have copies in SQLite's WAL and in the member's page cache. Those copies could write
    // the erased bytes back to the file. So the last pages are erased while writes are paused. Truncating the WAL then
    // discards both kinds of copies.
    return this.#whileHolding(async () => {
      if (this.state.journal.commitRefused || !(await this.#restart()) || (await this.#erase()).leftPages > 0)
        return false;
      return !(await this.#runCheckpoint("TRUNCATE")).busy;
    });
  }

  async #erase(mayPace = unpaced): Promise<ErasureProgress> {
    const progress = await this.#worker.run<ErasureProgress>({ kind: "erase", pagesMax: erasedPagesMax });
    await this.#writeBack("database", mayPace);
    await this.#runSync({ kind: "sync" });
    return progress;
  }

  #runSync<Outcome>(job: CheckpointJob & { kind: "sync" | "write-back" }): Promise<Outcome> {
    return this.#worker.run<Outcome>(job).catch((error: unknown) => {
      // Callers retry after a DatabaseFullError. A failed sync must not be retried, so it gets another error type.
      this.#broken = new DatabaseJobError(messageOf(error));
      throw this.#broken;
    });
  }

  /**
   * Commits the open SQLite transaction and runs a PASSIVE checkpoint, which does not block writes. `complete` is false
   * if readers prevented some WAL pages from being copied to the database file.
   */
  async #pass(): Promise<CheckpointOutcome & { readonly complete: boolean }> {
    if (!this.state.pending) this.state.flush();
    const index = this.state.journal.flushedIndex;
    const outcome = await this.#runCheckpoint("PASSIVE");
    const complete = !outcome.busy && outcome.checkpointedPages === outcome.logPages;
    if (complete) this.#covered = Math.max(this.#covered, index);
    return { complete, ...outcome };
  }

  #runCheckpoint(mode: "PASSIVE" | "RESTART" | "TRUNCATE"): Promise<CheckpointOutcome> {
    const oldPageBytesMax = this.#images.size === 0 ? 0 : this.#oldPageBytesMax();
    return this.#runCheckpointJob({
      kind: "checkpoint",
      mode,
      busyTimeoutMs: restartTimeoutMs,
      oldPageBytesMax,
    });
  }

  /**
   * Once a checkpoint has failed, all later calls throw the same error, because a retried fsync can report success
   * although data was lost. Only a write that failed for lack of disk space may be retried.
   */
  async #runCheckpointJob<Outcome>(job: CheckpointJob): Promise<Outcome> {
    if (this.#broken !== undefined) throw this.#broken;
    try {
      await this.#open();
      return await this.#worker.run<Outcome>(job);
    } catch (error) {
      if (!(error instanceof DatabaseFullError)) this.#broken = error;
      throw error;
    }
  }

  /**
   * While an image is open, a checkpoint copies pages before overwriting them. Returns how much disk space these copies
   * may use: the free space minus `reserveBytes`, but at least a sixteenth of the free space.
   */
  #oldPageBytesMax(): number {
    try {
      const freeBytes = this.#disk.freeBytes(dirname(this.path));
      return Math.max(freeBytes - this.reserveBytes, freeBytes / 16);
    } catch {
      // The free space is unknown. A limit of 0 may invalidate the open images, but lets the checkpoint proceed.
      return 0;
    }
  }
}

/**
 * Makes `database.close()` also close `descriptor`, a second descriptor of the database file.
 *
 * It must not be closed earlier. Closing any descriptor of a file drops all of the process's locks on that file,
 * including SQLite's. Another program could then consider the database unused and remove its WAL
 * (https://www.sqlite.org/howtocorrupt.html, 2.2).
 */
function closeWith(database: Database, descriptor: number): void {
  const close = database.close.bind(database);
  let open = true;
  database.close = (throwOnError) => {
    close(throwOnError);
    if (open) closeSync(descriptor);
    open = false;
  };
}

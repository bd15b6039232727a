/** Decides when to checkpoint the SQLite database, and when to truncate the Raft log after a checkpoint. */
import type { LogIndex } from "../../base/ids";
import type { DatabaseJobs } from "../../storage/ports";
import type { JournalReader } from "../../state/database/position";
import { DatabaseFullError } from "../../storage/jobs/job-thread";
import type { MemberOptions } from "../options";
import type { Uses } from "../parts";
import { diskIsFull } from "./pause";

interface CheckpointsParts extends Uses<"clock" | "fatal"> {
  readonly state: { readonly journal: Pick<JournalReader, "flushedIndex" | "commitRefused"> };
  readonly options: Pick<MemberOptions, "bounds" | "checkpointEntries" | "observer">;
  readonly jobs: () => Pick<DatabaseJobs, "checkpoint" | "pacedMs">;
  readonly isDiskTight: () => boolean;
  readonly scheduler: { readonly isFlooded: boolean };
  /** Bytes written to the Raft log since startup. Used as an estimate of the bytes written to SQLite's WAL. */
  readonly loggedBytes: () => number;
  /** Removes old Raft log entries. Those up to `coveredIndex` may go: their effects are durable in the database. */
  readonly truncateLog: (coveredIndex: LogIndex) => Promise<void>;
  /** Called after each checkpoint, so that the member resumes applying entries if the checkpoint had paused that. */
  readonly wake: () => void;
  readonly warn: (message: string, fields: Record<string, unknown>) => void;
}

/**
 * A checkpoint is made when this many bytes were logged. A sync of the Raft log waits while the disk writes a
 * checkpoint's pages. So larger checkpoints delay writes for longer, and smaller ones delay them more often.
 */
const checkpointLoggedBytes = 8 * 1024 ** 2;
/**
 * Replaces `checkpointLoggedBytes` once `smallCheckpointPauseMs` have passed, so that only a heavy load causes large
 * checkpoints. There is no pause while some clients flood the member with writes and others use it lightly.
 */
const smallCheckpointLoggedBytes = 1024 ** 2;
const smallCheckpointPauseMs = 500;
/** A checkpoint is also made when compaction or defragmentation has rewritten about this many bytes. */
const checkpointRewrittenBytes = 2 * 1024 ** 2;
/** Pacing protects the latency of client writes, so it stops this long after the last write. */
const quietMs = 1_500;
/** The load counts as heavy when this many logged bytes are not yet checkpointed. */
const pacedLoggedBytesMax = 4 * 1024 ** 2;
/** Pacing stays off for this long after a heavy load, so that it does not resume during a brief drop in the load. */
const heavyLoadMemoryMs = 2_000;
/** {@link Checkpoints.hurry} suspends pacing for this long. */
const hurryMs = 250;
/**
 * The Raft log is truncated each time it has grown by this many bytes. If it were truncated after every checkpoint, a
 * follower would need a snapshot after even a brief absence.
 */
const truncateBytes = 64 * 1024 ** 2;
/** While there are new entries, the log is truncated at least this often. */
const truncateIntervalMs = 60_000;
const tightDiskTruncateIntervalMs = 3_000;
/** The option `checkpointEntries` triggers a truncation only if the previous one was at least this long ago. */
const truncatePauseMs = 30_000;

export class Checkpoints {
  #running: Promise<void> | undefined;
  /** True if the last checkpoint found no disk space. */
  #wasRefused = false;
  #lateAtMs = Infinity;
  #isTruncationDue = false;
  #rewrittenBytes = 0;
  #checkpointedAtBytes = 0;
  #checkpointedAtMs: number;
  /** The number of logged bytes at the start of the last successful checkpoint. */
  #coveredBytes = 0;
  #lastWrite = { loggedBytes: 0, seenAtMs: -Infinity };
  #heavyLoadAtMs = -Infinity;
  #hurriesUntilMs = -Infinity;
  #truncatedAtBytes = 0;
  #truncatedAtMs: number;
  #coveredIndexAtTruncation: LogIndex = 0;

  constructor(private readonly parts: CheckpointsParts) {
    this.#truncatedAtMs = parts.clock.monotonicMs();
    this.#checkpointedAtMs = this.#truncatedAtMs;
  }

  /** Resolves when the running checkpoint has ended. Undefined when none is running. */
  get running(): Promise<void> | undefined {
    return this.#running;
  }

  /** Any other failure stops the member. */
  get pauseReason(): string | undefined {
    if (this.#wasRefused) return diskIsFull;
    const isLate = this.#running !== undefined && this.parts.clock.monotonicMs() > this.#lateAtMs;
    return isLate ? "a checkpoint has been running for over a minute; check the disk" : undefined;
  }

  /** Counts database writes that have no log entry: those of compaction and defragmentation. */
  rewrote(bytes: number): void {
    this.#rewrittenBytes += bytes;
  }

  /** Suspends the pacing. Call this repeatedly while a job that rewrites pages cannot wait for it. */
  hurry(): void {
    this.#hurriesUntilMs = this.parts.clock.monotonicMs() + hurryMs;
  }

  /** Whether checkpoints may write at a limited rate now, so that the syncs of the Raft log need not wait for them. */
  mayPace(): boolean {
    const { clock, state, isDiskTight } = this.parts;
    const nowMs = clock.monotonicMs();
    const hasWrites = nowMs - this.#lastWrite.seenAtMs < quietMs;
    const isBehind = nowMs - this.#heavyLoadAtMs < heavyLoadMemoryMs;
    if (!hasWrites || isBehind || nowMs < this.#hurriesUntilMs) return false;
    return !state.journal.commitRefused && !isDiskTight();
  }

  /** Requests a truncation of the log at the next tick. */
  requestTruncation(): void {
    this.#isTruncationDue = true;
  }

  /** Call this after a commit of the database. */
  committed(): void {
    const loggedBytes = this.parts.loggedBytes();
    this.#isTruncationDue ||= loggedBytes - this.#truncatedAtBytes >= truncateBytes;
    const { scheduler, clock } = this.parts;
    this.#noticeLoad(loggedBytes);
    const isSmall =
      scheduler.isFlooded || clock.monotonicMs() - this.#checkpointedAtMs >= smallCheckpointPauseMs;
    const dueBytes = isSmall ? smallCheckpointLoggedBytes : checkpointLoggedBytes;
    const isDue =
      loggedBytes - this.#checkpointedAtBytes >= dueBytes || this.#rewrittenBytes >= checkpointRewrittenBytes;
    if (!isDue) return;
    // On a tight disk, truncate at every checkpoint. Waiting for another `truncateBytes` could fill the disk.
    this.#isTruncationDue ||= this.parts.isDiskTight();
    this.#start();
  }

  #noticeLoad(loggedBytes: number): void {
    const { scheduler, clock } = this.parts;
    const nowMs = clock.monotonicMs();
    if (loggedBytes > this.#lastWrite.loggedBytes) this.#lastWrite = { loggedBytes, seenAtMs: nowMs };
    if (scheduler.isFlooded || loggedBytes - this.#coveredBytes >= pacedLoggedBytesMax)
      this.#heavyLoadAtMs = nowMs;
  }

  /** Call this once a second. */
  tick(): void {
    const { state, options, clock, isDiskTight } = this.parts;
    const ageMs = clock.monotonicMs() - this.#truncatedAtMs;
    const entries = state.journal.flushedIndex - this.#coveredIndexAtTruncation;
    const pauseMs = options.bounds?.checkpointPauseMs ?? truncatePauseMs;
    const intervalMs = isDiskTight() ? tightDiskTruncateIntervalMs : truncateIntervalMs;
    // If SQLite could not commit because the disk is full, a checkpoint helps: afterwards SQLite can overwrite its WAL
    // instead of growing it.
    const isWanted = entries > 0 || state.journal.commitRefused;
    this.#isTruncationDue ||=
      (entries >= options.checkpointEntries && ageMs >= pauseMs) || (isWanted && ageMs >= intervalMs);
    if (this.#isTruncationDue) this.#start();
  }

  #start(): void {
    this.#running ??= this.#run(this.#isTruncationDue).finally(() => {
      this.#running = undefined;
      this.parts.wake();
    });
  }

  async #run(truncates: boolean): Promise<void> {
    const { options, clock, jobs, loggedBytes, truncateLog, warn, fatal } = this.parts;
    const startedAtMs = clock.monotonicMs();
    this.#lateAtMs = startedAtMs + 60_000;
    this.#rewrittenBytes = 0;
    this.#checkpointedAtBytes = loggedBytes();
    if (truncates) this.#truncatedAtBytes = this.#checkpointedAtBytes;
    try {
      const pacedMsBefore = jobs().pacedMs;
      const coveredIndex = await jobs().checkpoint(() => this.mayPace());
      options.observer?.checkpointEnded(clock.monotonicMs() - startedAtMs, jobs().pacedMs - pacedMsBefore);
      this.#wasRefused = false;
      this.#coveredBytes = this.#checkpointedAtBytes;
      if (!truncates) return;
      this.#coveredIndexAtTruncation = coveredIndex;
      await truncateLog(coveredIndex);
    } catch (error) {
      if (!(error instanceof DatabaseFullError)) return fatal(error);
      // Nothing is lost: the log keeps the entries, and the next checkpoint tries again.
      if (!this.#wasRefused)
        warn("not enough disk space for a database checkpoint", { error: error.message });
      this.#wasRefused = true;
    } finally {
      this.#checkpointedAtMs = clock.monotonicMs();
      if (truncates) {
        this.#isTruncationDue = false;
        this.#truncatedAtMs = clock.monotonicMs();
      }
    }
  }
}

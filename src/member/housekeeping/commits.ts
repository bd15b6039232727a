/** Decides when SQLite commits, and when the database may be written. */
import type { DatabaseJobs } from "../../storage/ports";
import type { CancelTimer } from "../../base/ports";
import type { MemberOptions } from "../options";
import type { Uses } from "../parts";
import type { CommitRetries } from "./commit-retries";

interface CommitsParts extends Uses<"state" | "clock"> {
  readonly options: Pick<MemberOptions, "applyCommitIntervalMs">;
  readonly jobs: () => Pick<DatabaseJobs, "holding">;
  readonly retries: Pick<CommitRetries, "holding">;
  readonly committed: () => void;
  /** Runs `work` unless the member has stopped. An exception ends the process. */
  readonly run: (work: () => void) => void;
  /** Wakes the consensus loop when entries may be applied again. */
  readonly wake: () => void;
}

/** Applying entries may have to wait for a SQLite checkpoint. This is how often to check whether it can resume. */
const holdPollMs = 1;
/** How long background writes pause when the disk is too full to commit the database. */
const noSpacePauseMs = 1_000;
/** The time between two calls of {@link Commits.tick}. */
const tickMs = 1_000;
/**
 * Each commit writes several pages, however little has changed. So if the interval allows it, applied entries wait for
 * the next tick. A check after `checkMs` commits them earlier if they amount to `worthwhileBytes`.
 */
const checkMs = 100;
const worthwhileBytes = 128 * 1024;

export class Commits {
  #cancelCommit: CancelTimer | undefined;
  /** True if the scheduled commit must run even if little has been written. */
  #isRequired = false;
  /** `journal.commits` after this class's last commit. A higher count means that the state machine has committed since. */
  #knownCommits = 0;
  #isPolling = false;

  constructor(private readonly parts: CommitsParts) {}

  /** True while no entry may be applied. The consensus loop is woken when applying may continue. */
  get holding(): boolean {
    const { clock, jobs, retries, wake } = this.parts;
    if (!jobs().holding) return retries.holding;
    if (!this.#isPolling) {
      this.#isPolling = true;
      clock.after(holdPollMs, () => {
        this.#isPolling = false;
        wake();
      });
    }
    return true;
  }

  /** Call this after a background job has written to the database. Schedules the commit of the open transaction. */
  schedule(): void {
    this.#isRequired = true;
    this.applied();
  }

  /** Call this after entries were applied. */
  applied(): void {
    if (this.#cancelCommit !== undefined) return;
    const { clock, options, run } = this.parts;
    const mayWaitForTick = options.applyCommitIntervalMs >= tickMs;
    this.#cancelCommit = clock.after(mayWaitForTick ? checkMs : options.applyCommitIntervalMs, () => {
      // Defer the database commit, because it blocks. If a turn of the consensus loop is already scheduled, that turn
      // runs first and starts syncing the Raft log. The log sync and the commit then run in parallel.
      clock.defer(() => {
        this.#cancelCommit = undefined;
        if (!mayWaitForTick || this.#isDue) run(() => this.#commit());
      });
    });
  }

  get #isDue(): boolean {
    const { unflushedBytes, commits, commitRefused } = this.parts.state.journal;
    return (
      this.#isRequired || commitRefused || unflushedBytes >= worthwhileBytes || commits !== this.#knownCommits
    );
  }

  /** Commits as soon as the pending I/O is handled. */
  commitSoon(): void {
    const { clock, run } = this.parts;
    clock.defer(() => run(() => this.#commit()));
  }

  /** Call this once a second. Reads also open a SQLite transaction, and only a commit ends it. */
  tick(): void {
    if (this.parts.state.journal.flushable) this.parts.run(() => this.#commit());
  }

  /**
   * Runs one step of a background job that writes to the database, after `pauseMs`. While the database is busy, tries
   * again every `retryMs`.
   */
  whenWritable(pauseMs: number, retryMs: number, step: () => void): void {
    const { state, clock, run } = this.parts;
    clock.after(pauseMs, () =>
      run(() => {
        if (state.journal.commitRefused) this.whenWritable(noSpacePauseMs, retryMs, step);
        else if (this.#isBusy) this.whenWritable(retryMs, retryMs, step);
        else step();
      }),
    );
  }

  get #isBusy(): boolean {
    return this.parts.state.pending || this.parts.jobs().holding;
  }

  #commit(): void {
    if (this.#isBusy) return this.schedule();
    this.parts.state.flush();
    this.#isRequired = false;
    this.#knownCommits = this.parts.state.journal.commits;
    this.parts.committed();
  }

  stop(): void {
    this.#cancelCommit?.();
  }
}

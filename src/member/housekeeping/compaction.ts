/** Physical compaction: deletes the database rows of compacted revisions, in steps with pauses between them. */
import type { Clock } from "../../ports";
import type { StateMachine } from "../../state/state-machine";
import type { MemberEvents, MemberOptions } from "../options";
import type { Checkpoints } from "./checkpoints";
import type { Commits } from "./commits";
import { Waiters, type WorkContext } from "./waiters";

interface CompactionParts {
  readonly state: StateMachine;
  readonly options: Pick<MemberOptions, "compactionBatchRows" | "compactionPauseMs" | "observer">;
  readonly clock: Clock;
  readonly commits: Pick<Commits, "schedule" | "whenWritable">;
  readonly checkpoints: Pick<Checkpoints, "rewrote">;
  readonly finished: () => void;
  readonly report: MemberEvents["log"];
}

/** An estimate of how many bytes SQLite rewrites when compaction removes one row. */
const removedRowBytes = 1024;
/**
 * A step blocks writes, so it scans at most this many rows. With the default options, a pause of 1 ms follows. Smaller
 * steps would miss the configured rate, because timers cannot wait less than 1 ms.
 */
const stepRowsMax = 100;
/** How long compaction pauses while an open read still needs the rows that it would remove. */
const pinnedPauseMs = 200;

export class Compaction {
  readonly #parts: CompactionParts;
  readonly #stepRows: number;
  /** Scaled like `#stepRows`, to keep the configured rate. */
  readonly #pauseMs: number;
  readonly #waiters = new Waiters();
  #isRunning = false;
  #startedAtMs = 0;
  #removedRows = 0;
  /** Ids of the moments that were dropped for lack of space, so that each loss is logged only once. */
  #lostMoments: readonly number[] = [];

  constructor(parts: CompactionParts) {
    const { compactionBatchRows, compactionPauseMs } = parts.options;
    this.#parts = parts;
    this.#stepRows = Math.min(stepRowsMax, compactionBatchRows);
    this.#pauseMs = (compactionPauseMs * this.#stepRows) / compactionBatchRows;
  }

  start(): void {
    if (this.#isRunning) return;
    this.#isRunning = true;
    this.#startedAtMs = this.#parts.clock.monotonicMs();
    this.#removedRows = 0;
    this.#stepAfter(0);
  }

  startIfPending(): void {
    if (this.#parts.state.compactionPending) this.start();
  }

  /**
   * Resolves when all compacted rows are removed. Rejects if the member stops or the caller cancels. Canceling does not
   * stop the compaction. Progress is reported in rows.
   */
  async finished(by?: WorkContext): Promise<void> {
    if (this.#isRunning) await this.#waiters.wait(by);
  }

  #stepAfter(pauseMs: number): void {
    this.#parts.commits.whenWritable(pauseMs, this.#pauseMs, () => this.#step());
  }

  #step(): void {
    const { state, options, clock, commits, checkpoints } = this.#parts;
    const startedAtMs = clock.monotonicMs();
    const step = state.compactionStep(this.#stepRows);
    options.observer?.compactionStep(clock.monotonicMs() - startedAtMs, step.removed);
    commits.schedule();
    this.#removedRows += step.removed;
    checkpoints.rewrote(step.removed * removedRowBytes);
    this.#waiters.reportProgress(this.#removedRows, 0);
    if (step.done) this.#finish();
    else this.#stepAfter(step.waiting ? pinnedPauseMs : this.#pauseMs);
  }

  #finish(): void {
    const { state, options, clock, report, finished } = this.#parts;
    this.#isRunning = false;
    this.#reportLostMoments();
    const tookMs = clock.monotonicMs() - this.#startedAtMs;
    options.observer?.compactionEnded(tookMs);
    // etcd's text and field names, which scripts wait for.
    report("info", "finished scheduled compaction", {
      "compact-revision": state.compactedRevision,
      "number-of-keys-compacted": this.#removedRows,
      tookMs: Math.round(tookMs),
    });
    this.#waiters.resolve();
    finished();
  }

  #reportLostMoments(): void {
    const { moments } = this.#parts.state;
    const lost = moments.list().filter((moment) => moments.usageOf(moment).lost);
    for (const { id, name } of lost) {
      if (this.#lostMoments.includes(id)) continue;
      this.#parts.report("warn", "a named moment was given up: moments need more than a tenth of the quota", {
        moment: name,
      });
    }
    this.#lostMoments = lost.map(({ id }) => id);
  }

  stop(): void {
    this.#waiters.stop();
  }
}

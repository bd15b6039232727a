/** Physical compaction: deletes the database rows of compacted revisions, in steps with pauses between them. */
import type { Revision } from "../../base/ids";
import type { MemberOptions } from "../options";
import type { Uses } from "../parts";
import { diskIsFull, Pause } from "./pause";
import { Waiters, type WorkContext } from "./waiters";
import type { WritePace } from "./write-pace";

interface CompactionParts extends Uses<"state" | "clock" | "report"> {
  readonly options: Pick<MemberOptions, "compactionBatchRows" | "compactionPauseMs" | "observer">;
  readonly pace: Pick<WritePace, "reset" | "schedule">;
  readonly isSpaceShort: () => boolean;
  /** The size of the database that counts against the quota. */
  readonly usedBytes: () => number;
  readonly finished: () => void;
}

/**
 * A step blocks writes, so it removes at most this many rows unless the compaction is behind. With the default options,
 * a pause of 1 ms follows. Smaller steps would miss the configured rate, because timers cannot wait less than 1 ms.
 */
const stepRowsMax = 100;
/** A compaction that is behind removes this many rows for each row written, in steps of up to `catchUpRowsMax`. */
const catchUpFactor = 2;
const catchUpRowsMax = 1_000;
/** Pacing is suspended if the database grows by this much during a compaction. */
const pacedGrowthBytesMax = 4 * 1024 ** 2;
/** How long compaction pauses while an open read still needs the rows that it would remove. */
const pinnedPauseMs = 200;

export class Compaction {
  readonly #stepRows: number;
  /** Scaled like `#stepRows`, to keep the configured rate. */
  readonly #pauseMs: number;
  readonly #waiters = new Waiters();
  readonly #pause: Pause;
  #isRunning = false;
  #startedAtMs = 0;
  #removedRows = 0;
  /** The compacted revision when this run started. The run is "behind" once a later compaction has been applied. */
  #startRevision: Revision = 0;
  #startBytes = 0;
  #nextSequence = 0;
  /** The number of rows that a compaction that is behind still has to remove in order to outpace the writes. */
  #owedRows = 0;
  /** Ids of the moments that were dropped for lack of space, so that each loss is logged only once. */
  #lostMoments: readonly number[] = [];

  constructor(private readonly parts: CompactionParts) {
    const { compactionBatchRows, compactionPauseMs } = parts.options;
    this.#pause = new Pause(parts.clock);
    this.#stepRows = Math.min(stepRowsMax, compactionBatchRows);
    this.#pauseMs = (compactionPauseMs * this.#stepRows) / compactionBatchRows;
  }

  start(): void {
    if (this.#isRunning) return;
    this.#isRunning = true;
    this.#startedAtMs = this.parts.clock.monotonicMs();
    this.#removedRows = 0;
    this.#startRevision = this.parts.state.compactedRevision;
    this.#startBytes = this.parts.usedBytes();
    this.parts.pace.reset(() => this.#isInHurry);
    this.#stepAfter(0);
  }

  startIfPending(): void {
    if (this.parts.state.compactionPending) this.start();
  }

  /**
   * Resolves when all compacted rows are removed. Rejects if the member stops or the caller cancels. Canceling does not
   * stop the compaction. Progress is reported in rows.
   */
  async finished(by?: WorkContext): Promise<void> {
    if (this.#isRunning) await this.#waiters.wait(by);
  }

  /** Why the compaction is not advancing. Undefined if it is, or has nothing to do. */
  get pauseReason(): string | undefined {
    return this.#isRunning && this.parts.state.journal.commitRefused ? diskIsFull : this.#pause.reason;
  }

  get #isBehind(): boolean {
    return this.parts.state.compactedRevision > this.#startRevision;
  }

  /** True if pacing would delay a waiting caller, or if the compaction is not keeping up with the writes. */
  get #isInHurry(): boolean {
    const hasGrown = this.parts.usedBytes() > this.#startBytes + pacedGrowthBytesMax;
    return !this.#waiters.isEmpty || this.#isBehind || hasGrown;
  }

  #stepAfter(pauseMs: number): void {
    const { pace, isSpaceShort } = this.parts;
    pace.schedule(pauseMs, (this.#isBehind && this.#owedRows > 0) || isSpaceShort(), () => this.#step());
  }

  #step(): void {
    const { state, options, clock } = this.parts;
    const { nextSequence } = state.store.journal.position;
    const writtenRows = Math.max(0, nextSequence - this.#nextSequence);
    this.#nextSequence = nextSequence;
    const owedRows = this.#isBehind ? this.#owedRows + catchUpFactor * writtenRows : 0;
    const startedAtMs = clock.monotonicMs();
    const step = state.compactionStep(Math.max(this.#stepRows, Math.min(catchUpRowsMax, owedRows)));
    options.observer?.compactionStep(clock.monotonicMs() - startedAtMs, step.removed);
    this.#owedRows = step.waiting ? 0 : Math.max(0, owedRows - step.removed);
    this.#removedRows += step.removed;
    this.#waiters.reportProgress(this.#removedRows, 0);
    const isHeld = step.waiting && !step.done;
    this.#pause.note(
      isHeld ? "a snapshot, preview or long read still needs the compacted revisions" : undefined,
    );
    if (step.done) this.#finish();
    else this.#stepAfter(step.waiting ? pinnedPauseMs : this.#pauseMs);
  }

  #finish(): void {
    const { state, options, clock, report, finished } = this.parts;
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

  get droppedMoments() {
    const { moments } = this.parts.state;
    return moments.list().filter((moment) => moments.usageOf(moment).lost);
  }

  #reportLostMoments(): void {
    const lost = this.droppedMoments;
    for (const { id, name } of lost) {
      if (this.#lostMoments.includes(id)) continue;
      this.parts.report(
        "warn",
        "dropped a moment because moments use more than a tenth of the database quota",
        {
          moment: name,
        },
      );
    }
    this.#lostMoments = lost.map(({ id }) => id);
  }

  stop(): void {
    this.#waiters.stop();
  }
}

/**
 * Paces a background job that rewrites database pages, so that clients hardly notice it. The job can delay a client's
 * write in three ways: by a step, by the commit of the step's pages, and by the checkpoint that writes them to disk. So
 * all three are kept small and do not overlap, and the pauses between steps grow while writes are delayed.
 */
import type { JournalReader } from "../../state/database/position";
import type { WriteDelay } from "../write-delay";
import type { Checkpoints } from "./checkpoints";
import type { Commits } from "./commits";
import type { Uses } from "../parts";

interface WritePaceParts extends Uses<"clock"> {
  readonly state: { readonly journal: Pick<JournalReader, "unflushedBytes"> };
  readonly commits: Pick<Commits, "schedule" | "commitSoon" | "whenWritable">;
  readonly checkpoints: Pick<Checkpoints, "rewrote" | "running" | "mayPace" | "hurry">;
  readonly delay: Pick<WriteDelay, "sampleMs" | "isWriting" | "reset">;
  /** Near the quota, checkpoints are not paced, because the job frees space that writes will soon need. */
  readonly isNearQuota: () => boolean;
}

/** Committing this much blocks the event loop for about a millisecond. */
const commitBytes = 256 * 1024;
const pollMs = 1;
/**
 * A step waits up to this long for client writes in progress. A write takes several turns of the event loop, and a step
 * could otherwise delay each of them.
 */
const writeWaitMsMax = 3;
/** A step waits at most this long for an unpaced checkpoint, because under load those can run back to back. */
const checkpointWaitMsMax = 50;
/** The polling interval while a step waits for a paced checkpoint, which is slower than the steps. */
const pacedPollMs = 10;
/** The extra pause changes once per period. */
const periodMs = 100;
/** A period counts as congested if its longest write delay exceeds `#baseDelayMs` by more than this. */
const addedDelayMsMax = 8;
const extraPauseMsMax = 8;
const extraPauseChangeMs = 2;

export class WritePace {
  #extraPauseMs = 0;
  #period = { endsAtMs: 0, delayMs: 0 };
  /**
   * The baseline: the lowest peak write delay of any period with writes. It estimates the latency of the disks and the
   * network alone.
   */
  #baseDelayMs = Infinity;
  #isInHurry = (): boolean => false;

  constructor(private readonly parts: WritePaceParts) {}

  /** Call this when a job starts. While `isInHurry` returns true, checkpoints are not paced. */
  reset(isInHurry: () => boolean): void {
    this.#isInHurry = isInHurry;
    this.#extraPauseMs = 0;
    this.#baseDelayMs = Infinity;
    this.#period = { endsAtMs: this.parts.clock.monotonicMs() + periodMs, delayMs: 0 };
    this.parts.delay.reset();
  }

  /** Runs `step` after at least `pauseMs`, and has its writes committed. An urgent step does not yield to clients. */
  schedule(pauseMs: number, isUrgent: boolean, step: () => void): void {
    const { clock, commits, checkpoints } = this.parts;
    const dueAtMs = clock.monotonicMs() + pauseMs;
    const attempt = (): void => {
      this.#adapt();
      if (isUrgent || this.#isInHurry() || this.parts.isNearQuota()) checkpoints.hurry();
      if (checkpoints.running !== undefined && checkpoints.mayPace())
        return commits.whenWritable(pacedPollMs, pollMs, attempt);
      const waitMs = isUrgent ? 0 : this.#waitMs;
      if (waitMs === 0 || clock.monotonicMs() >= dueAtMs + waitMs) this.#run(step);
      else commits.whenWritable(pollMs, pollMs, attempt);
    };
    commits.whenWritable(pauseMs, pollMs, attempt);
  }

  /** How long a step that is due should wait in total. */
  get #waitMs(): number {
    const { checkpoints, delay } = this.parts;
    if (checkpoints.running !== undefined) return checkpointWaitMsMax;
    return this.#extraPauseMs + (delay.isWriting ? writeWaitMsMax : 0);
  }

  #run(step: () => void): void {
    const { state, commits, checkpoints } = this.parts;
    const bytesBefore = state.journal.unflushedBytes;
    step();
    const rewrittenBytes = Math.max(0, state.journal.unflushedBytes - bytesBefore);
    checkpoints.rewrote(rewrittenBytes);
    if (rewrittenBytes > 0 && state.journal.unflushedBytes >= commitBytes) commits.commitSoon();
    else commits.schedule();
  }

  #adapt(): void {
    const { clock, delay } = this.parts;
    const delayMs = Math.max(this.#period.delayMs, delay.sampleMs());
    const nowMs = clock.monotonicMs();
    this.#period.delayMs = delayMs;
    if (nowMs < this.#period.endsAtMs) return;
    this.#period = { endsAtMs: nowMs + periodMs, delayMs: 0 };
    if (delayMs > 0) this.#baseDelayMs = Math.min(this.#baseDelayMs, delayMs);
    const isCongested = delayMs > this.#baseDelayMs + addedDelayMsMax;
    this.#extraPauseMs = isCongested
      ? Math.min(extraPauseMsMax, this.#extraPauseMs + extraPauseChangeMs)
      : Math.max(0, this.#extraPauseMs - extraPauseChangeMs);
  }
}

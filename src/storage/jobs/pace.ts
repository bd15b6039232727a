/** Keeps the long jobs of Workers from delaying requests. */
import { getPriority } from "node:os";
import { scheduleThread } from "../thread-schedule";

/**
 * The longest pause. After a slow sync the Worker pauses as long as the sync took, so that the disk is free
 * half of the time, but never longer than this.
 */
const restMsMax = 100;
/** A job pauses after this much work, for as long as it has worked, so that other threads get the CPU soon. */
const burstMs = 1;
/**
 * The Worker's scheduler time slice, the longest that Linux allows. A waking thread with a shorter slice preempts the
 * Worker at once. With a lower priority alone, that thread could wait up to 4 ms. The CPU share is unaffected.
 */
const sliceNs = 100_000_000;

/** Lowers this thread's priority to nice 10, unless its nice value is already higher. */
export function lowerPriority(): void {
  scheduleThread(0, { nice: Math.max(10, getPriority()), sliceNs });
}

/** Throws if the job was cancelled, which the main thread signals by setting `unwanted[0]` to 1. */
export function endIfUnwanted(unwanted: Int32Array): void {
  if (Atomics.load(unwanted, 0) !== 0) throw new Error("nobody waits for it any more");
}

/** Throttles a long job by putting its Worker to sleep regularly, and throws once the job is cancelled. */
export class Pace {
  #sinceMs = performance.now();

  constructor(
    readonly unwanted: Int32Array,
    /** Whether there is other work to pause for. */
    readonly isBusy: () => boolean = () => true,
  ) {}

  step(): void {
    endIfUnwanted(this.unwanted);
    const workedMs = performance.now() - this.#sinceMs;
    if (workedMs < burstMs) return;
    if (this.isBusy()) Bun.sleepSync(Math.min(restMsMax, workedMs));
    this.#sinceMs = performance.now();
  }
}

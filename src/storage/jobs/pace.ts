/** Keeps the long jobs of Workers from delaying requests. */
import { getPriority } from "node:os";
import { scheduleThread } from "../thread-schedule";

/**
 * The longest pause. After a slow sync the Worker pauses as long as the sync took, so that the disk is free
 * half of the time, but never longer than this.
 */
const restMsMax = 100;
/**
 * After this much work a job pauses for as long as it has worked. So threads that wait for the same processor
 * wait no longer than this.
 */
const burstMs = 1;
/**
 * The longest time slice that Linux allows. The priority only determines the share of processor time. A more
 * urgent thread that wakes on this Worker's processor could still wait up to 4 ms, even if another processor
 * is idle. A thread with shorter slices takes over at once, and long slices do not give this Worker a larger
 * share.
 */
const sliceNs = 100_000_000;

/** Lowers the priority of this thread. It stays lower if the process was started with a lower one. */
export function lowerPriority(): void {
  scheduleThread(0, { nice: Math.max(10, getPriority()), sliceNs });
}

/** Ends a job once it is cancelled, which sets `unwanted[0]` to 1. */
export function endIfUnwanted(unwanted: Int32Array): void {
  if (Atomics.load(unwanted, 0) !== 0) throw new Error("nobody waits for it any more");
}

/** Pauses a long job regularly, and ends it once it is cancelled. Only this Worker waits. */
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

/** Keeps the long jobs of Workers from delaying requests. */

/**
 * The upper limit for a pause. After a slow sync, the Worker pauses for as long as the sync took, up to this limit.
 * This leaves the disk free half of the time.
 */
const restMsMax = 100;
/** A job works for about this long and then pauses equally long, so that other threads get the CPU soon. */
const burstMs = 1;
/** Rates are measured over at least this time, which spans several commits of a member under a heavy load. */
const rateWindowMs = 250;
/** The rate drops to 0 only after this long without growth, because a lightly loaded member commits once a second. */
const quietWindowMs = 1_500;

/** Returns a function that tells how fast `count` grew in the last complete window, per second. At first that is 0. */
export function rateOf(count: () => number, clockMs = () => performance.now()): () => number {
  let last: { readonly count: number; readonly atMs: number } | undefined;
  let countedAtMs = 0;
  let perSecond = 0;
  return () => {
    const atMs = clockMs();
    last ??= { count: count(), atMs };
    if (atMs - Math.max(last.atMs, countedAtMs) < rateWindowMs) return perSecond;
    countedAtMs = atMs;
    const now = { count: count(), atMs };
    if (now.count === last.count && atMs - last.atMs < quietWindowMs) return perSecond;
    perSecond = (1_000 * (now.count - last.count)) / (atMs - last.atMs);
    last = now;
    return perSecond;
  };
}

/** Throws if the job was cancelled, which the main thread signals by setting `unwanted[0]` to 1. */
export function endIfUnwanted(unwanted: Int32Array): void {
  if (Atomics.load(unwanted, 0) !== 0) throw new Error("the job was canceled");
}

/** Throttles a long job by putting its Worker to sleep regularly, and throws once the job is cancelled. */
export class Pace {
  #sinceMs = performance.now();

  constructor(
    readonly unwanted: Int32Array,
    /** The job pauses only while this returns true, which means that the server has other work. */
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

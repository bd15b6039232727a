/** Detects whether the processor is the member's bottleneck. */
import type { Clock } from "../../base/ports";

/**
 * The member becomes busy when its event loop runs, or waits for a processor, for more than this share of the time. A
 * moderate load can reach two thirds, because its batches are small.
 */
const saturatedShare = 0.8;
/** It stays busy above this share. A member that waits for its disk or its links falls below it. */
const busyShare = 0.6;
/** It stays busy for this long, so that a slow sync in the middle of a load does not count as spare time. */
const holdMs = 250;

export class ProcessorLoad {
  isBusy = false;
  #busyUntilMs = -Infinity;
  #last: { readonly atMs: number; readonly busyMs: number } | undefined;
  #excludedMs = 0;

  constructor(private readonly clock: Pick<Clock, "monotonicMs" | "processorBusyMs">) {}

  /** Runs work that only uses spare time, and so does not count as load. */
  exclude<Result>(work: () => Result): Result {
    const startedAtMs = this.clock.monotonicMs();
    const result = work();
    this.#excludedMs += this.clock.monotonicMs() - startedAtMs;
    return result;
  }

  /** Updates {@link isBusy} for the time since the previous call. */
  measure(): void {
    const [last, excludedMs] = [this.#last, this.#excludedMs];
    const [atMs, busyMs] = [this.clock.monotonicMs(), this.clock.processorBusyMs?.()];
    this.#last = busyMs === undefined ? undefined : { atMs, busyMs };
    this.#excludedMs = 0;
    if (last !== undefined && busyMs !== undefined) {
      const share = (busyMs - last.busyMs - excludedMs) / Math.max(1, atMs - last.atMs - excludedMs);
      if (share > (this.isBusy ? busyShare : saturatedShare)) this.#busyUntilMs = atMs + holdMs;
    }
    this.isBusy = atMs < this.#busyUntilMs;
  }
}

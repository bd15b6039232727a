/**
 * The brake makes heavy flows pause when the machine is short of CPU. In that situation every step of a light request
 * waits for the kernel's scheduler, so reordering work within the member does not help. Only leaving CPU time idle
 * does.
 */
import type { Clock } from "../../base/ports";

/**
 * Thresholds for the share of time that the event loop waits for a CPU. The brake engages above `engagingShare`, and
 * its pauses then grow until the share is below `releasingShare`.
 */
const engagingShare = 0.35;
const releasingShare = 0.15;
/** The share is averaged over about this many ticks, so that a brief burst of another program does not count. */
const averagedTicks = 3;
/** Limits the pauses, so that heavy flows keep some throughput even if other programs cause the CPU shortage. */
const factorMax = 6;
const increase = 1;
const decrease = 0.1;
/**
 * The brake applies only if this many requests have waited at once within the last `queueMemoryTicks`. A few lists or
 * catch-ups take turns with light requests anyway, so pauses would only slow them down.
 */
const queuedMin = 6;
const queueMemoryTicks = 20;

export class Brake {
  /** The length of a pause, as a multiple of the work before it. */
  factor = 0;
  #waitingShare = 0;
  #ticksSinceQueue = Infinity;
  #last: { readonly atMs: number; readonly waitedMs: number } | undefined;

  constructor(private readonly clock: Pick<Clock, "monotonicMs" | "processorWaitMs">) {}

  /** Reports a number of requests that wait for their turn. */
  noticeQueue(requests: number): void {
    if (requests >= queuedMin) this.#ticksSinceQueue = 0;
  }

  tick(hasBystanders: boolean): void {
    const mayEngage = ++this.#ticksSinceQueue <= queueMemoryTicks && hasBystanders;
    const last = this.#last;
    const waitedMs = mayEngage ? this.clock.processorWaitMs?.() : undefined;
    const atMs = this.clock.monotonicMs();
    this.#last = waitedMs === undefined ? undefined : { atMs, waitedMs };
    if (waitedMs === undefined || last === undefined) {
      this.factor = this.#waitingShare = 0;
      return;
    }
    const share = (waitedMs - last.waitedMs) / Math.max(1, atMs - last.atMs);
    this.#waitingShare += (share - this.#waitingShare) / averagedTicks;
    const isShort = this.#waitingShare > (this.factor === 0 ? engagingShare : releasingShare);
    this.factor = Math.max(0, Math.min(factorMax, this.factor + (isShort ? increase : -decrease)));
  }
}

/**
 * The window limits the total cost of the writes that are proposed but not applied yet. It grows until writes take
 * `queueingMs` longer than the baseline, which is their latency in a nearly empty pipeline. So it adapts to any disk
 * and network.
 */

export const windowUsMin = 250;
const windowUsMax = 1_000_000;
const initialWindowUs = 20_000;
const queueingMs = 8;
/** Replaces `queueingMs` without bystanders. The window then only has to share the throughput fairly, not reduce it. */
const relaxedQueueingMs = 50;
/**
 * Without bystanders, the window shrinks only after writes have been slow for this long. A brief stall of the disk is
 * not a queue, and a smaller window would delay the writes after it too.
 */
const relaxedSlowMs = 500;
/**
 * Under constant load, the window shrinks briefly to its minimum once per period, to measure the baseline. This is a
 * probe. Periods are based on log time, so that all members probe together. Otherwise each member's baseline would
 * include the queueing that the others cause.
 */
const probePeriodMs = 2_000;
const probeMsMin = 30;
/** A probe measures only after this many rounds, because earlier rounds still include writes from before the probe. */
const probeRoundsMin = 3;

export interface WindowParts {
  readonly bystanders: { readonly exist: boolean };
  logTimeMs(): number;
}

export class WriteWindow {
  /** A round ends when the first write that started in it has finished. */
  round = 0;
  #windowUs = initialWindowUs;
  #baselineMs: number | undefined;
  #totalMs = 0;
  #finished = 0;
  /** The most that was in flight during this round, and during the previous one. */
  #peakUs = 0;
  #previousPeakUs = 0;
  /**
   * The last round in which the pipeline was not nearly empty when a write started. Writes in the reserve do not count.
   */
  #crowdedRound = -Infinity;
  /** When the first of the current series of slow rounds ended. */
  #slowSinceMs: number | undefined;
  #period: number | undefined;
  #probe: { readonly round: number; readonly atMs: number } | undefined;

  constructor(private readonly parts: WindowParts) {}

  get sizeUs(): number {
    return this.#probe === undefined ? this.#windowUs : windowUsMin;
  }

  /**
   * Called when a write is proposed. `ownUs` is its cost, or undefined if it uses the reserve instead of the window.
   * `inFlightUs` includes `ownUs`.
   */
  started(inFlightUs: number, ownUs: number | undefined): void {
    this.#peakUs = Math.max(this.#peakUs, inFlightUs);
    // Exclude the write's own cost. Otherwise large writes would never yield a baseline, even when sent one at a time.
    if (ownUs !== undefined && inFlightUs - ownUs > 2 * windowUsMin) this.#crowdedRound = this.round;
  }

  /** `round` is the round in which the write started. */
  finished(round: number, latencyMs: number, nowMs: number): void {
    this.#totalMs += latencyMs;
    this.#finished++;
    if (round !== this.round) return;
    this.#adjust(this.#totalMs / this.#finished, Math.max(this.#peakUs, this.#previousPeakUs), nowMs);
    this.round++;
    this.#previousPeakUs = this.#peakUs;
    this.#totalMs = this.#finished = this.#peakUs = 0;
  }

  #adjust(meanMs: number, peakUs: number, nowMs: number): void {
    if (this.#probe !== undefined) {
      if (this.round - this.#probe.round < probeRoundsMin) return;
      this.#measured(meanMs);
      if (nowMs - this.#probe.atMs >= probeMsMin) this.#probe = undefined;
      return;
    }
    const isNearlyEmpty = this.#crowdedRound < this.round - 1;
    if (isNearlyEmpty) this.#measured(meanMs);
    const isFull = peakUs >= this.#windowUs;
    const period = Math.floor(this.parts.logTimeMs() / probePeriodMs);
    const isStrict = this.parts.bystanders.exist;
    if (isStrict && peakUs >= this.#windowUs / 2 && period !== this.#period) {
      this.#probe = { round: this.round, atMs: nowMs };
      this.#period = period;
    }
    const targetMs = (this.#baselineMs ?? 0) + (isStrict ? queueingMs : relaxedQueueingMs);
    // The square root damps the correction, because a change of the window takes two rounds to affect the latency.
    const factor = Math.max(0.7, Math.min(1.5, Math.sqrt(targetMs / meanMs)));
    if (factor > 1 && isFull) this.#windowUs = Math.min(windowUsMax, this.#windowUs * factor);
    if (factor >= 1 || isNearlyEmpty) this.#slowSinceMs = undefined;
    else if (isStrict || nowMs - (this.#slowSinceMs ??= nowMs) >= relaxedSlowMs)
      this.#windowUs = Math.max(windowUsMin, Math.min(this.#windowUs, peakUs) * factor);
  }

  /** Updates the baseline, a moving average. Samples are capped, so that one slow sync does not raise it much. */
  #measured(meanMs: number): void {
    const baselineMs = this.#baselineMs ?? meanMs;
    this.#baselineMs = baselineMs + (Math.min(meanMs, 2 * baselineMs + 1) - baselineMs) / 4;
  }
}

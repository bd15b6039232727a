/** Measures how long the event loop is blocked, by how late a timer fires. */
import type { Gauge, Histogram } from "./instruments";

/**
 * The timer normally fires only every `calmPaceMs`, because wake-ups cost CPU time. After a stall of at least
 * `alertingStallMs`, it fires every `alertPaceMs` until `alertForMs` have passed.
 */
const calmPaceMs = 100;
const alertPaceMs = 5;
const alertingStallMs = 25;
const alertForMs = 1_000;
/** Even on an idle machine a timer can fire this late, so shorter delays are ignored. */
const noiseMs = 2;

/**
 * Starts measuring. Only the time after the timer was due counts, so a stall can be underestimated by up to one timer
 * interval. `onStall` is called for stalls of at least `reportMs`. The timer does not keep the process alive.
 * Returns a function that stops measuring.
 */
export function startStallMonitor(options: {
  readonly histogram: Histogram;
  readonly longest: Gauge;
  readonly reportMs: number;
  readonly onStall: (stallMs: number) => void;
}): () => void {
  let lastMs = performance.now();
  let alertUntilMs = lastMs + alertForMs;
  let paceMs = alertPaceMs;
  const check = (): void => {
    const nowMs = performance.now();
    const stallMs = nowMs - lastMs - paceMs;
    lastMs = nowMs;
    if (stallMs >= alertingStallMs) alertUntilMs = nowMs + alertForMs;
    paceMs = nowMs < alertUntilMs ? alertPaceMs : calmPaceMs;
    timer = setTimeout(check, paceMs).unref();
    if (stallMs < noiseMs) return;
    options.histogram.observe(stallMs / 1000);
    options.longest.set(Math.max(options.longest.value, stallMs / 1000));
    if (stallMs >= options.reportMs) options.onStall(stallMs);
  };
  let timer = setTimeout(check, paceMs).unref();
  return () => clearTimeout(timer);
}

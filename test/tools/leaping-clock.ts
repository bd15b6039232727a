/**
 * Preloaded into a process by `preloading.ts`. The file LEAP_FILE has the milliseconds that `calendar.ts` has skipped.
 * Unlike with `shifted-clock.ts`, the monotonic clock and long timers follow, so a member sees that time has passed and
 * not that its clock is wrong.
 */
import { readFileSync } from "node:fs";

/** Shorter timers run in real time. They fire soon anyway, and most are the timeouts of requests in progress. */
const longTimerMs = 50_000;

function install(file: string): void {
  const real = { wallMs: Date.now, monotonicMs: performance.now.bind(performance), setTimeout, clearTimeout };
  const read = (): number => Number(readFileSync(file, "utf8"));
  const skippedAtStartMs = read();
  let skippedMs = skippedAtStartMs;
  const timers = new Map<Timer, { readonly dueAtMs: number; readonly fire: () => void }>();

  function cancel(timer: Timer): void {
    timers.delete(timer);
    real.clearTimeout(timer);
  }

  function start(callback: (...values: unknown[]) => void, delayMs = 0, ...values: unknown[]): Timer {
    if (delayMs < longTimerMs) return real.setTimeout(callback, delayMs, ...values);
    const fire = (): void => {
      cancel(timer);
      callback(...values);
    };
    const timer = real.setTimeout(fire, delayMs);
    timers.set(timer, { dueAtMs: performance.now() + delayMs, fire });
    return timer;
  }

  setInterval(() => {
    if (read() === skippedMs) return;
    skippedMs = read();
    for (const { dueAtMs, fire } of timers.values()) if (dueAtMs <= performance.now()) fire();
  }, 50).unref();
  Date.now = () => real.wallMs() + skippedMs;
  performance.now = () => real.monotonicMs() + skippedMs - skippedAtStartMs;
  Object.assign(globalThis, { setTimeout: start, clearTimeout: cancel });
}

const leapFile = process.env["LEAP_FILE"];
if (leapFile !== undefined) install(leapFile);

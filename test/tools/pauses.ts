/** For tests of short timeouts within one process. `test/tools/README.md`, "Time in tests", says when to use it. */
import { afterEach, beforeEach } from "bun:test";

const tickMs = 2;
/** One iteration of the event loop advances the clock by at most this much. */
const turnMsMax = 10;

/**
 * Until the result is disposed, `performance.now()` and `setTimeout` count only the time in which the event loop turns.
 * A timeout of 200 ms then lasts at least twenty turns, however long the machine pauses the process. `Bun.sleep`,
 * `setInterval`, `Date` and `withinDeadline` keep the real time.
 */
export function ignorePauses(): Disposable {
  const real = { setTimeout, clearTimeout, now: performance.now.bind(performance) };
  let realTickMs = real.now();
  let steadyTickMs = realTickMs;
  let isActive = true;
  const now = (): number => steadyTickMs + Math.min(real.now() - realTickMs, turnMsMax);

  /** Timers that are due in real time, but not yet on the clock that excludes pauses. */
  const held = new Map<unknown, { readonly dueMs: number; readonly run: () => void }>();
  const runDue = (): void => {
    for (const [timer, { dueMs, run }] of [...held].sort(([, a], [, b]) => a.dueMs - b.dueMs)) {
      if ((!isActive || dueMs <= now()) && held.delete(timer)) run();
    }
  };
  const ticker = setInterval(() => {
    steadyTickMs = now();
    realTickMs = real.now();
    runDue();
  }, tickMs);

  performance.now = now;
  Object.assign(globalThis, {
    setTimeout(callback: (...values: unknown[]) => void, delayMs = 0, ...values: unknown[]) {
      const dueMs = now() + delayMs;
      const timer = real.setTimeout(() => {
        held.set(timer, { dueMs, run: () => callback(...values) });
        runDue();
      }, delayMs);
      return timer;
    },
    clearTimeout(timer: Timer | undefined) {
      held.delete(timer);
      real.clearTimeout(timer);
    },
  });

  return {
    [Symbol.dispose]() {
      isActive = false;
      clearInterval(ticker);
      performance.now = real.now;
      Object.assign(globalThis, { setTimeout: real.setTimeout, clearTimeout: real.clearTimeout });
      runDue();
    },
  };
}

/** Applies {@link ignorePauses} to each test of the file. */
export function ignorePausesInEachTest(): void {
  let pauses: Disposable;
  beforeEach(() => void (pauses = ignorePauses()));
  afterEach(() => pauses[Symbol.dispose]());
}

/** Like `Bun.sleep`, but follows {@link ignorePauses}. */
export function steadySleep(durationMs: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, durationMs));
}

/** The clock and the random numbers of a real server. Tests and the simulator use others. */
import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { attempt } from "./attempt";
import type { Rng } from "./rng";
import type { Clock } from "./ports";

/** The longest delay that the runtime's timers support (24.8 days). They treat longer ones as 1 ms. */
const timerMsMax = 2 ** 31 - 1;

/**
 * The real clock. `defer` runs its callback after pending I/O, so that requests are handled between the slices
 * of long work.
 */
export const systemClock: Clock = {
  monotonicMs: () => performance.now(),
  wallMs: () => Date.now(),
  after(delayMs, callback) {
    let leftMs = delayMs;
    let timer: ReturnType<typeof setTimeout>;
    const wait = (): void => {
      const partMs = Math.min(leftMs, timerMsMax);
      leftMs -= partMs;
      timer = setTimeout(leftMs > 0 ? wait : callback, partMs);
    };
    wait();
    return () => clearTimeout(timer);
  },
  defer: (callback) => void setImmediate(callback),
  processorWaitMs: () => schedulerTimes()?.waitMs,
  processorBusyMs() {
    const times = schedulerTimes();
    return times && times.runMs + times.waitMs;
  },
};

/** How long this thread has run, and how long it has waited for a CPU. Only Linux reports that. */
function schedulerTimes(): { readonly runMs: number; readonly waitMs: number } | undefined {
  return attempt(() => {
    const [runNs, waitNs] = readFileSync("/proc/thread-self/schedstat", "latin1").split(" ");
    return { runMs: Number(runNs) / 1e6, waitMs: Number(waitNs) / 1e6 };
  });
}

/** Random numbers that cannot be predicted. */
export const systemRng: Rng = {
  below: (bound) => Math.floor((randomBytes(4).readUInt32LE() / 2 ** 32) * bound),
  bits64: () => randomBytes(8).readBigUInt64LE(),
};

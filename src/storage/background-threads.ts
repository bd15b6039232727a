/**
 * Lowers the priority of the runtime's background threads, which compile code or release memory. These threads run for
 * milliseconds at a time. Linux may make the event loop or a log sync wait behind them, even while another CPU is idle.
 * But their priority must not be too low, because garbage collection waits for the compiler threads.
 */
import { readdirSync, readFileSync } from "node:fs";
import { getPriority } from "node:os";
import { scheduleThread, type ThreadSchedule } from "./thread-schedule";

/** The system calls that this module needs. */
export interface ThreadPorts {
  /** Ids of the threads of this process. */
  list(): readonly number[];
  /** Id of the thread that runs the event loop. */
  readonly own: number;
  /** The nice value of a thread. The event loop thread keeps the value with which the process was started. */
  nice(thread: number): number;
  /** The name of a thread. Throws when the thread has ended. */
  name(thread: number): string;
  schedule(thread: number, schedule: ThreadSchedule): void;
  /** Calls `work` at this interval until the returned function is called. */
  every(intervalMs: number, work: () => void): () => void;
}

/**
 * Interval of the checks for new threads. The runtime starts background threads on demand and ends them after
 * 10 idle seconds.
 */
const checkIntervalMs = 500;
export const backgroundNames: ReadonlySet<string> = new Set(["JITWorker", "JSCWarmUp", "mi-scavenger"]);
/**
 * The scheduling of background threads. A nice value of 10 gives them a tenth of the normal CPU share. A long time
 * slice lets other threads go first, because Linux prefers threads with shorter slices.
 */
const background: ThreadSchedule = { nice: 10, sliceNs: 50_000_000 };
/** Matches the names of the threads in Bun's thread pool. They run fsync, so they get the event loop's priority. */
export const servingName = /^Bun Pool/;
/**
 * The scheduler time slice for the event loop thread and the pool threads. It is a third of Linux's default, because
 * Linux runs threads with shorter slices first.
 */
const servingSliceNs = 500_000;

/** Periodically sets the priorities of this process's threads, until the returned function is called. Linux only. */
export function startBackgroundThreads(ports: ThreadPorts = systemPorts): () => void {
  let known: ReadonlyMap<number, string> = new Map();
  /** Threads that had the same name in two checks in a row. Their names are not read again. */
  const settled = new Set<number>();
  const prioritize = (thread: number, name: string, own: number): void => {
    if (backgroundNames.has(name)) {
      // If the event loop has a raised priority (`own` < 0), raise this thread's priority by the same amount. Otherwise
      // the thread could starve while the event loop waits for it.
      // But never lower the thread's current nice value. That needs root, and could undo a deliberate setting.
      const nice = Math.max(background.nice + Math.min(0, own), ports.nice(thread));
      ports.schedule(thread, { ...background, nice });
    } else if (thread === ports.own || servingName.test(name)) {
      ports.schedule(thread, { nice: own, sliceNs: servingSliceNs });
    }
  };
  const check = (): void => {
    let threads: readonly number[];
    let own: number;
    try {
      threads = ports.list();
      own = ports.nice(ports.own);
    } catch {
      // Listing can fail, for example when no file descriptor is free. The next check tries again.
      return;
    }
    const present = new Map<number, string>();
    for (const thread of threads) {
      try {
        // A new thread has its parent's name at first. So read the name again until two checks in a row agree.
        const name = (settled.has(thread) ? known.get(thread) : undefined) ?? ports.name(thread);
        if (known.get(thread) === name) settled.add(thread);
        else prioritize(thread, name, own);
        present.set(thread, name);
      } catch {
        // The thread has ended meanwhile.
        continue;
      }
    }
    for (const thread of settled) if (!present.has(thread)) settled.delete(thread);
    known = present;
  };
  /** Errors are ignored, because the server works without these priorities. */
  const tryCheck = (): void => {
    try {
      check();
    } catch {
      known = new Map();
    }
  };
  tryCheck();
  return ports.every(checkIntervalMs, tryCheck);
}

const systemPorts: ThreadPorts = {
  list: () => (process.platform === "linux" ? readdirSync("/proc/self/task").map(Number) : []),
  own: process.pid,
  nice: getPriority,
  name: (thread) => readFileSync(`/proc/self/task/${thread}/comm`, "utf8").trim(),
  schedule: scheduleThread,
  every: (intervalMs, work) => {
    const timer = setInterval(work, intervalMs);
    timer.unref();
    return () => clearInterval(timer);
  },
};

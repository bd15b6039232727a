/** What processes cost, as Linux counts it in /proc. */
import { readdirSync, readFileSync, statfsSync } from "node:fs";

export function memoryBytes(pid: number, field: "VmRSS" | "RssAnon"): number {
  return (
    Number(new RegExp(`^${field}:\\s+(\\d+)`, "m").exec(readFileSync(`/proc/${pid}/status`, "latin1"))![1]) *
    1024
  );
}

/** The bytes that a process has caused to be written to disk. */
export function bytesWritten(pid: number): number {
  return Number(/^write_bytes: (\d+)/m.exec(readFileSync(`/proc/${pid}/io`, "latin1"))![1]);
}

/** The CPU time of the runtime's compiler threads. They exit when they are idle, so they must be sampled regularly. */
export class CompilerCpu {
  readonly #threadMs = new Map<string, number>();
  readonly #startMs: number;

  constructor(private readonly pids: readonly number[]) {
    this.sample();
    this.#startMs = sumOf(this.#threadMs.values(), Number);
  }

  /** CPU time used from construction until the last call of `sample`. */
  get spentMs(): number {
    return sumOf(this.#threadMs.values(), Number) - this.#startMs;
  }

  sample(): void {
    for (const pid of this.pids) {
      for (const thread of readdirSync(`/proc/${pid}/task`)) {
        const read = (name: string) => readFileSync(`/proc/${pid}/task/${thread}/${name}`, "latin1");
        try {
          if (read("comm").startsWith("JIT"))
            this.#threadMs.set(thread, Number.parseInt(read("schedstat")) / 1e6);
        } catch {
          // The thread has exited.
        }
      }
    }
  }
}

export function freeDiskBytes(directory: string): number {
  const { bavail, bsize } = statfsSync(directory);
  return bavail * bsize;
}

export function sumOf<T>(all: Iterable<T>, of: (one: T) => number): number {
  return [...all].reduce((sum, one) => sum + of(one), 0);
}

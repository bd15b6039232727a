/** Lets days pass at once for the processes that are started with {@link Calendar.startOptions}. */
import { renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type Preloaded, preloaded } from "./preloading";

export class Calendar {
  readonly #file: string;
  #skippedMs = 0;
  #confirmedMs = 0;

  constructor(directory: string) {
    this.#file = join(directory, "skipped-time");
    this.leap(0);
  }

  startOptions({ executable, env } = preloaded()): Pick<Preloaded, "executable" | "env"> {
    return { executable, env: { ...env, LEAP_FILE: this.#file } };
  }

  /** No process has a later time. */
  nowMs(): number {
    return Date.now() + this.#skippedMs;
  }

  /** No process has an earlier time. */
  earliestMs(): number {
    return Date.now() + this.#confirmedMs;
  }

  /** The processes follow shortly afterwards. Call the returned function once all are known to have done so. */
  leap(durationMs: number): () => void {
    const skippedMs = (this.#skippedMs += durationMs);
    writeFileSync(`${this.#file}.new`, String(skippedMs));
    renameSync(`${this.#file}.new`, this.#file);
    return () => void (this.#confirmedMs = skippedMs);
  }
}

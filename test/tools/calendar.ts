/** Lets days pass at once for the processes that are started with {@link Calendar.env}, including released executables. */
import { renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";

export class Calendar {
  readonly env: Readonly<Record<string, string>>;
  readonly #file: string;
  #skippedMs = 0;
  #confirmedMs = 0;

  constructor(directory: string) {
    this.#file = join(directory, "skipped-time");
    this.env = {
      LEAP_FILE: this.#file,
      BUN_OPTIONS: `--preload=${join(import.meta.dir, "leaping-clock.ts")}`,
    };
    this.leap(0);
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

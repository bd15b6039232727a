/** Writes log lines to a file descriptor. Lines for a slow reader are buffered, so that the event loop never blocks. */
import { writeSync } from "node:fs";
import type { Losses } from "../../base/log";

/** At most this many bytes wait for a slow reader. Further lines are dropped. */
export const waitingBytesMax = 1024 ** 2;
const retryDelayMs = 20;
/** How long `finish` waits for a slow reader when the process ends. */
export const finishTimeoutMs = 1_000;

/** Writes as many bytes as possible and returns their number. Throws EAGAIN when none can be written now. */
type Write = (descriptor: number, bytes: Buffer) => number;

export class LineWriter {
  readonly #waiting: Buffer[] = [];
  #waitingBytes = 0;
  /** True if a line was only partly written. The rest of that line is still waiting, or was dropped. */
  #begun = false;
  #retryTimer: ReturnType<typeof setTimeout> | undefined;

  constructor(
    readonly descriptor: number,
    private readonly losses: Losses,
    private readonly writeSome: Write = (into, bytes) => writeSync(into, bytes),
  ) {}

  write(text: string): void {
    const glued = this.#begun && this.#waiting.length === 0;
    const bytes = Buffer.from(glued ? `\n${text}` : text);
    if (this.#waiting.length > 0 && this.#waitingBytes + bytes.length > waitingBytesMax) {
      this.losses.add("the reader is too slow");
      return;
    }
    this.#waiting.push(bytes);
    this.#waitingBytes += bytes.length;
    this.#flush();
  }

  /** Writes the waiting lines until the reader takes no more. */
  #flush(): void {
    clearTimeout(this.#retryTimer);
    try {
      for (let first = this.#waiting[0]; first !== undefined; first = this.#waiting[0]) {
        const written = this.writeSome(this.descriptor, first);
        this.#waitingBytes -= written;
        this.#begun = written < first.length;
        if (this.#begun) this.#waiting[0] = first.subarray(written);
        else this.#waiting.shift();
      }
      this.losses.over();
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === "EAGAIN") {
        this.#retryTimer = setTimeout(() => this.#flush(), retryDelayMs);
        this.#retryTimer.unref();
      } else this.#dropWaiting(error);
    }
  }

  /** Drops the waiting lines after an error such as a full disk. The next `write` tries the descriptor again. */
  #dropWaiting(error: unknown): void {
    this.losses.add(error, this.#waiting.length);
    this.#waiting.length = 0;
    this.#waitingBytes = 0;
  }

  /** Waits up to `finishTimeoutMs` for the reader to take the last lines. */
  finish(): void {
    const deadline = performance.now() + finishTimeoutMs;
    while (this.#waiting.length > 0 && performance.now() < deadline) {
      this.#flush();
      if (this.#waiting.length > 0) Bun.sleepSync(retryDelayMs);
    }
  }
}

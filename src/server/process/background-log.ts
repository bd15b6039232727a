/** Writes a log in a Worker, so that a file system that hangs loses log lines and does not block the member. */
import { Losses, type LogOutput } from "../../base/log";
import type { LogRotation } from "../../config/server-options";
import { finishTimeoutMs, waitingBytesMax } from "./line-writer";

export type LogTarget =
  { readonly path: string; readonly rotation: LogRotation | undefined } | { readonly descriptor: number };

/**
 * The Worker's first message. `waiting[0]` is the length of the lines that were sent to it and are not written yet.
 * `failing[0]` is 1 if its last write failed.
 */
export interface LogSetup {
  readonly target: LogTarget;
  readonly waiting: Int32Array;
  readonly failing: Int32Array;
}

/** The Worker tells the main thread that log lines were lost or, if `lines` is 0, that writing has resumed. */
export interface LogReport {
  readonly lines: number;
  readonly error: string;
}

const stalledMs = 10_000;

export class BackgroundLog implements LogOutput {
  readonly isTerminal = false;
  readonly losses = new Losses();
  readonly #worker = new Worker(new URL("./log-worker.ts", import.meta.url), { smol: true });
  readonly #waiting = new Int32Array(new SharedArrayBuffer(4));
  readonly #failing = new Int32Array(new SharedArrayBuffer(4));
  /** The length of all lines that were sent to the Worker. */
  #sent = 0;
  /** The end of the line whose wait is being timed, and when it was sent. */
  #mark = { sent: 0, atMs: 0 };
  #isDropping = false;

  constructor(target: LogTarget) {
    this.#worker.addEventListener("message", ({ data: { lines, error } }: MessageEvent<LogReport>) => {
      if (lines > 0) this.losses.add(error, lines);
      else this.losses.over();
    });
    this.#worker.addEventListener("error", ({ message }) => this.losses.add(message));
    this.#worker.unref();
    this.#send({ target, waiting: this.#waiting, failing: this.#failing });
  }

  get isStalled(): boolean {
    return this.#isBehindMark && performance.now() > this.#mark.atMs + stalledMs;
  }

  get #isBehindMark(): boolean {
    return this.#sent - Atomics.load(this.#waiting, 0) < this.#mark.sent;
  }

  write(text: string): void {
    const waiting = Atomics.load(this.#waiting, 0);
    if (waiting > 0 && waiting + text.length > waitingBytesMax) {
      this.#isDropping = true;
      return this.losses.add("the file system is not responding");
    }
    if (this.#isDropping && waiting < waitingBytesMax / 2) {
      this.#isDropping = false;
      this.losses.over();
    }
    if (!this.#isBehindMark) this.#mark = { sent: this.#sent + text.length, atMs: performance.now() };
    this.#sent += text.length;
    Atomics.add(this.#waiting, 0, text.length);
    this.#send(text);
  }

  finish(): void {
    const deadlineMs = performance.now() + finishTimeoutMs;
    while (Atomics.load(this.#waiting, 0) > 0 && performance.now() < deadlineMs) Bun.sleepSync(2);
    // The Worker's report may not arrive before the process exits.
    if (Atomics.load(this.#waiting, 0) === 0 && Atomics.load(this.#failing, 0) === 0) this.losses.over();
  }

  #send(message: LogSetup | string): void {
    // oxlint-disable-next-line unicorn/require-post-message-target-origin -- Workers have no target origin
    this.#worker.postMessage(message);
  }
}

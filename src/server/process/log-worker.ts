/** The Worker of `background-log.ts`. */
import { messageOf } from "../../base/errors";
import { Losses } from "../../base/log";
import type { LogReport, LogSetup, LogTarget } from "./background-log";
import { LineWriter } from "./line-writer";
import { LogFile } from "./log-file";

declare const self: Worker;

/** Passes the losses on to the main thread, which counts them. */
class ReportedLosses extends Losses {
  override add(error: unknown, lines = 1): void {
    Atomics.store(setup.failing, 0, 1);
    report({ lines, error: messageOf(error) });
  }

  override over(): void {
    if (Atomics.exchange(setup.failing, 0, 0) === 1) report({ lines: 0, error: "" });
  }
}

function report(message: LogReport): void {
  // oxlint-disable-next-line unicorn/require-post-message-target-origin -- Workers have no target origin
  self.postMessage(message);
}

const losses = new ReportedLosses();
let setup: LogSetup;
let output: LogFile | LineWriter | undefined;

function open(target: LogTarget): LogFile | LineWriter {
  if ("descriptor" in target) return new LineWriter(target.descriptor, losses);
  return new LogFile(target.path, target.rotation, Date.now, losses);
}

self.addEventListener("message", ({ data }: MessageEvent<LogSetup | string>) => {
  if (typeof data !== "string") {
    setup = data;
    return;
  }
  try {
    (output ??= open(setup.target)).write(data);
  } catch (error) {
    losses.add(error);
  }
  Atomics.sub(setup.waiting, 0, data.length);
});

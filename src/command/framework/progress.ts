/** Shows a progress bar on standard error during slow work. Shows nothing if standard error is not a terminal. */
import { isTerminal } from "./output";

const quietMs = 300;

export async function withProgress<Result>(
  work: (report: (done: number, total: number) => void) => Promise<Result> | Result,
): Promise<Result> {
  if (!isTerminal(2)) return work(() => {});
  const { SingleBar } = await import("cli-progress");
  // Without `linewrap: true`, the bar turns off the terminal's line wrapping. It would stay off if a signal killed the
  // process.
  const bar = new SingleBar({
    format: "{bar} {percentage} % | {eta_formatted} left",
    stream: process.stderr,
    clearOnComplete: true,
    linewrap: true,
  });
  const fromMs = performance.now() + quietMs;
  try {
    return await work((done, total) => {
      if (bar.isActive) {
        bar.setTotal(total);
        bar.update(done);
      } else if (performance.now() > fromMs) bar.start(total, done);
    });
  } finally {
    bar.stop();
  }
}

/** Shows the elapsed seconds while waiting for work that reports no progress. */
export async function whileWaiting<Result>(what: string, work: Promise<Result>): Promise<Result> {
  if (!isTerminal(2)) return work;
  let seconds = 0;
  const timer = setInterval(() => process.stderr.write(`\r${what}: ${++seconds} s`), 1000);
  try {
    return await work;
  } finally {
    clearInterval(timer);
    if (seconds > 0) process.stderr.write("\r\x1b[K");
  }
}

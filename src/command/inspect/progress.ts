/** A progress bar on a terminal, for work that turns out to take long. */
import { SingleBar } from "cli-progress";
import type { Progress } from "../../storage/snapshot-file";

const quietMs = 500;
const steps = 1_000;

export async function withProgress<Result>(work: (progress: Progress) => Promise<Result>): Promise<Result> {
  const beganAtMs = performance.now();
  let bar = undefined as SingleBar | undefined;
  try {
    return await work((done, total) => {
      if (!process.stderr.isTTY || performance.now() - beganAtMs < quietMs) return;
      if (bar === undefined) {
        bar = new SingleBar({
          format: "{bar} {percentage} %",
          stream: process.stderr,
          clearOnComplete: true,
          linewrap: true,
        });
        bar.start(steps, 0);
      }
      bar.update(Math.min(steps, (steps * done) / total));
    });
  } finally {
    bar?.stop();
  }
}

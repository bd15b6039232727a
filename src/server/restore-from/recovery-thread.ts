/**
 * Runs the jobs of `recovery-worker.ts`, and keeps the Worker while it holds something that a later attempt needs: a paused
 * job, or a finished trial. The state belongs to the process, because all sources are restored in the same folder.
 */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import type { ReportProgress } from "../../base/ports";
import { unfinishedName } from "../../member/snapshots/generations";
import { JobThread } from "../../storage/jobs/job-thread";
import type { RecoveryJob, RecoveryOutcome } from "./recovery-worker";

/** There may be no later attempt, for example because the member has found a running cluster. */
const keptMs = 3_600_000;

let kept:
  | { readonly id: unknown; readonly thread: JobThread<RecoveryJob | "abandon">; readonly expiry: Timer }
  | undefined;
let released: Promise<unknown> | undefined;

export async function runRecoveryJob<Result>(
  job: RecoveryJob,
  progress: ReportProgress,
): Promise<RecoveryOutcome<Result>> {
  const id = [job.task, job.destination, job.places];
  clearTimeout(kept?.expiry);
  if (!Bun.deepEquals(kept?.id, id)) await release();
  await released;
  const thread = kept?.thread ?? new JobThread(new Worker(new URL("./recovery-worker.ts", import.meta.url)));
  kept = undefined;
  const expire = (): void => {
    const folder = join(job.places.dataDirectory, unfinishedName);
    released = Promise.allSettled([release().then(() => rm(folder, { recursive: true, force: true }))]);
  };
  try {
    const outcome = await thread.run<RecoveryOutcome<Result>>(job, progress);
    if ("result" in outcome ? job.task.kind === "try" : outcome.isPaused)
      kept = { id, thread, expiry: setTimeout(expire, keptMs).unref() };
    return outcome;
  } finally {
    if (kept === undefined) thread.close("the job has finished");
  }
}

/** A paused job removes its files. The database of a trial stays. */
async function release(): Promise<void> {
  const thread = kept?.thread;
  kept = undefined;
  await Promise.allSettled([thread?.run("abandon")]);
  thread?.close("the job has finished");
}

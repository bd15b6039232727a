/** Runs `graft-worker.ts`, which builds the state database that replaces the current one in a restore. */
import type { GraftOutcome } from "../../ports";
import type { GraftJob } from "./graft-worker";
import { JobThread } from "./job-thread";

export async function graft(job: GraftJob, stopped: AbortSignal): Promise<GraftOutcome> {
  const worker = new JobThread<GraftJob>(new Worker(new URL("./graft-worker.ts", import.meta.url)));
  const close = () => worker.close("the member stops");
  stopped.addEventListener("abort", close);
  try {
    return await worker.run<GraftOutcome>(job);
  } finally {
    stopped.removeEventListener("abort", close);
    close();
  }
}

/** The Worker in which a server runs `fetchDatabase` and `verifyPlan`, so that its event loop is not blocked. */
import { mkdirSync, rmSync } from "node:fs";
import type { Revision } from "../base/ids";
import type { ReportProgress } from "../base/ports";
import { answerJobs } from "../storage/jobs/job-thread";
import { Pace } from "../storage/jobs/pace";
import { hasEncryptedFiles } from "./encryption";
import { restoreWithFallback } from "./fallback";
import { type DatabaseFacts, fetchDatabase } from "./fetch";
import type { RestorePlan } from "./restore-plan";
import { verifyPlan } from "./verify";
import { guardedStore, type WorkerAccess } from "./worker-store";

export interface Fetched {
  readonly revision: Revision;
  readonly facts: DatabaseFacts;
  readonly warnings: readonly string[];
}

export interface FetchJob extends WorkerAccess {
  readonly kind: "fetch" | "verify";
  readonly plan: RestorePlan;
  /** The state database to write, or the temporary folder of a verification. */
  readonly path: string;
  /** Whether a fetch compresses the rows. */
  readonly compression?: boolean;
  /** Set if nobody waits for the job. It then pauses regularly. */
  readonly isBackground?: boolean;
}

const unencryptedCopy =
  "this member has no encryption at rest, so its temporary copy of the encrypted backup is not encrypted; it deletes that copy automatically";

answerJobs<FetchJob>(async (job, tell, unwanted) => {
  const { kind, plan, path } = job;
  const { store, check } = guardedStore(job, unwanted);
  const pace = new Pace(unwanted, () => job.isBackground === true);
  const progress: ReportProgress = (done, total) => {
    check();
    pace.step();
    tell(done, total);
  };
  try {
    if (kind === "verify") {
      mkdirSync(path, { recursive: true, mode: 0o700 });
      return await verifyPlan(store, plan, path, progress);
    }
    const { result, warnings } = await restoreWithFallback(store, plan, async (tried) => {
      const facts = await fetchDatabase(store, tried, path, progress, job.compression === true);
      return { revision: facts.revision, facts };
    });
    const exposure =
      hasEncryptedFiles(plan) && store.localKeys?.active === undefined ? [unencryptedCopy] : [];
    return { ...result, warnings: [...warnings, ...exposure] } satisfies Fetched;
  } finally {
    if (kind === "verify") rmSync(path, { recursive: true, force: true });
    await store.close?.();
  }
});

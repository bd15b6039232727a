/** The Worker for the long steps of `--restore-from`, so that a waiting member still answers peers and probes. */
import { mkdirSync, rmSync, statfsSync } from "node:fs";
import { join } from "node:path";
import { BackupError } from "../../destination/backup-error";
import { Catalog } from "../../backup/catalog";
import { withIdentities } from "../../backup/encryption";
import type { S3Settings } from "../../destination/options";
import { buildExactPoint, tryRecovery } from "../../backup/recovery";
import type { RestorePlan } from "../../backup/restore-plan";
import { openStore } from "../../destination/open-store";
import { requireFreeSpace } from "../../destination/free-space";
import type { Identity } from "../../base/crypto/age/keys";
import { DataKeys } from "../../base/crypto/data-keys";
import type { Founding } from "../../member/membership/bootstrap";
import { unfinishedName } from "../../member/snapshots/generations";
import type { ReportProgress } from "../../base/ports";
import { createMember, type MemberPlaces } from "../../bootstrap/first-state";
import { answerJobs } from "../../storage/jobs/job-thread";
import type { Choice } from "./choice";

export type RecoveryTask =
  | { readonly kind: "try"; readonly plan: RestorePlan }
  | { readonly kind: "build"; readonly choice: Choice; readonly founding: Founding };

export interface RecoveryJob {
  readonly task: RecoveryTask;
  readonly destination: string;
  readonly s3: S3Settings;
  readonly identities: readonly Identity[];
  readonly places: Omit<MemberPlaces, "dataKeys">;
  readonly dataKeys: SharedArrayBuffer | undefined;
}

/** An error loses its class on the way to the main thread. */
export type RecoveryOutcome<Result> =
  { readonly result: Result } | { readonly failure: Pick<BackupError, "kind" | "message"> };

answerJobs<RecoveryJob>(async (job, tell): Promise<RecoveryOutcome<unknown>> => {
  const { dataDirectory } = job.places;
  const store = withIdentities(
    openStore(job.destination, job.s3),
    job.identities,
    new DataKeys(job.dataKeys),
  );
  const progress: ReportProgress = (done, total) => {
    requireFreeSpace(dataDirectory, statfsSync(dataDirectory));
    tell(done, total);
  };
  try {
    return { result: await perform(job, new Catalog(store), progress) };
  } catch (error) {
    if (!(error instanceof BackupError)) throw error;
    return { failure: { kind: error.kind, message: error.message } };
  } finally {
    await store.close?.();
  }
});

async function perform({ task, places }: RecoveryJob, catalog: Catalog, progress: ReportProgress) {
  if (task.kind === "build") {
    const { point, ...lineage } = task.choice;
    const bumpRevision = lineage.restored.newRevision - point.revision;
    const { keys, leases, users } = await createMember(
      { ...places, dataKeys: catalog.store.localKeys },
      async (path) => {
        await buildExactPoint(catalog, point, path, progress);
        return { founding: task.founding, sha256: point.digest, bumpRevision, markCompacted: true, lineage };
      },
    );
    return { keys, leases, users };
  }
  // The next start removes this folder after a crash.
  const folder = join(places.dataDirectory, unfinishedName);
  try {
    mkdirSync(folder, { recursive: true, mode: 0o700 });
    return await tryRecovery(catalog.store, task.plan, folder, progress);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

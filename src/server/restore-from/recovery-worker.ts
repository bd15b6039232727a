/** The Worker for the long steps of `--restore-from`, so that a waiting member still answers peers and probes. */
import { existsSync, mkdirSync, rmSync, statfsSync } from "node:fs";
import { join } from "node:path";
import { resuming } from "../../destination/ask-again";
import { BackupError, type BackupFailure } from "../../destination/backup-error";
import { Catalog } from "../../backup/catalog";
import { withIdentities } from "../../backup/encryption";
import { lastRecipientsAt } from "../../backup/last-recipients";
import { compareDestinations, requireNoSuccessor } from "../../backup/other-destinations";
import type { S3Settings } from "../../destination/options";
import { buildExactPoint, trialPathOf, tryRecovery } from "../../backup/recovery";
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
  | {
      readonly kind: "try";
      readonly plan: RestorePlan;
      readonly needsNewest?: boolean;
      readonly declared?: readonly string[] | undefined;
    }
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
  { readonly result: Result } | { readonly failure: BackupFailure; readonly isPaused: boolean };

/** A Worker runs one job. If a download fails, the job pauses with all that it has, until it is sent again. */
let running: Promise<RecoveryOutcome<unknown>> | undefined;
let paused: PromiseWithResolvers<boolean> | undefined;
let caller: { readonly tell: ReportProgress; readonly answer: (outcome: RecoveryOutcome<unknown>) => void };

answerJobs<RecoveryJob | "abandon">(async (job, tell) => {
  paused?.resolve(job !== "abandon");
  if (job === "abandon") return running;
  const early = Promise.withResolvers<RecoveryOutcome<unknown>>();
  [paused, caller] = [undefined, { tell, answer: early.resolve }];
  return Promise.race([(running ??= run(job)), early.promise]);
});

function untilSentAgain(error: BackupError): Promise<boolean> {
  caller.answer({ failure: error.toFailure(), isPaused: true });
  return (paused ??= Promise.withResolvers()).promise;
}

async function run(job: RecoveryJob): Promise<RecoveryOutcome<unknown>> {
  const { dataDirectory } = job.places;
  const remote = withIdentities(
    openStore(job.destination, job.s3),
    job.identities,
    new DataKeys(job.dataKeys),
  );
  const store = {
    ...remote,
    read: (path: string) => resuming((offset) => remote.read(path, offset), 0, untilSentAgain),
  };
  const progress: ReportProgress = (done, total) => {
    requireFreeSpace(dataDirectory, statfsSync(dataDirectory));
    caller.tell(done, total);
  };
  try {
    return { result: await perform(job, new Catalog(store), progress) };
  } catch (error) {
    if (!(error instanceof BackupError)) throw error;
    return { failure: error.toFailure(), isPaused: false };
  } finally {
    await store.close?.();
  }
}

async function perform({ task, places, s3 }: RecoveryJob, catalog: Catalog, progress: ReportProgress) {
  // The next start removes this folder after a crash.
  const folder = join(places.dataDirectory, unfinishedName);
  if (task.kind === "build") {
    const { point, ...lineage } = task.choice;
    const bumpRevision = lineage.restored.newRevision - point.revision;
    const trialPath = [trialPathOf(folder, point)].find(existsSync);
    const { keys, leases, users } = await createMember(
      { ...places, dataKeys: catalog.store.localKeys },
      async (path) => {
        await buildExactPoint(catalog, point, path, progress, trialPath);
        // `lastRecipients` is missing if release 0.5.0 chose and stored the restore point.
        if (!trialPath) lineage.lastRecipients ??= await lastRecipientsAt(catalog, lineage.restored.series);
        return {
          founding: task.founding,
          sha256: point.digest,
          bumpRevision,
          markCompacted: bumpRevision > 0,
          lineage,
        };
      },
      trialPath !== undefined,
    );
    return { keys, leases, users };
  }
  rmSync(folder, { recursive: true, force: true });
  try {
    mkdirSync(folder, { recursive: true, mode: 0o700 });
    const trial = await tryRecovery(catalog.store, task.plan, folder, progress);
    if (!task.needsNewest) return trial;
    const open = (to: string) => openStore(to, s3);
    await requireNoSuccessor(
      catalog.store.destination,
      task.plan.backup.series,
      trial,
      task.declared ?? [],
      open,
    );
    const unchecked = await compareDestinations(catalog.store, trial, folder, open);
    return { ...trial, warnings: [...trial.warnings, ...unchecked] };
  } catch (error) {
    rmSync(folder, { recursive: true, force: true });
    throw error;
  }
}

/** Verifies a destination: restores its newest point into a temporary folder, and compares it with the recorded hash. */
import { join } from "node:path";
import type { ReportProgress } from "../base/ports";
import { DamagedStateError } from "../state/database/damage";
import { StateMachine } from "../state/state-machine";
import { openStateDatabase } from "../storage/sqlite";
import { BackupError, isDamage, MissingIdentity } from "../destination/backup-error";
import { checkSegment, hasEncryptedFiles, readSegment, recordedHashOf } from "./encryption";
import { restoreWithFallback } from "./fallback";
import { buildDatabase, stepOf } from "./replay";
import { endOf, type RestorePlan } from "./restore-plan";
import { hashOfSegment } from "./segment";
import type { StateHash } from "./state-hash";
import { checkFile } from "../destination/checked";
import type { Store } from "../destination/store";

/** The same in the CLI and in REST, where 64-bit numbers are strings. */
export interface Verification {
  readonly destination: string;
  /**
   * How the backup was verified: "restore" means a trial restore. "ciphertext-checksum" means that only checksums were
   * compared, because the files are encrypted and there is no identity. Absent if the verification failed.
   */
  readonly verification?: "restore" | "ciphertext-checksum";
  /** True if no file that the newest point needs is damaged or missing, and the trial restore, if any, has succeeded. */
  readonly sound: boolean;
  readonly problem?: string;
  /** The remaining fields are absent if the restore failed. */
  readonly series?: string;
  readonly backup?: string;
  readonly revision?: string;
  readonly time?: string;
  readonly keys?: number;
  /** The HashKV of the restored store. */
  readonly hashkv?: number;
  /** The revision at which the restored store matched a recorded hash. Absent if none is recorded. */
  readonly comparedRevision?: string;
  /** Says in words what was compared. */
  readonly compared?: string;
}

const sliceRows = 50_000;
/** The newest hash is looked for in this many segments. At one segment per second, that is more than an hour. */
const searchedSegmentsMax = 4_096;

/** Blocks for long, so a server runs it in a Worker. The caller creates and removes `folder`. */
export async function verifyPlan(
  store: Store,
  plan: RestorePlan,
  folder: string,
  progress: ReportProgress,
): Promise<Verification> {
  const { destination } = store;
  try {
    if (hasEncryptedFiles(plan) && (store.identities ?? []).length === 0)
      return await verifyChecksums(store, plan, progress);
    const recorded = await newestHashIn(store, plan);
    const { result, backup, bypassed, standbyUntilMs } = await restoreWithFallback(store, plan, (tried) =>
      trialRestore(store, tried, recorded, join(folder, `${tried.backup.name}.state`), progress),
    );
    return {
      destination,
      verification: "restore",
      sound: bypassed.length === 0,
      ...(bypassed.length > 0 && { problem: bypassed.join("; ") }),
      series: backup.series,
      backup: backup.name,
      time: standbyUntilMs === undefined ? endOf(plan).time : new Date(standbyUntilMs).toISOString(),
      ...result,
    };
  } catch (error) {
    return failedVerification(destination, error);
  }
}

async function verifyChecksums(
  store: Store,
  plan: RestorePlan,
  progress: ReportProgress,
): Promise<Verification> {
  const { backup, segments, skipped = [] } = plan;
  const step = (at: number) => stepOf(progress, backup.bytes, at, 2);
  await checkFile(store, `${backup.name}.db`, backup, (bytes) => step(0)(bytes, backup.bytes));
  for (const [at, segment] of segments.entries()) {
    await checkSegment(store, segment);
    step(1)(at + 1, segments.length);
  }
  const { revision, time } = endOf(plan);
  return {
    destination: store.destination,
    verification: "ciphertext-checksum",
    sound: skipped.length === 0,
    ...(skipped.length > 0 && { problem: skipped.join("; ") }),
    series: backup.series,
    backup: backup.name,
    time,
    revision: String(revision),
    compared: "only the checksums of the encrypted files were checked; a test restore requires an identity",
  };
}

/** Turns an error about a damaged or missing file into a result, and throws any other. */
export function failedVerification(destination: string, error: unknown): Verification {
  if (!isDamage(error) && !(error instanceof DamagedStateError)) throw error;
  return { destination, sound: false, problem: error.message };
}

export async function newestHashIn(
  store: Store,
  { backup, segments }: RestorePlan,
): Promise<StateHash | undefined> {
  const ofBackup = await recordedHashOf(store, backup, "hashkv");
  for (const segment of segments.slice(-searchedSegmentsMax).toReversed()) {
    // Errors of unusable files are ignored here, because the replay reports them with the newest restorable point.
    const read = await readSegment(store, segment).catch((error: unknown) => {
      if (!(error instanceof MissingIdentity) && !isDamage(error)) throw error;
    });
    if (read === undefined) break;
    const hash = hashOfSegment(read.file);
    if (hash !== undefined) return hash.revision > backup.revision ? hash : (ofBackup ?? hash);
  }
  return ofBackup;
}

/** Restores to a database at `path`. Throws if it does not have the `recorded` hash at that hash's revision. */
export async function trialRestore(
  store: Store,
  plan: RestorePlan,
  recorded: StateHash | undefined,
  path: string,
  progress: ReportProgress,
) {
  const { bytes } = plan.backup;
  const restoring = (done: number, total: number) =>
    progress(Math.round((0.9 * bytes * done) / total), bytes);
  let matched: StateHash | undefined;
  const compare = (state: StateMachine, hashOf: () => number): void => {
    if (state.revision !== recorded?.revision || state.compactedRevision !== recorded.compactRevision) return;
    const hash = hashOf();
    if (hash !== recorded.hash) {
      throw new BackupError("damaged", {
        problem:
          `${store.destination}: at revision ${recorded.revision}, the restored store has the hash ${hash}, ` +
          `but the cluster recorded ${recorded.hash}`,
        advice: "take a new backup",
      });
    }
    matched = recorded;
  };
  const endRevision = endOf(plan).revision;
  const observe = (state: StateMachine): void => {
    const isLast = state.revision === endRevision && state.appliedIndex >= plan.segments.at(-1)!.lastIndex;
    if (matched === undefined && !isLast) compare(state, () => hashOf(state));
  };
  await buildDatabase(store, plan, path, restoring, { observe });
  // Opening the database checks every row, as the start of a restored member would.
  using database = openStateDatabase(path, store.localKeys);
  const state = StateMachine.open(database);
  const hashkv = hashOf(state, () => stepOf(progress, bytes, 9, 10)(0, 1));
  compare(state, () => hashkv);
  progress(bytes, bytes);
  const { revision } = state;
  return {
    revision: String(revision),
    keys: state.sizes().keys,
    hashkv,
    ...(matched !== undefined && { comparedRevision: String(matched.revision) }),
    compared: comparedText(plan, revision, matched, state.digest !== undefined),
  };
}

export function hashOf(state: StateMachine, sliced = (): void => {}): number {
  for (const run = state.keys.hashKV(0); ; sliced()) {
    const answer = run.next(sliceRows);
    if (answer !== undefined) return answer.hash;
  }
}

function comparedText(
  { segments }: RestorePlan,
  revision: number,
  matched: StateHash | undefined,
  hasDigest: boolean,
): string {
  if (matched?.revision === revision)
    return `the hash at revision ${revision} matches the hash recorded by the cluster`;
  const log = `the checksums${hasDigest ? ", digests" : ""} and revisions of the archived log`;
  if (matched !== undefined)
    return `the hash at revision ${matched.revision} matches the hash recorded by the cluster; after that revision, only ${log} were checked`;
  const checked = `the snapshot's SHA-256${segments.length > 0 ? ` and ${log} were` : " was"} checked`;
  return `no hash of the store is recorded for this point (releases before 0.3.0 record none); only ${checked}`;
}

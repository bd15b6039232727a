/** Rebuilds the state at a restore point. Downloads a backup, then replays the archived log entries on top of it. */
import type { Database } from "bun:sqlite";
import { open, rm } from "node:fs/promises";
import { dirname } from "node:path";
import { create } from "@bufbuild/protobuf";
import { noKeys } from "../base/crypto/data-keys";
import { decodeCommand } from "../member/requests/command-codec";
import type { ReportProgress } from "../base/ports";
import { AlarmRequest_AlarmAction as AlarmAction, AlarmRequestSchema } from "../proto/gen/etcd/rpc_pb";
import { uncertaintyText } from "../state/history/clock-jumps";
import { Generation } from "../state/database/generation";
import { StateMachine } from "../state/state-machine";
import { encodePieces } from "../storage/encryption/sealed-file";
import type { ImportCompression } from "../storage/etcd-files/import";
import { openStateDatabase } from "../storage/sqlite";
import { askAgain } from "../destination/ask-again";
import { BackupError, isDamage, MissingIdentity } from "../destination/backup-error";
import { readSegment, readSnapshot } from "./encryption";
import { importBackup, UnusableBackup } from "./import-backup";
import type { Backup } from "./manifest";
import { OmittedRecords, RepeatedDeletion } from "./omitted-records";
import { pointText, type RestorePlan } from "./restore-plan";
import { explainingSpace } from "./restore-space";
import { type ArchivedEntry, pathOf, type Segment, stateOfSegment } from "./segment";
import type { Store } from "../destination/store";
import { TimeCut } from "./time-cut";

/** How many log segments are downloaded in parallel. Most segments are small. */
const parallelSegments = 8;
const sweepRows = 10_000;

export interface Reached {
  readonly revision: number;
  readonly appliedIndex: number;
  /** The SHA-256 with which the backup's snapshot ends. Absent if a log was replayed. */
  readonly sha256?: string;
}

interface BuildOptions {
  readonly compression?: ImportCompression;
  /** If the plan has log segments, this is called with the backup's state and after each entry. */
  readonly observe?: (state: StateMachine) => void;
}

/**
 * Returns the progress callback for one step of a job with `count` equal steps. `step` counts from 0. The callback
 * reports the progress of the whole job, scaled from 0 to `bytes`.
 */
export function stepOf(progress: ReportProgress, bytes: number, step: number, count: number): ReportProgress {
  return (done, total) => progress(Math.round((bytes * (step + done / Math.max(1, total))) / count), bytes);
}

/**
 * Downloads a backup's snapshot to `path`, decrypting and verifying it. After a failure, the caller must remove the
 * file.
 */
export async function download(
  store: Store,
  backup: Backup,
  path: string,
  progress: ReportProgress,
): Promise<void> {
  // Not a write stream: that opens in the background, and could create the file after the caller has cleaned up.
  await using file = await open(path, "w", 0o600);
  try {
    let bytes = 0;
    for await (const chunk of encodePieces(readSnapshot(store, backup), store.localKeys ?? noKeys)) {
      progress(Math.min(backup.bytes, (bytes += chunk.length)), backup.bytes);
      await file.writeFile(chunk);
    }
  } catch (error) {
    throw isDamage(error) ? new UnusableBackup(error.message) : error;
  }
  await file.sync();
}

/** Writes a new state database, which the caller must sync. Blocks for long, so a server runs it in a Worker. */
export function buildDatabase(
  store: Store,
  plan: RestorePlan,
  path: string,
  progress: ReportProgress,
  { compression = "by-level", observe }: BuildOptions = {},
): Promise<Reached> {
  const { backup } = plan;
  const step = (at: number) => stepOf(progress, backup.bytes, at, 2);
  const build = async (repeats: number): Promise<Reached> => {
    const sha256 = await askAgain(
      store,
      `${backup.name}.db`,
      () => importBackup(store, backup, path, step(0), compression),
      backup,
    );
    if (plan.segments.length === 0) return { ...backup, sha256 };
    using database = openStateDatabase(path, store.localKeys);
    database.run("PRAGMA wal_autocheckpoint = 1000");
    const state = await replayOnto(database, store, plan, step(1), observe, repeats);
    const { revision, appliedIndex } = state;
    state.close();
    database.run("PRAGMA wal_checkpoint(TRUNCATE)");
    return { revision, appliedIndex };
  };
  return explainingSpace(store, plan, dirname(path), async () => {
    for (let repeats = 0; ; repeats++) {
      try {
        return await build(repeats);
      } catch (error) {
        if (!(error instanceof RepeatedDeletion || error instanceof UnusableBackup)) throw error;
        for (const ending of ["", "-wal", "-shm"]) await rm(path + ending, { force: true });
        if (error instanceof UnusableBackup) throw error;
      }
    }
  });
}

/** Replays the plan's log segments onto a database with the state of its backup. See `OmittedRecords` for `repeats`. */
export async function replayOnto(
  database: Database,
  store: Store,
  plan: RestorePlan,
  progress: ReportProgress,
  observe: (state: StateMachine) => void = () => {},
  repeats = 0,
): Promise<StateMachine> {
  raiseAlarms(database, plan.backup);
  const state = StateMachine.open(database);
  observe(state);
  if (plan.segments.length > 0) await replay(state, store, plan, progress, observe, repeats);
  const { revision = state.revision } = plan.point;
  if (state.revision === revision) return state;
  const reason =
    state.revision > revision
      ? "a migration imported this revision in one batch with later revisions; the next restorable " +
        `revision is ${state.revision}`
      : `the archived log ends at revision ${state.revision}`;
  throw new BackupError(
    "missing",
    `cannot restore revision ${revision} from ${store.destination}: ${reason}`,
  );
}

/**
 * Raises the alarms that were active at the backup, so that replay refuses the writes that the cluster
 * refused.
 */
function raiseAlarms(database: Database, { alarms }: Backup): void {
  const state = new Generation(database);
  state.loadMetadata();
  for (const { member, type } of alarms)
    state.cluster.alarm(
      create(AlarmRequestSchema, {
        action: AlarmAction.ACTIVATE,
        memberID: BigInt(`0x${member}`),
        alarm: type,
      }),
    );
  state.journal.commit();
}

async function replay(
  state: StateMachine,
  store: Store,
  plan: RestorePlan,
  progress: ReportProgress,
  observe: (state: StateMachine) => void,
  repeats: number,
): Promise<void> {
  const { backup, segments, laterSegments = [], point, untilIndex = Infinity } = plan;
  const mismatch = (file: string) =>
    new BackupError(
      "damaged",
      `${store.destination}/${file} does not match backup ${backup.name}; use --backup to restore the ` +
        "backup without the archived log",
    );
  if (state.appliedIndex !== backup.appliedIndex) throw mismatch(`${backup.name}.json`);
  const cut = point.timeMs === undefined || untilIndex !== Infinity ? undefined : new TimeCut(point.timeMs);
  const omitted = new OmittedRecords(state, backup, repeats);
  const all = [...segments, ...laterSegments];
  let [done, lastIndex] = [0, state.appliedIndex];
  let previous: readonly ArchivedEntry[] = [];
  let matchedRevision = state.revision;
  for await (const { segment, entries, digest } of readSegments(store, all)) {
    if (cut !== undefined && done >= segments.length) cut.isReached = true;
    if (entries instanceof BackupError) {
      // After the cut, segments are only searched for clock jumps. Damage there does not prevent this restore.
      if (cut?.isReached === true) continue;
      throw new BackupError(
        entries.kind,
        `${entries.message}; to restore the latest intact point, use --to-revision ${state.revision}`,
      );
    }
    cut?.enter(segment);
    if (cut?.isReached !== true && !agree(previous, entries)) {
      throw new BackupError(
        "damaged",
        `${store.destination}/${pathOf(segment)} conflicts with the previous segment: two clusters have written to this series; restore a backup with --backup, or choose another --series`,
      );
    }
    if (entries.length > 0) previous = entries;
    for (const { index, term, data } of entries) {
      if (index <= lastIndex) continue;
      if (index > untilIndex || state.revision >= (point.revision ?? Infinity)) return;
      lastIndex = index;
      const command = data.length === 0 ? undefined : decodeCommand(data);
      if (cut?.includes(command) === false) continue;
      state.apply(index, term, omitted.replayed(command), false, data);
      while (state.pending) state.resume();
      while (state.compactionPending) state.compactionStep(sweepRows);
      observe(state);
    }
    const isApplied = state.appliedIndex === segment.lastIndex;
    if (isApplied && segment.revision !== 0 && segment.revision !== state.revision)
      throw mismatch(pathOf(segment));
    if (isApplied && digest !== undefined) {
      omitted.compared(digest === state.digest);
      if (digest !== state.digest) {
        throw new BackupError(
          "damaged",
          `${store.destination}/${pathOf(segment)} replays differently than the cluster applied it (digest ` +
            `${state.digest ?? "none"} instead of ${digest} at entry ${segment.lastIndex}); if the cluster is running, take a ` +
            `new backup; to restore the latest point that matches, use --to-revision ${matchedRevision}`,
        );
      }
      matchedRevision = state.revision;
    }
    progress(++done, all.length);
  }
  const uncertain = cut?.uncertainty(state);
  if (uncertain !== undefined) {
    throw new BackupError(
      "invalid",
      `cannot restore ${pointText(point)} from ${store.destination}: ${uncertaintyText(uncertain)}; specify a revision with --to-revision`,
    );
  }
}

/** Segments of successive leaders may overlap. They differ there only if one is from a copy of the cluster. */
function agree(previous: readonly ArchivedEntry[], entries: readonly ArchivedEntry[]): boolean {
  const firstIndex = previous[0]?.index ?? 0;
  return entries.every(({ index, term, data }) => {
    const other = previous[index - firstIndex];
    return other === undefined || (other.term === term && Buffer.compare(other.data, data) === 0);
  });
}

/** Yields the entries of each segment in order, or the error if its file cannot be used. */
async function* readSegments(
  store: Store,
  segments: readonly Segment[],
): AsyncIterable<{ segment: Segment; entries: ArchivedEntry[] | BackupError; digest: string | undefined }> {
  for (let from = 0; from < segments.length; from += parallelSegments) {
    const batch = segments.slice(from, from + parallelSegments);
    const files = await Promise.all(batch.map((segment) => readSegment(store, segment).catch(asUnreadable)));
    for (const [at, segment] of batch.entries()) {
      const read = files[at]!;
      if (read instanceof BackupError) yield { segment, entries: read, digest: undefined };
      else yield { segment, entries: read.entries, digest: stateOfSegment(read.file)?.digest };
    }
  }
}

/** Returns the error if it says that a file is damaged, missing or encrypted to another key, and throws any other. */
function asUnreadable(error: unknown): BackupError {
  if (error instanceof MissingIdentity || isDamage(error)) return error;
  throw error;
}

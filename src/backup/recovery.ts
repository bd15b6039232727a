/** Plans what `--restore-from` restores, and builds that state. */
import { renameSync, rmSync } from "node:fs";
import { formatTime } from "../base/text/time";
import { join } from "node:path";
import { type Static, Type } from "@sinclair/typebox";
import type { ReportProgress } from "../base/ports";
import { unencryptedRowSum } from "../state/database/unencrypted-sum";
import { Journal } from "../state/database/position";
import { type Ancestor, type LastRecipients, mergeAncestors } from "../state/lineage";
import { openStateDatabase } from "../storage/sqlite";
import { askAgain } from "../destination/ask-again";
import { BackupError, isDamage } from "../destination/backup-error";
import type { Catalog, Contents } from "./catalog";
import { chainFrom, findSeries, newestSeries, type SeriesEnd, seriesEnds, withLeases } from "./chain";
import { restoreWithFallback } from "./fallback";
import { timeText } from "./json";
import { lastRecipientsIn } from "./last-recipients";
import { type Backup, movedMarkOf } from "./manifest";
import { parseFileName } from "../destination/destination";
import type { RestoreSource } from "../destination/options";
import { buildDatabase } from "./replay";
import { endOf, planRestore, planUntilIndex, type RestorePlan } from "./restore-plan";
import { restoreMarksIn, type RevisionMark } from "./revision-bump";
import type { Store } from "../destination/store";
import { newestHashIn, trialRestore } from "./verify";

export interface Recovery {
  readonly plan: RestorePlan;
  /** The chosen series, and its own ancestors. */
  readonly ancestors: readonly Ancestor[];
  readonly lastRecipients: LastRecipients | undefined;
  /** All that the destination knows of revisions that clients may have seen. */
  readonly marks: readonly RevisionMark[];
  readonly warnings: readonly string[];
}

/** A state that is known to be restorable. It stays the same when the destination gets more files. */
export const ExactPointShape = Type.Object({
  backup: Type.String({ pattern: "^[\\w-]+$" }),
  replaysLog: Type.Boolean(),
  index: Type.Integer(),
  revision: Type.Integer(),
  /** See {@link summaryOf}. */
  digest: Type.String({ pattern: "^[0-9a-f]{64}$" }),
});
export type ExactPoint = Readonly<Static<typeof ExactPointShape>>;

export interface Trial {
  readonly point: ExactPoint;
  readonly time: string;
  /** Set if the point is a standby's state: it has all writes of the source up to this time. */
  readonly standbyUntilMs?: number;
  readonly warnings: readonly string[];
}

/** Throws unless the destination has exactly one newest state, or `source` names one. Reads only manifests. */
export function planRecovery(catalog: Catalog, source: RestoreSource): Promise<Recovery> {
  const doubtOf = ({ plan }: Recovery) => plan.skipped?.join();
  return askAgain(catalog.store, "recovery", () => planOnce(catalog, source), { doubtOf });
}

async function planOnce(catalog: Catalog, source: RestoreSource): Promise<Recovery> {
  const { store } = catalog;
  const { destination } = store;
  await requireFolder(store);
  const contents = await catalog.contents(true);
  const orphans = await readOrphans(catalog, contents.orphans ?? []);
  const ends = await withLeases(seriesEnds(contents, orphans), store);
  if (ends.length === 0) {
    throw new BackupError(
      "missing",
      `${destination} contains no backups; check --restore-from, or remove it to start an empty cluster`,
    );
  }
  const chosen = chooseSeries(destination, contents, ends, source);
  const { series } = chosen;
  const plan = planRestore(destination, contents, { series, name: source.backup, revision: source.revision });
  const files = await store.list("");
  if ((source.backup ?? source.revision) === undefined && files.includes(movedMarkOf(plan.backup))) {
    throw new BackupError(
      "invalid",
      `${destination} is out of date, because the cluster continued its backups at another destination; set ` +
        `--restore-from to that one, or accept the loss of later writes with --restore-to-revision ${endOf(plan).revision}`,
    );
  }
  const restores = restoreMarksIn(files);
  // Each founder of a cluster leaves a mark. If a series has continued after it, that was a rehearsal.
  const warnings = [...new Map(restores.map((mark) => [mark.revision, mark])).values()]
    .filter((mark) =>
      ends.every(
        ({ revision, atMs, renewedAtMs = 0 }) =>
          revision < mark.revision && Math.max(atMs, renewedAtMs) <= mark.atMs,
      ),
    )
    .map(
      ({ atMs }) =>
        `the cluster that was restored at ${formatTime(atMs)} wrote no backup to this destination, so any ` +
        "writes that it accepted are not restored",
    );
  const ancestors = mergeAncestors([{ series, endIndex: chosen.index }, ...chosen.ancestors]);
  const marks = [...ends.filter(({ revision }) => revision > 0), ...restores];
  return { plan, ancestors, lastRecipients: lastRecipientsIn(contents.backups, ancestors), marks, warnings };
}

function chooseSeries(
  destination: string,
  contents: Contents,
  ends: readonly SeriesEnd[],
  source: RestoreSource,
): SeriesEnd {
  const { backup, revision } = source;
  const named = backup === undefined ? source.series : parseFileName(`${backup}.db`)?.series;
  if (named === undefined || (backup ?? revision) === undefined)
    return newestSeries(destination, ends, named);
  // Flags outlive the restore for which they were set. They must not discard the restored cluster in the next disaster.
  const chosen = findSeries(destination, ends, named);
  // Only a point that was written after a descendant had started cannot be the one from which that was restored.
  // A revision is dated by the files before it, because retention may have removed the first file that had it.
  const index = [...contents.backups, ...contents.segments]
    .filter((one) => one.series === named)
    .filter((one) =>
      revision === undefined
        ? "name" in one && one.name === backup
        : one.revision > 0 && one.revision < revision,
    )
    .reduce((last, one) => Math.max(last, "name" in one ? one.appliedIndex : one.lastIndex), 0);
  // A later renewal of the lease confirms only the series' last revision.
  const renewedAtMs = revision === chosen.revision ? chosen.renewedAtMs : undefined;
  const [, ...newer] = chainFrom(
    { ...chosen, renewedAtMs, index: revision === undefined ? index || chosen.index : index + 1 },
    ends,
  ).map(({ series }) => series);
  if (newer.length === 0) return chosen;
  const flag = backup === undefined ? "--restore-to-revision" : "--restore-backup";
  throw new BackupError(
    "invalid",
    `${flag} specifies a point in series ${named}, but ${destination} has newer data in series ${newer.join(", ")}; ` +
      "remove the flag to restore that data. To restore the earlier point instead, first move all files and " +
      `directories with ${newer.join(" or ")} in their name out of the destination, and keep them`,
  );
}

async function requireFolder(store: Store): Promise<void> {
  if (store.locate === undefined || (await store.locate(false)) !== undefined) return;
  throw new BackupError(
    "unavailable",
    `directory ${store.destination} does not exist; mount it on every member`,
  );
}

async function readOrphans(catalog: Catalog, files: readonly string[]): Promise<Backup[]> {
  const orphans: Backup[] = [];
  for (const file of files) {
    try {
      orphans.push(await catalog.readManifest(file));
    } catch (error) {
      if (!isDamage(error)) throw error;
    }
  }
  return orphans;
}

/**
 * Restores `plan` into the existing `folder`, bypasses damaged backups, and compares the result with the hash that the
 * cluster recorded. The database stays at {@link trialPathOf}. Blocks for long.
 */
export async function tryRecovery(
  store: Store,
  plan: RestorePlan,
  folder: string,
  progress: ReportProgress,
): Promise<Trial> {
  const recorded = await newestHashIn(store, plan);
  const { result, backup, warnings, standbyUntilMs } = await restoreWithFallback(
    store,
    plan,
    async (tried) => {
      const path = join(folder, `${tried.backup.name}.state`);
      try {
        await trialRestore(store, tried, recorded, path, progress);
        const summary = summaryOf(path, store);
        renameSync(path, trialPathOf(folder, summary));
        return { ...summary, replaysLog: tried.segments.length > 0 };
      } finally {
        for (const suffix of ["", "-wal", "-shm"]) rmSync(path + suffix, { force: true });
      }
    },
  );
  const { lastWriteMs, ...reached } = result;
  const end = endOf(plan);
  // A named revision can be in the middle of a segment.
  const time = reached.revision < end.revision && lastWriteMs !== null ? timeText(lastWriteMs) : end.time;
  const point = { backup: backup.name, ...reached };
  if (standbyUntilMs === undefined) return { point, time, warnings };
  return { point, time, warnings, standbyUntilMs };
}

export function trialPathOf(folder: string, { digest }: Pick<ExactPoint, "digest">): string {
  return join(folder, `${digest}.trial`);
}

/**
 * Writes the state at `point` as a new database, or takes it from `trialPath`. Throws if it is not the state that
 * `tryRecovery` got. Blocks for long.
 */
export async function buildExactPoint(
  catalog: Catalog,
  point: ExactPoint,
  path: string,
  progress: ReportProgress,
  trialPath?: string,
): Promise<void> {
  const { store } = catalog;
  if (trialPath !== undefined) renameSync(trialPath, path);
  else {
    await requireFolder(store);
    const backup = await catalog.readManifest(`${point.backup}.json`);
    const list = async () =>
      planUntilIndex(backup, point.replaysLog ? await catalog.segments(backup.series) : [], point.index);
    const doubtOf = ({ segments }: RestorePlan) =>
      (segments.at(-1)?.lastIndex ?? backup.appliedIndex) < point.index ? "the log ends early" : undefined;
    const plan = await askAgain(store, "log", list, { doubtOf });
    await buildDatabase(store, { ...plan, untilRevision: point.revision }, path, progress);
  }
  const { revision, digest } = summaryOf(path, store);
  if (digest === point.digest) return;
  throw new BackupError(
    "damaged",
    `the state restored here (revision ${revision}) differs from the selected state (revision ${point.revision})`,
  );
}

/**
 * The digest covers the count and the checksums of all rows, which each opening of the database verifies. HashKV would
 * miss leases, users and settings. Founders with different data keys, or none, must get the same digest.
 */
function summaryOf(path: string, { localKeys }: Store) {
  using database = openStateDatabase(path, localKeys);
  // The file can then be moved without its WAL.
  database.run("PRAGMA wal_checkpoint(TRUNCATE)");
  const journal = new Journal(database);
  const { appliedIndex: index, revision, compactedRevision } = journal.position;
  const rows = unencryptedRowSum(journal);
  const digest = Bun.SHA256.hash(
    [index, revision, compactedRevision, rows.count, rows.sum, rows.mix].join(),
    "hex",
  );
  const [lastWriteMs] = database.query("SELECT max(time_ms) FROM time_marks").values()[0] as [number | null];
  return { index, revision, digest, lastWriteMs };
}

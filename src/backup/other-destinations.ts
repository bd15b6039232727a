/** Keeps `--restore-from` from restoring a destination that had fallen behind the cluster's other ones. */
import { messageOf } from "../base/errors";
import type { Revision } from "../base/ids";
import { parseDurationMs } from "../base/text/duration";
import { formatTime } from "../base/text/time";
import { BackupError } from "../destination/backup-error";
import type { Store } from "../destination/store";
import { storedProgress, storedSchedule } from "../state/backup-records";
import { Generation } from "../state/database/generation";
import { raiseMin } from "../state/restore/raised-revision";
import { openStateDatabase } from "../storage/sqlite";
import { Catalog } from "./catalog";
import { type SeriesEnd, seriesEnds } from "./chain";
import { type Trial, trialPathOf } from "./recovery";

/** Longer than a folder's own timeout, which ends its helper process. */
const listTimeoutMs = 25_000;
/** Healthy destinations differ by up to one `logInterval` and this, which must not stop an automatic recovery. */
const toleranceMs = 30_000;

/** Throws if another destination in the schedule of the trial's state is newer. Returns warnings about unreadable ones. */
export async function compareDestinations(
  source: Store,
  { point, time }: Trial,
  folder: string,
  open: (destination: string) => Store,
): Promise<string[]> {
  using database = openStateDatabase(trialPathOf(folder, point), source.localKeys);
  const state = new Generation(database);
  state.loadMetadata();
  const schedule = storedSchedule(state.namedRecords)?.schedule;
  // A copy is expected to be older.
  if (!schedule?.to.includes(source.destination)) return [];
  const limitMs = Date.parse(time) + (parseDurationMs(schedule.logInterval) ?? 0) + toleranceMs;
  const warnings: string[] = [];
  for (const other of schedule.to.filter((to) => to !== source.destination)) {
    const own = storedProgress(state.namedRecords, other)?.series;
    const ends = await endsAt(() => open(other)).catch((error: unknown) => {
      warnings.push(`cannot check whether ${other} has newer backups: ${messageOf(error)}`);
    });
    const newer = ends
      ?.filter((end) => [end, ...end.ancestors].some(({ series }) => series === own))
      .find(({ revision, atMs }) => revision > point.revision && atMs > limitMs);
    if (newer !== undefined) throw outOfDate(source.destination, other, newer, point.revision);
  }
  return warnings;
}

/**
 * Throws if a cluster that was recovered from `series` has backups at one of the `declared` destinations, which are those
 * in the member's own settings. They need not exist or be reachable yet.
 */
export async function requireNoSuccessor(
  source: string,
  series: string,
  { point }: Trial,
  declared: readonly string[],
  open: (destination: string) => Store,
): Promise<void> {
  for (const other of declared.filter((to) => to !== source)) {
    const ends = await endsAt(() => open(other)).catch(() => []);
    // Only a recovery raises the revision this far. The same cluster's series at another destination does not count.
    const newer = ends.find(
      ({ ancestors, revision }) =>
        ancestors.some((one) => one.series === series) && revision >= point.revision + raiseMin,
    );
    if (newer !== undefined) throw outOfDate(source, other, newer, point.revision);
  }
}

function outOfDate(source: string, other: string, { atMs }: SeriesEnd, revision: Revision): BackupError {
  return new BackupError(
    "invalid",
    `${source} is out of date, because ${other} has backups up to ${formatTime(atMs)}; set ` +
      `--restore-from to that one, or accept the loss of later writes with --restore-to-revision ${revision}`,
  );
}

async function endsAt(open: () => Store): Promise<SeriesEnd[]> {
  const store = open();
  const late = Promise.withResolvers<never>();
  const timer = setTimeout(() => late.reject(new Error("timed out")), listTimeoutMs);
  try {
    return seriesEnds(await Promise.race([new Catalog(store).contents(), late.promise]));
  } finally {
    clearTimeout(timer);
    await store.close?.();
  }
}

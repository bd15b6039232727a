/** Chooses the newest of the series at a destination, by the ancestors that their manifests name and without clocks. */
import type { LogIndex, Revision } from "../base/ids";
import { formatTime } from "../base/text/time";
import { type Ancestor, mergeAncestors } from "../state/lineage";
import { BackupError } from "../destination/backup-error";
import type { Catalog, Contents } from "./catalog";
import type { Backup } from "./manifest";
import { readLeases } from "./series-lease";
import type { Store } from "../destination/store";
import { parseFileName } from "../destination/destination";

const listedSeriesMax = 8;

/** What the files of a series say about it. All numbers are 0 if none of its manifests can be read. */
export interface SeriesEnd {
  readonly series: string;
  readonly ancestors: readonly Ancestor[];
  /** The end of its newest file, whether or not that can be restored. */
  readonly index: LogIndex;
  readonly revision: Revision;
  readonly atMs: number;
  /** When its lease was last renewed. See {@link withLeases}. */
  readonly renewedAtMs?: number | undefined;
}

/** `orphans` are the readable manifests whose snapshot is missing. */
export function seriesEnds(contents: Contents, orphans: readonly Backup[] = []): SeriesEnd[] {
  const backups = Map.groupBy([...contents.backups, ...orphans], ({ series }) => series);
  const segments = Map.groupBy(contents.segments, ({ series }) => series);
  // A series that cannot be read may be the newest, so it must not be overlooked.
  const unreadable = [...contents.problems.map(({ file }) => file), ...(contents.orphans ?? [])].flatMap(
    (file) => parseFileName(file)?.series ?? [],
  );
  return [...new Set([...backups.keys(), ...unreadable])].sort().map((series) => {
    const own = backups.get(series) ?? [];
    const end = { index: 0, revision: 0, atMs: 0 };
    const extend = (index: LogIndex, revision: Revision, atMs: number): void => {
      end.revision = Math.max(end.revision, revision);
      if (index > end.index || (index === end.index && atMs > end.atMs)) Object.assign(end, { index, atMs });
    };
    for (const one of own) extend(one.appliedIndex, one.revision, one.takenAtMs);
    for (const one of segments.get(series) ?? []) extend(one.lastIndex, one.revision, one.untilMs);
    return { series, ancestors: mergeAncestors(own.flatMap(({ ancestors = [] }) => ancestors)), ...end };
  });
}

/** Fills in where each ancestor ends now, unless that is known. An ancestor without backups here ends at 0. */
export async function withEnds(ancestors: readonly Ancestor[], catalog: Catalog): Promise<Ancestor[]> {
  if (ancestors.every(({ endIndex }) => endIndex !== undefined)) return [...ancestors];
  const ends = seriesEnds(await catalog.contents());
  return ancestors.map((one) => ({
    ...one,
    endIndex: one.endIndex ?? ends.find((end) => end.series === one.series)?.index ?? 0,
  }));
}

/** Fills in when the lease of each series was last renewed, unless that is known. */
export async function withLeases<One extends Ancestor>(all: readonly One[], store: Store): Promise<One[]> {
  const unknown = all.flatMap(({ series, renewedAtMs }) => (renewedAtMs === undefined ? series : []));
  const leases = unknown.length === 0 ? undefined : await readLeases(store, unknown);
  return all.map((one) => {
    const renewedAtMs = leases?.get(one.series)?.renewedAtMs;
    return renewedAtMs === undefined ? one : { ...one, renewedAtMs };
  });
}

/** A series that was written to or renewed after its descendant had started is a branch of its own, and is not superseded. */
function supersedes({ ancestors }: SeriesEnd, older: SeriesEnd): boolean {
  return ancestors.some(
    ({ series, endIndex = 0, renewedAtMs = Infinity }) =>
      series === older.series && older.index <= endIndex && (older.renewedAtMs ?? 0) <= renewedAtMs,
  );
}

function descends({ ancestors }: SeriesEnd, older: SeriesEnd): boolean {
  return ancestors.some(({ series }) => series === older.series);
}

/** `first`, and all series that follow it, directly or through others. */
export function chainFrom(first: SeriesEnd, all: readonly SeriesEnd[], follows = supersedes): SeriesEnd[] {
  const chain = new Set([first]);
  for (const older of chain) for (const one of all) if (follows(one, older)) chain.add(one);
  return [...chain];
}

/**
 * The only series that no other supersedes. With `named`, only that series and its descendants count. The name may be
 * left over from the recovery that started a descendant, so it does not decide between the two.
 */
export function newestSeries(destination: string, all: readonly SeriesEnd[], named?: string): SeriesEnd {
  const candidates =
    named === undefined ? all : chainFrom(findSeries(destination, all, named), all, descends);
  const heads = candidates.filter((one) => !candidates.some((other) => supersedes(other, one)));
  if (heads.length === 1) return heads[0]!;
  const parents = heads.filter((one) => candidates.some((other) => descends(other, one)));
  throw new BackupError(
    "invalid",
    `${destination} contains several series of backups, and the latest one cannot be determined: ` +
      `${listOf(heads.length > 0 ? heads : candidates)}; choose one with --restore-series` +
      parents.map((one) => `; for ${one.series}, also pass --restore-to-revision ${one.revision}`).join(""),
  );
}

export function findSeries(destination: string, all: readonly SeriesEnd[], series: string): SeriesEnd {
  const found = all.find((one) => one.series === series);
  if (found !== undefined) return found;
  throw new BackupError(
    "missing",
    `${destination} contains no backups of series ${series}, only of ${listOf(all)}; choose one with --restore-series`,
  );
}

function listOf(ends: readonly SeriesEnd[]): string {
  const texts = ends
    .toSorted((a, b) => b.atMs - a.atMs)
    .map(({ series, ancestors: [parent], revision, atMs }) => {
      if (revision === 0) return `${series} (its manifests cannot be read)`;
      const origin = parent === undefined ? "" : `, started from ${parent.series}`;
      return `${series} (revision ${revision} at ${formatTime(atMs)}${origin})`;
    });
  const more = texts.splice(listedSeriesMax).length;
  return texts.join(", ") + (more > 0 ? ` and ${more} more (see keelson snapshot list)` : "");
}

/** Finds the backup and the log segments needed to restore a revision or a point in time. */
import type { LogIndex, Revision } from "../base/ids";
import { formatTime } from "../base/text/time";
import { correctionWindowMs } from "../member/clock-sync";
import { BackupError, type RestoreFlag } from "../destination/backup-error";
import type { Contents, ManifestProblem } from "./catalog";
import type { Backup } from "./manifest";
import { parseFileName } from "../destination/destination";
import { pathOf, type Segment } from "./segment";
import type { Advice } from "../base/explained-error";

/** What to restore. Set at most one of `name`, `revision` and `timeMs`. The default is the newest restorable state. */
export interface RestorePoint {
  readonly name?: string | undefined;
  readonly revision?: Revision | undefined;
  readonly timeMs?: number | undefined;
  readonly series?: string | undefined;
}

export interface RestorePlan {
  readonly backup: Backup;
  readonly segments: readonly Segment[];
  /** For a point in time: the segments that follow. They are not replayed, but searched for clock jumps. */
  readonly laterSegments?: readonly Segment[];
  readonly point: RestorePoint;
  /** Set if the log is replayed to rebuild a damaged backup: that backup's last entry. */
  readonly untilIndex?: LogIndex;
  /** The revision after that entry. It matters for a standby, whose entries have many revisions. */
  readonly untilRevision?: Revision;
  /** The errors of newer backups that cannot be used, and which this plan replaces. */
  readonly skipped?: readonly string[];
  /** Called after the replay. For a standby's state, it gets the time up to which that has all writes of the source. */
  readonly onReplayed?: (standbyUntilMs: number | undefined) => void;
  /** Called if the restored state is that of a standby whose passwords were suspended. */
  readonly onOutdatedPasswords?: () => void;
}

/** A stretch of history without a gap. Every revision and point in time in it can be restored. */
export interface Span {
  readonly series: string;
  readonly fromRevision: Revision;
  readonly fromMs: number;
  untilRevision: Revision;
  untilMs: number;
}

/** Returns the unbroken chain of archived log segments after a backup. Segments of different leaders may overlap. */
function segmentsAfter(backup: Backup, all: readonly Segment[]): Segment[] {
  const chain: Segment[] = [];
  let index = backup.appliedIndex;
  for (const segment of all) {
    if (segment.series !== backup.series || segment.lastIndex < index) continue;
    if (segment.firstIndex > index + 1) break;
    chain.push(segment);
    index = segment.lastIndex;
  }
  return chain;
}

/** The backups of each series, in log order. */
function bySeries(backups: readonly Backup[]): Backup[][] {
  const ordered = backups.toSorted((a, b) => a.appliedIndex - b.appliedIndex || a.takenAtMs - b.takenAtMs);
  return [...Map.groupBy(ordered, ({ series }) => series).values()];
}

/** The gap-free spans of history that can be restored from the log archive, newest first. */
export function spansOf({ backups, segments }: Contents): Span[] {
  const spans: Span[] = [];
  for (const ofSeries of bySeries(backups)) {
    let coveredIndex = -1;
    for (const backup of ofSeries) {
      const { series, revision, takenAtMs } = backup;
      if (backup.appliedIndex <= coveredIndex) {
        // The segments around this backup may not name their revisions.
        spans.at(-1)!.untilRevision = Math.max(spans.at(-1)!.untilRevision, revision);
        continue;
      }
      const span = {
        series,
        fromRevision: revision,
        fromMs: takenAtMs,
        untilRevision: revision,
        untilMs: takenAtMs,
      };
      for (const segment of segmentsAfter(backup, segments)) {
        coveredIndex = segment.lastIndex;
        span.untilRevision = Math.max(span.untilRevision, segment.revision);
        // A complete segment overrides the times before it, which may come from a clock that was ahead.
        span.untilMs = Math.max(segment.revision === 0 ? span.untilMs : takenAtMs, segment.untilMs);
      }
      if (coveredIndex >= backup.appliedIndex) spans.push(span);
    }
  }
  return spans.sort((a, b) => b.untilMs - a.untilMs);
}

/**
 * Plans a restore to exactly `point`. Throws if the backups do not cover that point, or if they come from several
 * clusters and it is unclear which one is meant.
 */
export function planRestore(destination: string, contents: Contents, point: RestorePoint): RestorePlan {
  const { name, revision, timeMs, series } = point;
  const given = [name, revision, timeMs].filter((one) => one !== undefined).length;
  if (given > 1)
    throw new BackupError("invalid", "specify only one of a backup, a revision or a point in time");
  const problems = contents.problems.filter(({ file }) => file.includes(name ?? series ?? ""));
  const backups = contents.backups.filter((backup) => backup.series === (series ?? backup.series));
  if (problems.length > 0 && (name !== undefined || backups.length === 0))
    throw new BackupError("damaged", `${destination}: ${problems[0]!.message}`);
  if (backups.length === 0)
    throw new BackupError(
      "missing",
      `${destination} contains no backups${series ? ` of series ${series}` : ""}`,
    );
  const plans = bySeries(backups).flatMap((ofSeries) => planIn(ofSeries, contents.segments, point) ?? []);
  if (plans.length === 1) {
    if (given > 0) return plans[0]!;
    const plan = requireNewest(destination, plans[0]!, contents);
    const orphans = (contents.orphans ?? []).filter(
      (file) => parseFileName(file)?.series === plan.backup.series,
    );
    const missing = orphans.map((file) => ({ file, message: `the snapshot file for ${file} is missing` }));
    return withoutUnusable(destination, plan, [...problems, ...missing]);
  }
  if (plans.length === 0) {
    const reason = whyNot(destination, { ...contents, backups }, point);
    throw new BackupError("missing", reason + unsearchedSeries(contents, series));
  }
  const choices = plans.map(
    ({ backup }) => `${backup.series} (${described(backup.revision, backup.takenAtMs)})`,
  );
  throw new BackupError("invalid", {
    problem: `${destination} contains backups of several clusters`,
    advice: ["choose one with ", { flag: "series" }, `: ${choices.join(", ")}`],
  });
}

/** Plans a restore that ends with the log entry `untilIndex`, or earlier if `all` has a gap. */
export function planUntilIndex(backup: Backup, all: readonly Segment[], untilIndex: LogIndex): RestorePlan {
  const chain = segmentsAfter(backup, all);
  const last = chain.findIndex(({ lastIndex }) => lastIndex >= untilIndex);
  return { backup, segments: last < 0 ? chain : chain.slice(0, last + 1), point: {}, untilIndex };
}

/** The newest revision and time that the plan's backup and log segments cover. */
export function endOf({ backup, segments }: RestorePlan): { revision: Revision; time: string } {
  return {
    revision: segments.reduce((newest, { revision }) => Math.max(newest, revision), backup.revision),
    time: new Date(Math.max(segments.at(-1)?.untilMs ?? 0, backup.takenAtMs)).toISOString(),
  };
}

/** The flag, with its value, that selects the end of the plan. */
export function flagForEndOf(plan: RestorePlan): Advice<RestoreFlag> {
  const { revision } = endOf(plan);
  return revision === plan.backup.revision
    ? [{ flag: "backup" }, ` ${plan.backup.name}`]
    : [{ flag: "to-revision" }, ` ${revision}`];
}

/**
 * Checks that the plan restores the newest state. Throws if it stops at a gap in the archive, before newer segments.
 */
function requireNewest(destination: string, plan: RestorePlan, contents: Contents): RestorePlan {
  const { backup, segments } = plan;
  const { lastIndex = backup.appliedIndex } = segments.at(-1) ?? {};
  if (!contents.segments.some((one) => one.series === backup.series && one.lastIndex > lastIndex))
    return plan;
  throw new BackupError("damaged", {
    problem: `${destination}: a segment of the archived log is missing`,
    advice: ["use ", { flag: "to-revision" }, ` ${endOf(plan).revision} to restore up to the gap`],
  });
}

/**
 * A backup with an unreadable manifest or without a snapshot may be the newest. The plan is only good if it reaches the
 * time in that backup's name, which is rounded down to a second. What a newer release wrote is never bypassed.
 */
function withoutUnusable(
  destination: string,
  plan: RestorePlan,
  problems: readonly ManifestProblem[],
): RestorePlan {
  const { time } = endOf(plan);
  const skipped: string[] = [];
  for (const { file, message, withoutAdvice = message, isNewerFormat } of problems) {
    const { name = "", series } = parseFileName(file) ?? {};
    const takenAtMs = Date.parse(name.replace(/^(....)(..)(..T..)(..)(..Z).*/, "$1-$2-$3:$4:$5")) + 1_000;
    const mayHaveLaterWrites = series !== plan.backup.series || takenAtMs > Date.parse(time);
    if (mayHaveLaterWrites || isNewerFormat) {
      throw new BackupError("damaged", {
        problem: `${destination}: ${message}`,
        advice: [
          `The latest point that can still be restored is at ${formatPreciseTime(Date.parse(time))}: use `,
          flagForEndOf(plan),
        ],
      });
    }
    if (takenAtMs > plan.backup.takenAtMs) skipped.push(`${destination}: ${withoutAdvice}`);
  }
  return skipped.length === 0 ? plan : { ...plan, skipped };
}

/**
 * Yields a plan for each earlier backup of the series, newest first. With `reachesPoint`, the plan restores the same
 * state as `wanted`. Otherwise it ends where its log does.
 */
export function* earlierPlans(
  { backups, segments: all }: Contents,
  wanted: RestorePlan,
): Generator<{ readonly plan: RestorePlan; readonly reachesPoint: boolean }, undefined> {
  const { series, appliedIndex, name } = wanted.backup;
  const ordered = bySeries(backups.filter((one) => one.series === series))[0] ?? [];
  const earlier = ordered.filter((one) => one.appliedIndex <= appliedIndex && one.name !== name);
  for (const backup of earlier.toReversed()) {
    const chain = segmentsAfter(backup, all);
    const last = chain.findIndex(({ lastIndex }) => lastIndex >= appliedIndex);
    if (last < 0 && backup.appliedIndex < appliedIndex) {
      yield { plan: { backup, segments: chain, point: {} }, reachesPoint: false };
      continue;
    }
    // The first segment of `wanted` can be the one that contains the damaged backup's last entry.
    const paths = new Set([...wanted.segments, ...(wanted.laterSegments ?? [])].map(pathOf));
    const bridge = chain.slice(0, last + 1).filter((segment) => !paths.has(pathOf(segment)));
    const segments = [...bridge, ...wanted.segments];
    const until = wanted.segments.length === 0 && { untilIndex: appliedIndex };
    yield { plan: { ...wanted, ...until, backup, segments }, reachesPoint: true };
  }
}

function planIn(
  backups: readonly Backup[],
  all: readonly Segment[],
  point: RestorePoint,
): RestorePlan | undefined {
  const { name, revision = Infinity, timeMs = Infinity } = point;
  const backup = backups.findLast(
    (one) => one.name === (name ?? one.name) && one.revision <= revision && one.takenAtMs <= timeMs,
  );
  if (backup === undefined) return undefined;
  if (name !== undefined || backup.revision === revision || backup.takenAtMs === timeMs)
    return { backup, segments: [], point };
  const segments = segmentsAfter(backup, all);
  if (revision === Infinity && timeMs === Infinity) return { backup, segments, point };
  if (timeMs !== Infinity) return planUntil(timeMs, { backup, segments, point });
  const last = segments.findIndex((one) => one.revision >= revision);
  if (last >= 0) return { backup, segments: segments.slice(0, last + 1), point };
  // If the last segment's `revision` is 0 (unknown), it may still contain the wanted revision. Only the replay can
  // tell, so accept the plan.
  return segments.at(-1)?.revision === 0 ? { backup, segments, point } : undefined;
}

/** Shortens a plan to the segments that are needed for `timeMs`. Undefined if they do not reach that time. */
function planUntil(timeMs: number, plan: RestorePlan): RestorePlan | undefined {
  const { segments } = plan;
  let last = -1;
  for (let at = segments.length - 1, laterMs = Infinity; at >= 0 && laterMs >= timeMs; at--) {
    const { untilMs, revision } = segments[at]!;
    // If a later segment has an earlier time, this one may have been dated by a clock that was ahead.
    if (untilMs >= timeMs && untilMs <= laterMs) last = at;
    if (revision !== 0) laterMs = Math.min(laterMs, untilMs);
  }
  if (last < 0) return undefined;
  const searchedUntilMs = segments[last]!.untilMs + correctionWindowMs;
  const end = segments.findIndex((one, at) => at > last && one.untilMs > searchedUntilMs);
  return {
    ...plan,
    segments: segments.slice(0, last + 1),
    laterSegments: segments.slice(last + 1, end < 0 ? undefined : end + 1),
  };
}

export function pointText({ name, revision, timeMs }: RestorePoint): string {
  if (revision !== undefined) return `revision ${revision}`;
  return timeMs === undefined ? (name ?? "latest state") : formatTime(timeMs);
}

function whyNot(destination: string, contents: Contents, point: RestorePoint): string {
  const { name, revision = Infinity, timeMs = Infinity } = point;
  if (name !== undefined) return `backup ${name} not found in ${destination}`;
  const failure = `cannot restore ${pointText(point)} from ${destination}`;
  if (contents.backups.every((one) => one.revision > revision || one.takenAtMs > timeMs)) {
    const oldest = contents.backups.reduce((a, b) => (b.takenAtMs < a.takenAtMs ? b : a));
    return `${failure}: it is before the oldest backup, ${described(oldest.revision, oldest.takenAtMs)}`;
  }
  const spans = spansOf(contents);
  if (spans.length === 0)
    return `${failure}: there is no archived log; restore one of the backups instead, which keelson backup list shows`;
  const isAfter = spans.every(
    (span) => (point.revision ?? -1) > span.untilRevision || (point.timeMs ?? -1) > span.untilMs,
  );
  const ranges = spans
    .slice(0, 3)
    .map(
      (span) =>
        `from ${described(span.fromRevision, span.fromMs)} to ${described(span.untilRevision, span.untilMs)}`,
    );
  return `${failure}: it is ${isAfter ? "after the end of" : "not covered by"} the archived log, which extends ${ranges.join(", and ")}`;
}

/** After a recovery, the earlier points are in the previous series, which the user may not know about. */
function unsearchedSeries({ backups }: Contents, searched: string | undefined): string {
  if (searched === undefined) return "";
  const others = new Set(backups.map(({ series }) => series).filter((series) => series !== searched));
  if (others.size === 0) return "";
  return `; only series ${searched} was searched, but the destination also contains series ${[...others].join(", ")}`;
}

/** Like `formatTime`, with milliseconds, for a point that users may copy in order to restore exactly to it. */
export function formatPreciseTime(timeMs: number): string {
  return new Date(timeMs).toISOString().replace(/T(.*)Z/, " $1 UTC");
}

/** The time includes milliseconds, so that a user who copies it restores exactly this revision. */
function described(revision: Revision, atMs: number): string {
  return `revision ${revision} at ${formatPreciseTime(atMs)}`;
}

/** Opens a preview of a point in history, for REST and the console. It prefers retained history to a backup. */
import type { Identity } from "../../base/crypto/age/keys";
import { GrpcCode, StoreError } from "../../base/errors";
import type { HistoryPoint } from "../../base/domain/history-point";
import { formatTime } from "../../base/text/time";
import type { RestorePoint } from "../../service/backups/backups";
import type { Preview } from "../../service/restore/preview";
import type { ApiServices } from "../../service/services";
import {
  futureProblem,
  parsePoint,
  type PointContext,
  type ResolvedPoint,
  resolvePoint,
} from "../../service/browse/history-point";
import { Problem } from "../../api/http/problem";

interface Context extends PointContext {
  readonly services: ApiServices;
}

export interface WantedPoint {
  /** A revision, a time or a moment's name. "now" and empty text mean the latest state in the backups. */
  readonly at: string;
  /** A binary string. It limits a preview of retained history; a backup is always opened as a whole. */
  readonly prefix?: string | undefined;
  /** If `destination` or `series` is set, the point is opened from a backup, never from retained history. */
  readonly destination?: string | undefined;
  readonly series?: string | undefined;
  readonly identities: readonly Identity[];
}

/** Opens exactly the wanted point, or throws. */
export async function openPoint(context: Context, wanted: WantedPoint): Promise<Preview> {
  const { services, call, nowMs } = context;
  const point = parsePoint(context, wanted.at);
  if (point instanceof Problem) throw point;
  if (point.kind === "time" && point.isRelative !== true && point.timeMs > nowMs)
    throw futureProblem(context, point.timeMs);
  if (point.kind === "now" || (wanted.destination ?? wanted.series) !== undefined)
    return openArchived(context, wanted, point);
  await services.history.catchUp(context.call);
  const resolved = await resolvePoint(context, wanted.at);
  if (resolved instanceof Problem) {
    if (point.kind !== "time") throw resolved;
    return openArchived(context, wanted, point, resolved.message);
  }
  const { revision, moment, isCompacted } = resolved;
  const prefix = wanted.prefix ?? moment?.prefix ?? "";
  const isInMoment = moment !== undefined && !moment.lost && prefix.startsWith(moment.prefix);
  if (isCompacted && !isInMoment) return openArchived(context, wanted, point, compactedText(resolved));
  // A moment is preferred to the history, which a compaction could remove before the preview has opened it.
  const keys = { revision, prefix, moment: isInMoment ? moment : undefined };
  return services.previews.openRetained(`retained history, ${describe(resolved)}`, keys, call);
}

function describe({ revision, timeMs, moment }: ResolvedPoint): string {
  if (moment !== undefined) return `revision ${revision} (moment ${JSON.stringify(moment.name)})`;
  return `revision ${revision}${timeMs === undefined ? "" : ` (${formatTime(timeMs)})`}`;
}

function compactedText(point: ResolvedPoint): string {
  const text = `The history at ${describe(point)} has been compacted`;
  if (point.moment === undefined) return `${text}.`;
  return `${text}, and the moment ${point.moment.lost ? "was dropped" : "does not cover this prefix"}.`;
}

/**
 * Opens the point from a backup. `whyNotRetained` says why retained history could not be used. It is absent if the user
 * asked for a backup.
 */
async function openArchived(
  context: Context,
  wanted: WantedPoint,
  point: HistoryPoint,
  whyNotRetained?: string,
): Promise<Preview> {
  const { backups, previews } = context.services;
  const explained = (detail: string) => [whyNotRetained ?? [], detail].flat().join(" ");
  const destination = wanted.destination ?? (await backups.schedule())?.to[0];
  if (destination === undefined)
    throw new Problem("not-found", explained("No backups are scheduled."), {
      fix: "Choose a point in the retained history, a snapshot, or a backup destination.",
    });
  // Default to this cluster's own series, because another cluster may have used the destination at that time.
  const series =
    wanted.series ?? (wanted.destination === undefined ? backups.seriesAt(destination) : undefined);
  try {
    const restorePoint = { ...restorePointOf(context, point, wanted), series };
    return previews.open(await backups.find(destination, restorePoint, wanted.identities), context.call);
  } catch (error) {
    if (whyNotRetained === undefined || !(error instanceof StoreError) || error.code !== GrpcCode.notFound)
      throw error;
    throw new Problem("not-found", explained(`The backups do not cover this point: ${error.message}.`));
  }
}

function restorePointOf({ services, call }: Context, point: HistoryPoint, wanted: WantedPoint): RestorePoint {
  if (point.kind === "now") return {};
  if (point.kind === "time") return { timeMs: point.timeMs };
  if (point.kind === "revision") return { revision: point.revision };
  const { revision, prefix } = services.moments.get(point.name, call);
  // A backup contains all keys, so without a prefix the restore would reach beyond what the moment covers.
  if (prefix !== "" && wanted.prefix === undefined)
    throw new Problem("bad-parameter", `Moment ${JSON.stringify(point.name)} covers only one prefix.`, {
      fix: `Specify the prefix, or use revision ${revision} to restore the whole store.`,
    });
  return { revision };
}

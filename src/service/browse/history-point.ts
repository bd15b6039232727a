/** Resolves a revision, a time or a moment's name to a revision, for REST and the console. */
import type { Call } from "../../api/call";
import { GrpcCode, StoreError } from "../../base/errors";
import { type HistoryPoint, parseHistoryPoint, pointHint } from "../../base/domain/history-point";
import { formatTime, parseAgeMs } from "../../base/text/time";
import type { MomentInfo, MomentService } from "../safeguards/moments";
import type { HistoryService } from "./history";
import { Problem } from "../../api/http/problem";

export interface PointContext {
  readonly services: {
    readonly store: { readonly revision: number; readonly compactedRevision: number };
    readonly history: HistoryService;
    readonly moments: MomentService;
  };
  readonly call: Call;
  readonly nowMs: number;
  /** The zone of times that are written without one. Defaults to UTC. */
  readonly zone?: string | undefined;
  /** Resolves a time in the future to the current revision, instead of rejecting it. */
  readonly allowsFuture?: boolean;
}

/** How far a client's clock may be ahead of this member's. A mistaken time zone is off by much more. */
const clockSkewMsMax = 60_000;

export interface ResolvedPoint {
  readonly revision: number;
  /** True for "now", empty text and revision 0. */
  readonly isNow?: true;
  /** The time that was requested, if any. */
  readonly timeMs?: number;
  readonly moment?: MomentInfo;
  /** True if the revision is compacted. It can then be read only through `moment`. */
  readonly isCompacted: boolean;
}

/**
 * Resolves relative times against log time instead of the wall clock, because revisions are timestamped in log time.
 */
export function parsePoint(
  context: PointContext,
  text: string,
): (HistoryPoint & { readonly isRelative?: true }) | Problem {
  const { services, nowMs, zone } = context;
  const point = parseHistoryPoint(text, nowMs, zone);
  if (point === undefined) return invalid(context, "Invalid revision, time or moment name.");
  const ageMs = point.kind === "time" ? parseAgeMs(text) : undefined;
  if (ageMs === undefined) return point;
  const timeMs = services.history.timeAgoMs(ageMs);
  if (timeMs !== undefined) return { kind: "time", timeMs, isRelative: true };
  return new Problem(
    "conflict",
    `Cannot determine the revision at ${JSON.stringify(text.trim())}: the leader's clock has jumped since then; specify a revision or an absolute time instead.`,
    available(context),
  );
}

function invalid({ zone }: PointContext, detail: string): Problem {
  return new Problem("bad-parameter", detail, {
    fix: `Specify ${pointHint}. The default time zone is ${zone ?? "UTC"}.`,
  });
}

/** Uses this member's state. Call `history.catchUp()` first for a linearizable result. */
export async function resolvePoint(context: PointContext, text: string): Promise<ResolvedPoint | Problem> {
  const { services, call, nowMs } = context;
  const { store, history, moments } = services;
  const at = (revision: number) => ({ revision, isCompacted: revision < store.compactedRevision });
  const point = parsePoint(context, text);
  if (point instanceof Problem) return point;
  if (point.kind === "now") return { ...at(store.revision), isNow: true };
  if (point.kind === "moment") {
    const moment = moments.list(call).find(({ name }) => name === point.name);
    return moment
      ? { ...at(moment.revision), moment }
      : invalid(context, `Moment ${JSON.stringify(point.name)} not found.`);
  }
  if (point.kind === "revision") {
    return point.revision <= store.revision
      ? at(point.revision)
      : new Problem("bad-parameter", `Revision ${point.revision} does not exist yet.`, available(context));
  }
  const { timeMs } = point;
  try {
    const revision = await history.revisionAt(timeMs, true);
    // Reject a time in the future, which is often a local time that was read as UTC. It resolves to the current
    // revision, so a compaction at that time would remove all history.
    const isFuture = point.isRelative !== true && timeMs > nowMs + clockSkewMsMax;
    if (revision === store.revision && isFuture && context.allowsFuture !== true)
      return futureProblem(context, timeMs);
    return revision === undefined
      ? new Problem(
          "compacted",
          `${formatTime(timeMs)} is older than the retained history.`,
          available(context),
        )
      : { ...at(revision), timeMs };
  } catch (error) {
    if (!(error instanceof StoreError) || error.code !== GrpcCode.failedPrecondition) throw error;
    return new Problem(
      "conflict",
      `Cannot determine the revision at ${formatTime(timeMs)}: ${error.message}.`,
      {
        ...available(context),
        cause: error,
      },
    );
  }
}

/** Like {@link resolvePoint}, but returns a `Problem` if the revision is compacted. */
export async function resolveReadablePoint(
  context: PointContext,
  text: string,
): Promise<ResolvedPoint | Problem> {
  const point = await resolvePoint(context, text);
  if (point instanceof Problem || !point.isCompacted) return point;
  const { revision, moment } = point;
  const detail = `Revision ${revision} has been compacted.`;
  if (moment === undefined || moment.lost) return new Problem("compacted", detail, available(context));
  return new Problem("compacted", detail, {
    fix:
      "The moment retains its keys. To read them, open the moment in the console, run keelson moment " +
      "show, or request /moments/{name}/keys.",
  });
}

export function futureProblem({ nowMs, zone }: PointContext, timeMs: number): Problem {
  return new Problem("bad-parameter", `${formatTime(timeMs)} is in the future.`, {
    fix: `The time on this member is ${formatTime(nowMs)}. The default time zone is ${zone ?? "UTC"}.`,
  });
}

function available({ services: { store } }: PointContext): { fix: string } {
  const oldest = Math.max(1, store.compactedRevision);
  if (oldest === store.revision) return { fix: `Only revision ${oldest} is available.` };
  return { fix: `Revisions ${oldest} to ${store.revision} are available.` };
}

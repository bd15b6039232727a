/** Resolves the time or revision from which a user wants deleted keys back. */
import { Problem } from "../../api/http/problem";
import { futureProblem, parsePoint, type PointContext, resolvePoint } from "../browse/history-point";
import type { WantedDeletion } from "./search";

/** A time stays a time if only the backups can resolve it. Throws a Problem if `text` is not a point in the past. */
export async function wantedPointOf(
  context: PointContext,
  text: string,
  usesHistory: boolean,
): Promise<WantedDeletion["point"]> {
  const point = parsePoint(context, text);
  if (point instanceof Problem) throw point;
  if (point.kind === "time" && point.isRelative !== true && point.timeMs > context.nowMs)
    throw futureProblem(context, point.timeMs);
  if (!usesHistory && point.kind === "time") return { timeMs: point.timeMs };
  if (!usesHistory && point.kind === "revision") return { revision: point.revision };
  await context.services.history.catchUp(context.call);
  const resolved = await resolvePoint(context, text);
  const isRetained = !(resolved instanceof Problem) && !resolved.isCompacted;
  if (point.kind === "time" && !isRetained) return { timeMs: point.timeMs };
  if (resolved instanceof Problem) throw resolved;
  return { revision: resolved.revision };
}

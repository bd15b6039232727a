/** Reads what people type for a point in history: a revision, a time, or the name of a moment. */
import type { Bounds } from "../../../service/browse/key-scanner";
import { resolveReadablePoint } from "../../../service/browse/history-point";
import { Problem } from "../../../api/http/problem";
import type { PageRequest } from "../../page";

/**
 * Converts user input (a revision, a time or a moment's name) to a revision.
 * Returns undefined for "now", and a Problem for bad input.
 */
export async function revisionOfText(
  request: PageRequest,
  text: string,
): Promise<number | undefined | Problem> {
  const point = await resolveReadablePoint(request, text);
  if (point instanceof Problem) return point;
  return point.isNow ? undefined : point.revision;
}

/** The revision or time parameter of the URL, unparsed. */
export function whenOf({ query }: PageRequest): string {
  return query.text("rev") ?? query.text("at") ?? query.text("time") ?? "";
}

/**
 * Returns the revision that the URL asks for. With `step=before` or `step=after`, returns the nearest earlier or later
 * revision that changed a key in `bounds`.
 */
export async function askedRevision(
  request: PageRequest,
  bounds: Bounds,
): Promise<number | undefined | Problem> {
  const at = await revisionOfText(request, whenOf(request));
  const step = request.query.text("step");
  if (typeof at !== "number" || (step !== "before" && step !== "after")) return at;
  return request.services.browser.scans.neighbour({ bounds, at }, step, request.call);
}

/** Throws `value` if it is a Problem. Pages use this when they cannot show the error beside a form field. */
export function orThrow<Value>(value: Value | Problem): Value {
  if (value instanceof Problem) throw value;
  return value;
}

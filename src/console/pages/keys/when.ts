/** Reads what people type for a point in history: a revision, a time, or the name of a moment. */
import { GrpcCode, StoreError } from "../../../base/errors";
import { parseInformalTimeMs } from "../../../base/time";
import type { Bounds } from "../../../service/browse/key-scanner";
import { Problem } from "../../../transport/http/problem";
import type { PageRequest } from "../../page";

/**
 * Converts user input (a revision, a time or a moment's name) to a revision.
 * Returns undefined for "now", and a Problem for bad input.
 */
export async function revisionOfText(
  { services, call, nowMs }: PageRequest,
  given: string,
): Promise<number | undefined | Problem> {
  const text = given.trim();
  if (/^(?:now|0*)$/i.test(text)) return undefined;
  const { store, history, moments } = services;
  const digits = text.replace(/[\s,_']/g, "");
  let revision = /^\d{1,15}$/.test(digits)
    ? Number(digits)
    : moments.list(call).find(({ name }) => name === text)?.revision;
  if (revision === undefined) {
    const timeMs = parseInformalTimeMs(text, nowMs);
    if (timeMs === undefined) {
      return new Problem("bad-parameter", "This is no revision, time or named moment.", {
        fix: "Write 812, 5 min ago, 15:40 or 2030-01-02 03:04:05. Times are in UTC.",
      });
    }
    try {
      revision = await history.revisionAt(timeMs, true);
    } catch (error) {
      if (!(error instanceof StoreError) || error.code !== GrpcCode.failedPrecondition) throw error;
      return new Problem("conflict", "The revision of that time is unknown.", { fix: error.message });
    }
  }
  const fix = `Revisions ${Math.max(1, store.compactedRevision)} to ${store.revision} can be shown.`;
  if (revision === undefined)
    return new Problem("compacted", "That time lies before all retained history.", { fix });
  if (revision > store.revision)
    return new Problem("bad-parameter", `There is no revision ${revision} yet.`, { fix });
  return revision < store.compactedRevision
    ? new Problem("compacted", `Revision ${revision} was compacted.`, { fix })
    : revision;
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

/** Reads what people type for a point in history: a revision, a time, or the name of a moment. */
import { GrpcCode, StoreError } from "../../../base/errors";
import type { Bounds } from "../../../service/browse/key-scanner";
import { Problem } from "../../../transport/http/problem";
import type { PageRequest } from "../../page";

const dayMs = 86_400_000;
const unitsMs: Readonly<Record<string, number>> = { s: 1_000, m: 60_000, h: 3_600_000, d: dayMs };

/** Parses "5 min ago", "15:40" or a date with a time. Times are in UTC unless they have a zone. */
export function timeOfText(text: string, nowMs: number): number | undefined {
  const span = /(\d{1,6})\s*(seconds?|secs?|s|minutes?|mins?|m|hours?|h|days?|d)(?![a-z])\s*/gi;
  const spans = [...text.matchAll(span)];
  if (spans.length > 0 && /^-?(?:ago)?$/i.test(text.replace(span, ""))) {
    return spans.reduce(
      (ms, [, count, unit]) => ms - Number(count) * unitsMs[unit![0]!.toLowerCase()]!,
      nowMs,
    );
  }
  const [, day, hours, zone = "Z"] =
    /^(\d{4}-\d\d-\d\d)?[T ]?(\d\d?:\d\d(?::\d\d(?:\.\d{1,9})?)?)?\s*(Z|[+-]\d\d:\d\d)?$/.exec(
      text.toUpperCase().replace("UTC", "Z"),
    ) ?? [];
  if (day === undefined && hours === undefined) return undefined;
  const timeMs = Date.parse(`${day ?? "1970-01-01"}T${hours?.replace(/^\d:/, "0$&") ?? "00:00"}${zone}`);
  if (Number.isNaN(timeMs)) return undefined;
  // A time without a date means its most recent occurrence: today, or else yesterday.
  return day === undefined ? nowMs - ((nowMs - timeMs) % dayMs) : timeMs;
}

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
    const timeMs = timeOfText(text, nowMs);
    if (timeMs === undefined) {
      return new Problem("bad-parameter", "This is no revision, time or named moment.", {
        fix: "Write 812, 5 min ago, 15:40 or 2030-01-02 03:04:05. Times are in UTC.",
      });
    }
    try {
      revision = await history.revisionAt(timeMs, true, call);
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

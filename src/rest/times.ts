/** Parameters that accept a time or a point in history, and the times of revisions. */
import { Type } from "@sinclair/typebox";
import type { Call } from "../api/call";
import { utf8Text } from "../base/bytes";
import { isExplicitPoint, pointHint } from "../base/domain/history-point";
import { parseInformalTimeMs, timeHint } from "../base/text/time";
import { asWindowName, type WindowName, windowNames } from "../service/status/activity/windows";
import type { ApiServices } from "../service/services";
import { parsePoint, resolveReadablePoint } from "../service/browse/history-point";
import { Problem } from "../api/http/problem";
import { optionalText } from "./fields";
import { bad, choice, type Parameter } from "./parameters";

/** The plus sign of a zone offset is decoded as a space if the client did not escape it. */
function textOf(bytes: Uint8Array): string {
  return (utf8Text(bytes) ?? "").replace(/^([\dT -]{0,13}\d:\d\d(?::[\d.]+)?) (\d\d:?\d\d)$/, "$1+$2");
}

/** A time in any accepted form. `read` converts it to milliseconds since 1970. */
export function timeParameter(description: string, example = "2030-01-02T03:04:05Z"): Parameter<number> {
  return {
    schema: Type.String({ minLength: 1 }),
    description: `${description} Specify ${timeHint}. The default time zone is UTC.`,
    example,
    read: (bytes, name) => parseInformalTimeMs(textOf(bytes), Date.now()) ?? bad(name, timeHint),
  };
}

/** Like {@link timeParameter}, for a time that is compared with log time. Convert it with {@link logTimeOf}. */
export function logTimeParameter(description: string): Parameter<string> {
  return {
    ...timeParameter(description),
    description,
    read(bytes, name) {
      const text = textOf(bytes);
      return parseInformalTimeMs(text, Date.now()) === undefined ? bad(name, timeHint) : text;
    },
  };
}

/** A relative time counts back from log time. */
export function logTimeOf(text: string, call: Call, services: ApiServices): number {
  const nowMs = Date.now();
  const point = parsePoint({ services, call, nowMs }, text.replace(/^\s*now\s*$/i, "0s"));
  if (point instanceof Problem) throw point;
  return point.kind === "time" ? point.timeMs : parseInformalTimeMs(text, nowMs)!;
}

/** One of the time windows of activity and metrics, in any form of a duration. */
export function windowParameter(description: string): Parameter<WindowName> {
  const names = choice(windowNames, description);
  return { ...names, read: (bytes, name) => names.read(Buffer.from(asWindowName(textOf(bytes))), name) };
}

/** A revision, a time or a moment's name. `read` checks only the syntax. */
export function pointParameter(description: string): Parameter<string> {
  return {
    schema: Type.String({ minLength: 1 }),
    description: `${description} Specify ${pointHint}. Times are accurate to a second; the default time zone is UTC.`,
    example: "now",
    read(bytes, name) {
      const text = textOf(bytes);
      return isExplicitPoint(text) ? text : bad(name, pointHint);
    },
  };
}

/** The body field `at`, an alternative to `revision`. */
export const atField = optionalText(`Instead of \`revision\`: ${pointHint}. The default time zone is UTC.`, {
  minLength: 1,
});

/** Returns the revision selected by the body's `revision` or `at`. Undefined if it has neither. */
export async function revisionInBody(
  { revision, at }: { readonly revision?: string; readonly at?: string },
  call: Call,
  services: ApiServices,
): Promise<bigint | undefined> {
  if (at === undefined) return revision === undefined ? undefined : BigInt(revision);
  if (revision !== undefined) throw new Problem("bad-body", "Specify either revision or at, not both.");
  if (!isExplicitPoint(at)) throw new Problem("bad-body", `The field "at" must be ${pointHint}.`);
  return revisionAt(at, call, services);
}

/** The `time` parameter of reads. */
export const readPointParameter = pointParameter("Read at this point in history, instead of at `revision`.");

/** Resolves a point in history to a revision that has not been compacted. */
export async function revisionAt(
  text: string,
  call: Call,
  services: ApiServices,
  { serializable = false, allowsFuture = false } = {},
): Promise<bigint> {
  if (!serializable) await services.history.catchUp(call);
  const point = await resolveReadablePoint({ services, call, nowMs: Date.now(), allowsFuture }, text);
  if (point instanceof Problem) throw point;
  return BigInt(point.revision);
}

/** Returns the revision selected by the query's `revision` or `time`. Defaults to 0, meaning the current revision. */
export async function revisionOf(
  query: Partial<{ revision: bigint; time: string; serializable: boolean }>,
  call: Call,
  services: ApiServices,
): Promise<bigint> {
  if (query.time === undefined) return query.revision ?? 0n;
  if (query.revision !== undefined)
    throw new Problem("bad-parameter", "Specify either revision or time, not both.");
  // A read at a time in the future returns the current state.
  return revisionAt(query.time, call, services, { serializable: query.serializable, allowsFuture: true });
}

/** Returns the time of a revision as text. Undefined if it is not recorded. */
export function timeText(revision: bigint, { history }: ApiServices): string | undefined {
  const timeMs = history.timeOf(revision);
  return timeMs === undefined ? undefined : new Date(timeMs).toISOString();
}

/** Flags that accept a revision, a time or a moment's name, and how commands resolve them. */
import { isExplicitPoint, pointHint } from "../base/domain/history-point";
import { formatTime, parseInformalTimeMs, timeHint } from "../base/text/time";
import { BadValue, custom } from "../config/flag-types";
import type { RevisionJson } from "../rest/operations/revision";

/** Checks only the syntax. The server resolves the text, with its own clock: see {@link revisionPath}. */
export const historyPoint = custom("point", (text) => {
  if (isExplicitPoint(text)) return text;
  throw new BadValue(`"${text}" is not ${pointHint}`);
});

/** A time in milliseconds since 1970, resolved with the local clock. */
export const informalTime = custom("time", (text) => {
  const timeMs = parseInformalTimeMs(text, Date.now());
  if (timeMs === undefined || Number.isNaN(new Date(timeMs).getTime()))
    throw new BadValue(`${JSON.stringify(text)} is not ${timeHint}`);
  return timeMs;
});

/** The REST path whose response is the {@link RevisionJson} of a point in history. */
export function revisionPath(text: string): `/revision?${string}` {
  return `/revision?at=${encodeURIComponent(text)}`;
}

/** Shows how a point was resolved: "revision 812 (2030-01-02 03:04:05 UTC)". */
export function describePoint({ revision, time, moment }: RevisionJson): string {
  if (moment !== undefined) return `revision ${revision} (moment ${JSON.stringify(moment)})`;
  return `revision ${revision}${time === undefined ? "" : ` (${formatTime(Date.parse(time))})`}`;
}

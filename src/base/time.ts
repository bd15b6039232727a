/** Parses points in time into milliseconds since 1970. Invalid text gives undefined. */
import { dayMs, parseDurationMs } from "./duration";

const timePattern =
  /^(\d{4}-\d\d-\d\d)?[T ]?(\d\d?:\d\d(?::\d\d(?:[.,]\d{1,9})?)?)?\s*(Z|UTC|[+-]\d\d:?\d\d)?$/;

interface TimeParts {
  readonly day: string | undefined;
  readonly time: string | undefined;
  readonly zone: string | undefined;
}

function partsOf(text: string): TimeParts {
  const [, day, time, zone] = timePattern.exec(text.trim().toUpperCase()) ?? [];
  return { day, time, zone };
}

function timeMsOf({ day = "1970-01-01", time = "00:00", zone = "Z" }: TimeParts): number | undefined {
  const timeMs = Date.parse(
    `${day}T${time.replace(/^\d:/, "0$&").replace(",", ".")}${zone.replace("UTC", "Z")}`,
  );
  // `Date.parse` rolls 30 February over into March, so the day is checked by formatting it again.
  return !Number.isNaN(timeMs) && new Date(day).toISOString().startsWith(day) ? timeMs : undefined;
}

/** Parses an RFC 3339 time. Seconds are optional. The zone is required, because a guess could be hours off. */
export function parseTimeMs(text: string): number | undefined {
  const parts = partsOf(text);
  return Object.values(parts).includes(undefined) ? undefined : timeMsOf(parts);
}

/** Parses "5 min ago", "2h 30m" and "-1d" into a duration. */
function parseAgeMs(text: string): number | undefined {
  const span = /(\d{1,6})\s*(seconds?|secs?|s|minutes?|mins?|m|hours?|h|days?|d)(?![a-z])\s*/gi;
  if (!/^-?(?:ago)?$/i.test(text.replace(span, ""))) return undefined;
  const parts = Array.from(text.toLowerCase().matchAll(span), ([, count, unit]) =>
    unit![0] === "d" ? `${Number(count) * 24}h` : `${count}${unit![0]}`,
  );
  return parseDurationMs(parts.join(""));
}

/** Parses a time as people type it: also "5 min ago", "15:40" or a date alone. The default zone is UTC. */
export function parseInformalTimeMs(text: string, nowMs: number): number | undefined {
  const ageMs = parseAgeMs(text);
  if (ageMs !== undefined) return nowMs - ageMs;
  const parts = partsOf(text);
  if (parts.day === undefined && parts.time === undefined) return undefined;
  const timeMs = timeMsOf(parts);
  // A time without a date means its most recent occurrence: today, or else yesterday.
  return timeMs !== undefined && parts.day === undefined ? nowMs - ((nowMs - timeMs) % dayMs) : timeMs;
}

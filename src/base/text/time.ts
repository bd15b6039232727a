/** Parses points in time into milliseconds since 1970. Invalid text gives undefined. */
import { attempt } from "../attempt";
import { dayMs, parseDurationMs } from "./duration";

const timePattern =
  /^(\d{4}-\d\d-\d\d)?[T ]?(\d\d?:\d\d(?::\d\d(?:[.,]\d{1,9})?)?)?\s*(Z|UTC|[+-]\d\d:?\d\d)?$/;

/** Limits the time that the regular expressions can spend on text from a request. */
const textLengthMax = 100;

/** "3M" means three months in other tools, so it must not be read as three minutes. */
const monthsPattern = /^[^\d.]*[\d.]+\s*M(?![IiSs])/;

interface TimeParts {
  readonly day: string | undefined;
  readonly time: string | undefined;
  readonly zone: string | undefined;
}

function partsOf(text: string): TimeParts {
  // The console shows offsets as "UTC+1" or "UTC-3:30".
  const padded = text
    .trim()
    .toUpperCase()
    .replace(
      /UTC([+-])(\d\d?)(?::(\d\d))?$/,
      (_whole, sign: string, hours: string, minutes = "00") => `${sign}${hours.padStart(2, "0")}:${minutes}`,
    );
  const [, day, time, zone] = timePattern.exec(padded) ?? [];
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

/** Completes "must be …" in an error message. */
export const timeHint = "a time such as 5 min ago, 15:40 or 2030-01-02T03:04:05Z";
/** Completes "must be …" in an error message. */
export const expiryHint = "a duration such as 7d, or a future time such as 2099-01-02 15:40";

/**
 * Parses a time as people type it: RFC 3339, "now", "5 min ago", "10m", "15:40" or a date alone. A time without a date
 * means its most recent occurrence. `zone`, such as "Europe/Paris" or "+02:00", applies if the text has no zone.
 */
export function parseInformalTimeMs(text: string, nowMs: number, zone = "UTC"): number | undefined {
  if (text.length > textLengthMax || monthsPattern.test(text)) return undefined;
  const words = text.trim().toLowerCase();
  if (words === "now") return nowMs;
  const ageMs = parseAgeMs(text);
  if (ageMs === undefined) return occurrencesOf(text, nowMs, zone, (timeMs) => timeMs <= nowMs).at(-1);
  return nowMs - ageMs;
}

/** Parses a relative time, such as "5 min ago" or "10m". Undefined for any other time. */
export function parseAgeMs(text: string): number | undefined {
  return spanMsOf(text, /^-|\s?ago$/g);
}

/**
 * Parses when something expires: "7d", "in 2 hours", or a date or time. A time without a date means its next
 * occurrence. The caller checks that the result is in the future.
 */
export function parseExpiryMs(text: string, nowMs: number, zone = "UTC"): number | undefined {
  if (text.length > textLengthMax || monthsPattern.test(text)) return undefined;
  const spanMs = spanMsOf(text, /^(?:in |\+)/);
  return spanMs === undefined
    ? occurrencesOf(text, nowMs, zone, (timeMs) => timeMs > nowMs)[0]
    : nowMs + spanMs;
}

/** Formats a time for people: "2030-01-02 03:04:05 UTC". */
export function formatTime(timeMs: number): string {
  return new Date(timeMs).toISOString().replace(/T(.{8}).*/, " $1 UTC");
}

/** Whether `zone` is an IANA name such as "Europe/Paris", or an offset such as "+02:00". */
export function isTimeZone(zone: string): boolean {
  return offsetsOf(zone) !== undefined;
}

/** Parses a duration after removing `direction`, such as "ago". Rejects "0", because plain numbers are revisions. */
function spanMsOf(text: string, direction: RegExp): number | undefined {
  const words = text.trim().toLowerCase().replace(direction, "");
  const durationMs = /^[\d.].*\D$/s.test(words)
    ? parseDurationMs(words.trim().replace(/\s+/g, " "))
    : undefined;
  return durationMs === undefined ? undefined : Math.round(durationMs);
}

/**
 * Returns the times that a date or a time of day can mean, in ascending order. For a time without a date, these are the
 * occurrences from yesterday to tomorrow that satisfy `fits`. A local time that is skipped by a daylight saving change
 * has no occurrence. If a local time occurs twice on an explicit date, only the first occurrence is returned.
 */
function occurrencesOf(
  text: string,
  nowMs: number,
  defaultZone: string,
  fits: (timeMs: number) => boolean,
): number[] {
  const [, clock = text, namedZone] = /^(.*\d) ([A-Za-z]+\/[\w/+-]+)$/.exec(text.trim()) ?? [];
  const { day, time, zone } = partsOf(clock);
  if ((day === undefined && time === undefined) || (zone !== undefined && namedZone !== undefined)) return [];
  const wallMs = timeMsOf({ day, time, zone: "Z" });
  const offsetAt = offsetsOf(zone ?? namedZone ?? defaultZone);
  if (wallMs === undefined || offsetAt === undefined) return [];
  const inZone = (localMs: number): number[] =>
    [localMs - offsetAt(localMs - dayMs), localMs - offsetAt(localMs + dayMs)].filter(
      (timeMs) => timeMs + offsetAt(timeMs) === localMs,
    );
  if (day !== undefined) return inZone(wallMs).slice(0, 1);
  const todayMs = Math.floor((nowMs + offsetAt(nowMs)) / dayMs) * dayMs;
  return [-1, 0, 1].flatMap((days) => inZone(todayMs + days * dayMs + wallMs)).filter(fits);
}

/** Returns a function from a time to the zone's offset from UTC at that time. Undefined for an unknown zone. */
export function offsetsOf(zone: string): ((timeMs: number) => number) | undefined {
  if (/^(?:Z|UTC|[+-]\d\d:?\d\d)$/.test(zone)) {
    const epochMs = timeMsOf({ day: undefined, time: undefined, zone });
    return epochMs === undefined ? undefined : () => -epochMs;
  }
  const format = attempt(
    () => new Intl.DateTimeFormat("en-US", { timeZone: zone, timeZoneName: "longOffset" }),
  );
  if (format === undefined) return undefined;
  return (timeMs) => {
    const [, sign, hours = 0, minutes = 0, seconds = 0] =
      /GMT([+-])(\d\d):(\d\d)(?::(\d\d))?/.exec(format.format(timeMs)) ?? [];
    return (sign === "-" ? -1_000 : 1_000) * (Number(hours) * 3_600 + Number(minutes) * 60 + Number(seconds));
  };
}

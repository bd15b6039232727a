/** Durations: Go's format ("1h30m", "1.5s"), which etcd's flags use, plus days, weeks and words ("7d", "5 min"). */

export const hourMs = 3_600_000;
export const dayMs = 86_400_000;

/** Completes "must be …" in an error message. */
export const durationHint = "a duration such as 30s, 5m, 1h30m or 7d";

const unitNames: readonly (readonly [nanoseconds: number, ...names: string[]])[] = [
  [1, "ns"],
  [1e3, "us", "µs", "μs"],
  [1e6, "ms"],
  [1e9, "s", "sec", "secs", "second", "seconds"],
  [60e9, "m", "min", "mins", "minute", "minutes"],
  [3600e9, "h", "hr", "hrs", "hour", "hours"],
  [dayMs * 1e6, "d", "day", "days"],
  [7 * dayMs * 1e6, "w", "week", "weeks"],
];
const nanosecondsPerUnit: ReadonlyMap<string, number> = new Map(
  unitNames.flatMap(([nanoseconds, ...names]) => names.map((name) => [name, nanoseconds] as const)),
);

/** Go stores durations as nanoseconds in a signed 64-bit number, which is enough for 292 years. */
const nanosecondsMax = 2 ** 63;

/**
 * Parses a duration into milliseconds, which may be fractional or negative. Returns undefined if `text` is invalid.
 * A day is always 24 hours. Units are lower case, because "M" means months in other tools.
 */
export function parseDurationMs(text: string): number | undefined {
  const negative = text.startsWith("-");
  const rest = negative || text.startsWith("+") ? text.slice(1) : text;
  if (rest === "0") return 0;
  if (rest === "") return undefined;
  const part = /(\d+(?:\.\d*)?|\.\d+) ?([a-zµμ]+)(?: (?!$))?/y;
  let nanoseconds = 0;
  while (part.lastIndex < rest.length) {
    const [, count, unit = ""] = part.exec(rest) ?? [];
    const factor = nanosecondsPerUnit.get(unit);
    if (factor === undefined) return undefined;
    nanoseconds += Number(count) * factor;
  }
  if (nanoseconds >= nanosecondsMax) return undefined;
  return (negative ? -nanoseconds : nanoseconds) / 1e6;
}

/** Completes "must be …" in an error message. */
export const secondsHint = "a number of seconds, or a duration in whole seconds such as 90s, 5m or 7d";

/** Parses a TTL or a similar field, in which a plain number means seconds. Rejects fractions of a second. */
export function parseSeconds(text: string): number | undefined {
  const seconds = /^\d+$/.test(text) ? Number(text) : Math.round(parseDurationMs(text) ?? NaN) / 1_000;
  return Number.isSafeInteger(seconds) && seconds >= 0 ? Math.abs(seconds) : undefined;
}

/**
 * Rewrites a duration in Go's format: "7d" becomes "168h". Any other text is returned unchanged. Use this for text
 * that is stored or passed on, because etcd reads only Go's format.
 */
export function inGoFormat(text: string): string {
  const durationMs = parseDurationMs(text);
  if (durationMs === undefined || /^[+-]?(?:0|(?:[\d.]+(?:[nuµμm]?s|m|h))+)$/.test(text)) return text;
  return formatDurationMs(durationMs);
}

/** Formats a duration in a short form: "1h30m", "2m", "1.5s", "100ms", "0s". */
export function formatDurationMs(durationMs: number): string {
  if (durationMs === 0) return "0s";
  if (durationMs < 0) return `-${formatDurationMs(-durationMs)}`;
  if (durationMs < 1000) return `${Number(durationMs.toPrecision(12))}ms`;
  const hours = Math.floor(durationMs / 3_600_000);
  const minutes = Math.floor((durationMs % 3_600_000) / 60_000);
  const seconds = Number(((durationMs % 60_000) / 1000).toFixed(9));
  return (hours ? `${hours}h` : "") + (minutes ? `${minutes}m` : "") + (seconds ? `${seconds}s` : "");
}

/**
 * Formats a duration as Go does, because tools parse it in etcd's log: "606.081µs", "3.387969ms", "1m0.5s".
 */
export function formatGoDuration(ms: number): string {
  const ns = Math.round(ms * 1e6);
  if (ns < 1_000) return ns === 0 ? "0s" : `${ns}ns`;
  if (ns < 1e6) return `${ns / 1_000}µs`;
  if (ns < 1e9) return `${ns / 1e6}ms`;
  const hours = Math.floor(ns / 3.6e12);
  const minutes = Math.floor(ns / 6e10) % 60;
  const seconds = (ns % 6e10) / 1e9;
  return `${hours > 0 ? `${hours}h` : ""}${hours > 0 || minutes > 0 ? `${minutes}m` : ""}${seconds}s`;
}

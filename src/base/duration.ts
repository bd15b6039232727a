/** Durations in Go's format ("1h30m", "100ms", "1.5s"), which etcd's flags use. */

export const dayMs = 86_400_000;

const nanosecondsPerUnit: ReadonlyMap<string, number> = new Map([
  ["ns", 1],
  ["us", 1e3],
  ["µs", 1e3],
  ["μs", 1e3],
  ["ms", 1e6],
  ["s", 1e9],
  ["m", 60e9],
  ["h", 3600e9],
]);

/** Go stores durations as nanoseconds in a signed 64-bit number, which is enough for 292 years. */
const nanosecondsMax = 2 ** 63;

/**
 * Parses a Go duration into milliseconds, which may be fractional or negative. Returns undefined if `text` is
 * invalid.
 */
export function parseDurationMs(text: string): number | undefined {
  const negative = text.startsWith("-");
  const rest = negative || text.startsWith("+") ? text.slice(1) : text;
  if (rest === "0") return 0;
  if (rest === "") return undefined;
  const part = /(\d+\.?\d*|\.\d+)(ns|us|µs|μs|ms|s|m|h)/y;
  let nanoseconds = 0;
  while (part.lastIndex < rest.length) {
    const match = part.exec(rest);
    if (match === null) return undefined;
    nanoseconds += Number(match[1]) * nanosecondsPerUnit.get(match[2]!)!;
  }
  if (nanoseconds >= nanosecondsMax) return undefined;
  return (negative ? -nanoseconds : nanoseconds) / 1e6;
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

/**
 * Formats a duration as Go does, because tools parse it in etcd's log: "606.081µs", "3.387969ms", "1m0.5s".
 */
export function goDuration(ms: number): string {
  const ns = Math.round(ms * 1e6);
  if (ns < 1_000) return ns === 0 ? "0s" : `${ns}ns`;
  if (ns < 1e6) return `${ns / 1_000}µs`;
  if (ns < 1e9) return `${ns / 1e6}ms`;
  const hours = Math.floor(ns / 3.6e12);
  const minutes = Math.floor(ns / 6e10) % 60;
  const seconds = (ns % 6e10) / 1e9;
  return `${hours > 0 ? `${hours}h` : ""}${hours > 0 || minutes > 0 ? `${minutes}m` : ""}${seconds}s`;
}

/** Selects the keys whose request counts are more than sampling noise. */
import type { Row } from "./report";
import type { Tally } from "./tally";

/** A key is hot if its count is this many standard errors above the median count, or above zero, respectively. */
const aboveTypicalMin = 3;
const aboveZeroMin = 5;

export function hotKeys({ total, tables, droppedKeyRequests }: Tally): Row[] {
  const rows = [...tables.keys.values()].sort((a, b) => a.requests - b.requests);
  const typical = rows[rows.length >> 1]?.requests ?? 0;
  // Even a key whose count has no variance may have missed one sample of this weight.
  const missed = (total.variance ?? 0) / total.requests;
  return rows.filter(({ requests, variance = 0 }) => {
    const error = Math.sqrt(variance + missed ** 2);
    const noise = Math.min(typical + aboveTypicalMin * error, aboveZeroMin * error);
    return requests > noise + droppedKeyRequests;
  });
}

/** How fast the database grows, from its recorded sizes. */

export interface Growth {
  /** 0 if it does not grow. */
  readonly bytesPerDay: number;
  /** The time over which that was measured. */
  readonly spanMs: number;
}

const dayMs = 86_400_000;
const spansMs = [1, 2, 5, 10, 20, 30, 55].map((minutes) => minutes * 60_000);
/** Two paces count as the same while neither is this many times the other. */
const samePaceFactor = 1.5;
/** The file grows page by page, so differences this small say nothing. */
const noiseBytes = 256 * 1024;

/**
 * The pace of the longest recent span in which it stayed about the same. So an import that has ended does not
 * count. `recorded` has one size for each step, oldest first. Undefined while less than a minute is known.
 */
export function growthOf(recorded: readonly (number | null)[], stepMs: number): Growth | undefined {
  const sizes: number[] = [];
  for (const size of recorded) if (size !== null || sizes.length > 0) sizes.push(size ?? sizes.at(-1)!);
  const last = sizes.length - 1;
  const between = (from: number, to: number): Growth => {
    const spanMs = (to - from) * stepMs;
    return { bytesPerDay: Math.max(0, ((sizes[to]! - sizes[from]!) / spanMs) * dayMs), spanMs };
  };
  // The steps at which a compaction has finished returning space.
  const lows = [...sizes.keys()].filter(
    (at) => sizes[at]! < sizes[at - 1]! && !(sizes[at + 1]! < sizes[at]!),
  );
  const [before, low] = [lows.at(-2), lows.at(-1) ?? 0];
  if (before !== undefined) {
    // With regular compaction only what each one leaves behind adds up.
    const rise = Math.max(...sizes.slice(before, low)) - sizes[before]!;
    const isRegular =
      last - low <= samePaceFactor * (low - before) && sizes[last]! - sizes[low]! <= samePaceFactor * rise;
    if (isRegular && (low - before) * stepMs >= spansMs[0]!) return between(before, low);
  }
  let growth: Growth | undefined;
  let newestPace: number | undefined;
  for (const spanMs of spansMs) {
    const from = last - spanMs / stepMs;
    // Compactions that come more often than once a minute are part of the pace.
    const isFrequent = before !== undefined && (low - before) * stepMs < spansMs[0]!;
    if (from < (isFrequent ? 0 : low)) break;
    const longer = between(from, last);
    newestPace ??= longer.bytesPerDay;
    const paces = [newestPace, longer.bytesPerDay];
    if (Math.max(...paces) > samePaceFactor * Math.min(...paces) + (noiseBytes / spanMs) * dayMs) break;
    growth = longer;
  }
  return growth;
}

interface Sizes {
  readonly databaseBytes: number;
  readonly quotaBytes?: number | undefined;
  readonly diskFreeBytes?: number | undefined;
  readonly growthBytesPerDay?: number | undefined;
}

/** When the database reaches its quota or fills the disk, whichever comes first. Undefined if it never does. */
export function fullIn({
  databaseBytes,
  quotaBytes = Infinity,
  diskFreeBytes = Infinity,
  growthBytesPerDay = 0,
}: Sizes): { readonly ms: number; readonly limit: "quota" | "disk" } | undefined {
  const leftBytes = Math.min(quotaBytes - databaseBytes, diskFreeBytes);
  const ms = leftBytes <= 0 ? 0 : (leftBytes / growthBytesPerDay) * dayMs;
  return Number.isFinite(ms) ? { ms, limit: leftBytes === diskFreeBytes ? "disk" : "quota" } : undefined;
}

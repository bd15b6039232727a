/** Sizes with units, such as "500MB" and "2GiB". */

/** Largest first. */
const bytesPerUnit: ReadonlyMap<string, bigint> = new Map([
  ["TiB", 1024n ** 4n],
  ["TB", 1000n ** 4n],
  ["GiB", 1024n ** 3n],
  ["GB", 1000n ** 3n],
  ["MiB", 1024n ** 2n],
  ["MB", 1000n ** 2n],
  ["KiB", 1024n],
  ["kB", 1000n],
  ["KB", 1000n],
  ["B", 1n],
]);

/** Completes "must be …" in an error message. */
export const sizeHint = "a size such as 500MB or 2GiB (units: B, kB, MB, GB, TB, KiB, MiB, GiB, TiB)";

/**
 * Parses a size into bytes, rounded down. A number without a unit means bytes. Returns undefined if `text` is invalid.
 * Units are case-sensitive, because "Mb" and "M" mean different things in different tools. Kubernetes' "Gi" is "GiB".
 */
export function parseSizeBytes(text: string): number | undefined {
  const match = /^(\d{1,16})(?:\.(\d{1,16}))?(?: ?([A-Za-z]{1,3}))?$/.exec(text);
  if (match === null) return undefined;
  const [, whole = "", fraction = "", unit = "B"] = match;
  const factor = bytesPerUnit.get(unit.replace(/i$/, "iB"));
  if (factor === undefined || (factor === 1n && fraction !== "")) return undefined;
  const bytes = Number((BigInt(whole + fraction) * factor) / 10n ** BigInt(fraction.length));
  return Number.isSafeInteger(bytes) ? bytes : undefined;
}

/** Formats a size in the largest unit that divides it, so that parsing the text gives the same size. */
export function formatSize(bytes: number): string {
  const exact = BigInt(bytes);
  for (const [unit, factor] of bytesPerUnit)
    if (exact >= factor && exact % factor === 0n) return `${exact / factor}${unit}`;
  return `${exact}B`;
}

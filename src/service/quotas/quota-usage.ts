/** Compares a quota's usage with its limits, for the terminal and the console. */
import { countOf } from "../../base/text/format";
import { type LimitName, limitNames, type QuotaLimits } from "../../base/domain/quota";
import { formatSize } from "../../base/text/size";
import { isSize } from "./quota-input";

export interface LimitUsage {
  readonly limit: LimitName;
  /** At least 1 for a limit of 0, which is always exhausted. */
  readonly ratio: number;
  /** Such as "412 MB of 500 MB". */
  readonly text: string;
}

interface Measured {
  readonly limits: QuotaLimits;
  readonly usage: { readonly [Name in LimitName]?: number };
}

/** One item for each limit that is set. */
export function limitUsages({ limits, usage }: Measured): LimitUsage[] {
  return limitNames.flatMap((limit) => {
    const [max, used] = [limits[limit], usage[limit] ?? 0];
    if (max === undefined) return [];
    // Use the same kind of unit as the limit, so that a limit of 500MB is not shown as 477 MiB.
    const format = isSize(limit) ? sizeFormat(formatSize(max).endsWith("iB")) : countOf;
    const text = `${format(Math.round(used))} of ${format(max)}`;
    return { limit, ratio: max === 0 ? Math.max(1, used) : used / max, text };
  });
}

function sizeFormat(isBinary: boolean): (bytes: number) => string {
  const step = isBinary ? 1024 : 1000;
  const units = isBinary ? ["B", "KiB", "MiB", "GiB", "TiB"] : ["B", "kB", "MB", "GB", "TB"];
  return (bytes) => {
    const power = Math.max(
      0,
      units.findLastIndex((_, at) => bytes >= step ** at),
    );
    return `${Math.floor((10 * bytes) / step ** power) / 10} ${units[power]}`;
  };
}

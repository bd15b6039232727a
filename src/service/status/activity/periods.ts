/** Request statistics of the last 24 hours in bounded memory. Older data is kept at a coarser resolution. */
import { Tally } from "./tally";

/**
 * Row limits for the tables of a period, which count requests by method, client, prefix and key. Only the busiest rows
 * are kept. The current period has a higher limit, so that a new row is not dropped before its count can grow.
 */
const endedRowsMax = 48;
const openRowsMax = 192;

interface Tier {
  readonly periodMs: number;
  readonly keptMs: number;
  /** Oldest first. Periods without requests are left out. */
  readonly periods: { readonly fromMs: number; readonly tally: Tally }[];
}

export class Periods {
  readonly #tiers: readonly Tier[] = [
    { periodMs: 5_000, keptMs: 60_000, periods: [] },
    { periodMs: 60_000, keptMs: 900_000, periods: [] },
    { periodMs: 600_000, keptMs: 3_600_000, periods: [] },
    { periodMs: 3_600_000, keptMs: 86_400_000, periods: [] },
  ];

  /** Returns the tally of the current period. All times in this class are relative to the member's start. */
  current(nowMs: number): Tally {
    return this.#open(0, nowMs);
  }

  /**
   * Returns the tally of the period in `#tiers[level]` that contains `atMs`. Creates that period if it is new. The
   * counts of the previous period are then added to the next tier, which has longer periods.
   */
  #open(level: number, atMs: number): Tally {
    const { periodMs, keptMs, periods } = this.#tiers[level]!;
    const fromMs = atMs - (atMs % periodMs);
    const last = periods.at(-1);
    if (last?.fromMs === fromMs) {
      last.tally.trim(openRowsMax, 4 * openRowsMax);
      return last.tally;
    }
    if (last !== undefined) {
      last.tally.trim(endedRowsMax);
      if (level + 1 < this.#tiers.length) this.#open(level + 1, last.fromMs).add(last.tally);
    }
    const tally = new Tally();
    periods.push({ fromMs, tally });
    while (periods[0]!.fromMs < fromMs - keptMs) periods.shift();
    return tally;
  }

  /**
   * Sums all periods that overlap the last `windowMs`. The result may cover up to one period more than
   * requested.
   */
  sum(windowMs: number, nowMs: number): { readonly tally: Tally; readonly coveredMs: number } {
    const tier = this.#tiers.find(({ keptMs }) => keptMs >= windowMs) ?? this.#tiers.at(-1)!;
    const sinceMs = Math.max(
      0,
      Math.floor((nowMs - Math.min(windowMs, tier.keptMs)) / tier.periodMs) * tier.periodMs,
    );
    const notPassedOn = this.#tiers
      .slice(0, this.#tiers.indexOf(tier))
      .flatMap(({ periods }) => periods.slice(-1));
    const tally = new Tally();
    for (const period of [...tier.periods, ...notPassedOn])
      if (period.fromMs >= sinceMs) tally.add(period.tally);
    return { tally, coveredMs: nowMs - sinceMs };
  }

  /** The total number of statistics rows in all periods. */
  get rows(): number {
    const tables = this.#tiers.flatMap(({ periods }) =>
      periods.flatMap(({ tally }) => Object.values(tally.tables)),
    );
    return tables.reduce((sum, { size }) => sum + size, 0);
  }
}

/** Which backups are kept: the last few, and the newest one of each recent hour, day, week and month. */
import { dayMs, hourMs } from "../../base/text/duration";
import { BackupError } from "../../destination/backup-error";

const countMax = 1_000;

/**
 * Each function returns the number of the period (hour, day, ...) in which a backup was taken, in UTC. A retention rule
 * keeps one backup per period. For `last`, each backup is its own period.
 */
const periodOf = {
  last: (_atMs: number, position: number) => position,
  hourly: (atMs: number) => Math.floor(atMs / hourMs),
  daily: (atMs: number) => Math.floor(atMs / dayMs),
  // Weeks begin on Monday, and 1970 began on a Thursday.
  weekly: (atMs: number) => Math.floor((atMs + 3 * dayMs) / (7 * dayMs)),
  monthly: (atMs: number) => new Date(atMs).getUTCFullYear() * 12 + new Date(atMs).getUTCMonth(),
} as const;

export type Rule = keyof typeof periodOf;
export const rules = Object.keys(periodOf) as Rule[];
type Retention = ReadonlyMap<Rule, number>;

/** Parses retention rules such as "last=3,daily=7". A bare "3" means "last=3". */
export function parseRetention(text: string): Retention {
  const retention = new Map<Rule, number>();
  for (const part of text.split(",").map((one) => one.trim())) {
    const [, rule = "last", count] = /^(?:(\w+)\s*=\s*)?(\d+)$/.exec(part) ?? [];
    if (count === undefined || !isRule(rule)) {
      throw new BackupError(
        "invalid",
        `"${part}" is not a valid retention rule such as daily=7; the rules are ${rules.join(", ")}`,
      );
    }
    if (retention.has(rule)) throw new BackupError("invalid", `duplicate rule "${rule}"`);
    if (Number(count) > countMax)
      throw new BackupError("invalid", `${count} is too large; the maximum is ${countMax}`);
    retention.set(rule, Number(count));
  }
  if (retention.values().every((count) => count === 0))
    throw new BackupError(
      "invalid",
      `"${text}" would retain no backups; at least one count must be 1 or more`,
    );
  return retention;
}

function isRule(word: string): word is Rule {
  return Object.hasOwn(periodOf, word);
}

/**
 * Returns the backups that at least one rule keeps. Periods without a backup are skipped: daily=7 means the last seven
 * days on which a backup was taken. So backups do not expire during an outage.
 */
export function retained<Backup extends { readonly takenAtMs: number }>(
  newestFirst: readonly Backup[],
  retention: Retention,
): Backup[] {
  const kept = new Set<Backup>();
  for (const [rule, count] of retention) {
    const periods = new Set<number>();
    for (const [position, backup] of newestFirst.entries()) {
      if (periods.size === count) break;
      const period = periodOf[rule](backup.takenAtMs, position);
      if (!periods.has(period)) kept.add(backup);
      periods.add(period);
    }
  }
  return newestFirst.filter((backup) => kept.has(backup));
}

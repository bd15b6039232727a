/** When backups are due: at a fixed interval, or by a cron expression. */
import { parseDurationMs } from "../../base/text/duration";
import { BackupError } from "../../destination/backup-error";

/** Returns the first due time after `afterMs`. */
type NextDue = (afterMs: number) => number;

const periodMsMin = 1_000;

/**
 * Parses "6h", "@every 6h", "@daily", "30 2 * * *" or "CRON_TZ=Europe/Paris 30 2 * * *". Intervals count from the Unix
 * epoch, and a cron expression uses UTC unless it names a time zone. So all members compute the same due times.
 */
export function parseTiming(text: string): NextDue {
  const periodMs = parseDurationMs(text.replace(/^@?every\s+/, ""));
  if (periodMs === undefined) return parseCron(text);
  if (periodMs < periodMsMin)
    throw new BackupError("invalid", `interval ${text} is too short; the minimum is 1s`);
  const wholeMs = Math.round(periodMs);
  return (afterMs) => (Math.floor(afterMs / wholeMs) + 1) * wholeMs;
}

/** Turns "daily" into "@daily", the form in which a schedule is stored. */
export function withCronKeyword(text: string): string {
  const keyword = /(?<=^|^(?:CRON_)?TZ=\S+\s+)@?(hourly|daily|weekly|monthly|yearly)$/i;
  return text.replace(keyword, (_, word: string) => `@${word.toLowerCase()}`);
}

function parseCron(text: string): NextDue {
  const [, tz = "UTC", expression = text] = /^(?:CRON_)?TZ=(\S+)\s+(.*)$/.exec(text) ?? [];
  const next = (of: string, afterMs: number) => Bun.cron.parse(of, afterMs, { tz })?.getTime() ?? Infinity;
  const first = (of: string, problem: string): number => {
    try {
      return next(of, 0);
    } catch {
      throw new BackupError("invalid", problem);
    }
  };
  first("@daily", `"${tz}" is not a valid time zone; use a name such as Europe/Paris`);
  const unknown = `"${text}" is not a valid schedule; use a duration such as 24h, "daily", or a cron expression such as "30 2 * * *"`;
  if (first(expression, unknown) === Infinity)
    throw new BackupError("invalid", `"${text}" specifies a date that does not exist`);
  return (afterMs) => next(expression, afterMs);
}

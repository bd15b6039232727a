/** Parses the time or revision to restore to. */
import { BackupError } from "./backup-error";

/**
 * Parses an RFC 3339 time. Seconds are optional. The zone is required, because a guess could be hours off.
 */
export function parseMoment(text: string): number {
  const [, day, time, zone] =
    /^(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d(?::\d\d(?:[.,]\d{1,9})?)?) ?(Z|UTC|[+-]\d\d:?\d\d)$/.exec(
      text.trim().toUpperCase(),
    ) ?? [];
  const timeMs = Date.parse(`${day}T${time?.replace(",", ".")}${zone?.replace("UTC", "Z")}`);
  // `Date.parse` rolls 30 February over into March, so the day is checked by formatting it again.
  if (day !== undefined && !Number.isNaN(timeMs) && new Date(day).toISOString().startsWith(day))
    return timeMs;
  throw new BackupError("invalid", `"${text}" is not a time with its zone, such as 2030-01-02T03:04:05Z`);
}

export function parseRevision(text: string): number {
  if (/^[1-9]\d*$/.test(text) && Number.isSafeInteger(Number(text))) return Number(text);
  throw new BackupError("invalid", `"${text}" is not a revision, which is a whole number from 1 on`);
}

/** Parses the time or revision to restore to. */
import { parseInformalTimeMs, timeHint } from "../../base/text/time";
import { BackupError } from "../../destination/backup-error";

export function parsePointInTime(text: string, nowMs = Date.now()): number {
  const timeMs = parseInformalTimeMs(text, nowMs);
  if (timeMs !== undefined) return timeMs;
  throw new BackupError("invalid", `"${text}" is not ${timeHint}`);
}

export function parseRevision(text: string): number {
  if (/^[1-9]\d*$/.test(text) && Number.isSafeInteger(Number(text))) return Number(text);
  throw new BackupError("invalid", `"${text}" is not a valid revision: it must be a positive integer`);
}

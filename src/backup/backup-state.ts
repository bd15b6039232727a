/** The state of a backup destination in words, for the console and `keelson backup status`. */
import { spanOf, written } from "../base/text/format";

export interface StateFacts {
  readonly unrestorable?: boolean | undefined;
  readonly paused?: boolean | undefined;
  readonly overdue: boolean;
  readonly failing?: boolean | undefined;
  readonly newest?: unknown;
  readonly unconfirmed?: boolean | undefined;
}

export interface BackupState {
  readonly label: string;
  readonly tone: "ok" | "warn" | "bad" | "muted";
}

/** `isConfirmed` is false if the facts may be out of date. The state is then never "Up to date". */
export function backupStateOf(facts: StateFacts, isConfirmed: boolean): BackupState {
  if (facts.paused === true) return { label: "Paused", tone: "bad" };
  if (facts.unrestorable === true) return { label: "Not restorable", tone: "bad" };
  if (facts.overdue) return { label: "Overdue", tone: "bad" };
  if (facts.failing === true) return { label: "Failing", tone: "warn" };
  if (facts.newest === undefined) return { label: "No backup yet", tone: "muted" };
  if (!isConfirmed || facts.unconfirmed === true) return { label: "Unknown", tone: "warn" };
  return { label: "Up to date", tone: "ok" };
}

/** What the age of a recovery point means. */
export function lossText(ageMs: number): string {
  return `A restore would lose up to ${written(spanOf(ageMs))} of writes.`;
}

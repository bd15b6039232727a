/** Starts scheduled backups with their metrics, and applies the flags that set the schedule. */
import type { Logger } from "../log";
import type { Member } from "../member/member";
import { systemClock } from "../member/system";
import { showBackups } from "../metrics/backups";
import type { Metrics } from "../metrics/metrics";
import type { ServerOptions } from "../server-options";
import { Backups } from "../service/backups/backups";

export function startBackups(member: Member, options: ServerOptions, log: Logger, metrics: Metrics): Backups {
  const count = showBackups(metrics, () => backups.local().destinations);
  const backups: Backups = new Backups({ member, clock: systemClock, log, count }, options.s3);
  if (options.backupSchedule !== undefined) void backups.applyFlags(options.backupSchedule);
  return backups;
}

/** Starts scheduled backups with their metrics. */
import type { Logger } from "../base/log";
import type { Member } from "../member/member";
import { systemClock } from "../base/system";
import { showBackups } from "../metrics/backups";
import type { Metrics } from "../metrics/metrics";
import type { ServerOptions } from "../config/server-options";
import { Backups } from "../service/backups/backups";

export function startBackups(member: Member, options: ServerOptions, log: Logger, metrics: Metrics): Backups {
  const count = showBackups(
    metrics,
    () => backups.local().destinations,
    () => member.state.auth.enabled,
  );
  const backups: Backups = new Backups({ member, clock: systemClock, log, count }, options);
  return backups;
}

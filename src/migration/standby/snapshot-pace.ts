/** Limits how often a standby downloads a snapshot of its source. */
import { hourMs } from "../../base/text/duration";
import type { Progress } from "../../storage/snapshot-file";
import type { SourceSnapshot } from "../target";
import { GuardedDownload } from "./download";
import { inspect, type Session } from "./session";

/** The field of the standby's record that lists the recent snapshots for one purpose. */
type Purpose = "keySnapshotsAtMs" | "passwordSnapshotsAtMs";

const windowMs = 6 * hourMs;
const firstIntervalMs = 15_000;

/** Times far in the future come from a wrong clock, and would otherwise block snapshots until then. */
function recent(timesMs: readonly number[], nowMs: number): number[] {
  return timesMs.filter((atMs) => atMs > nowMs - windowMs && atMs < nowMs + hourMs);
}

/** The time until the next snapshot is allowed. The intervals are 15 s, 1 min, 4 min, 16 min, and then an hour. */
export function snapshotWaitMs(timesMs: readonly number[] = [], nowMs: number): number {
  const taken = recent(timesMs, nowMs);
  if (taken.length === 0) return 0;
  const intervalMs = Math.min(hourMs, firstIntervalMs * 4 ** (taken.length - 1));
  return Math.max(0, taken.at(-1)! + intervalMs - nowMs);
}

/** Call this when {@link snapshotWaitMs} is 0. A failed download counts too. */
export async function downloadSnapshot(
  session: Session,
  purpose: Purpose,
  progress: Progress = () => {},
): Promise<SourceSnapshot> {
  const { host, control, downloads } = session;
  const status = await inspect(session);
  downloads.requireSpace(status.sizeBytes);
  const quotaBytes = await control.quotaBytes(status.quotaBytes);
  const { record, nowMs } = await host.view();
  await host.save({ [purpose]: [...recent(record[purpose] ?? [], nowMs), nowMs] });
  return new GuardedDownload(session, { ...status, quotaBytes }, progress).run();
}

/** The metrics of scheduled backups. Values that come from replicated state are the same on all members. */
import { opaqueLabelOf } from "../base/text/public-text";
import type { DestinationStatus } from "../service/backups/backups";
import { exportCounters, exportSamples, type NameWith } from "./component-metrics";
import type { Metrics } from "./metrics";

type Gauge = readonly [
  name: NameWith<readonly ["destination"]>,
  value: (status: DestinationStatus) => number | undefined,
];

const seconds = (ms: number | undefined) => (ms === undefined ? undefined : ms / 1_000);

const gauges: readonly Gauge[] = [
  ["keelson_snapshot_overdue", ({ overdue }) => Number(overdue)],
  ["keelson_snapshot_failing", ({ problem }) => Number(problem !== undefined)],
  ["keelson_snapshot_last_success_timestamp_seconds", ({ newest }) => seconds(newest?.takenAtMs ?? 0)],
  ["keelson_snapshot_last_revision", ({ newest }) => newest?.revision],
  ["keelson_snapshot_last_size_bytes", ({ newest }) => newest?.bytes],
  ["keelson_snapshot_last_duration_seconds", ({ newest }) => seconds(newest?.tookMs)],
  ["keelson_snapshot_next_timestamp_seconds", ({ dueAtMs }) => seconds(dueAtMs)],
  ["keelson_snapshot_archived_timestamp_seconds", ({ archivedUntilMs }) => seconds(archivedUntilMs)],
  ["keelson_snapshot_recovery_point_age_seconds", (status) => seconds(status.recoveryPointAgeMs)],
  ["keelson_snapshot_recovery_point_limit_seconds", (status) => seconds(status.recoveryPointAgeMsMax)],
];

/**
 * Registers the backup metrics. Returns a function that counts one backup or archive attempt with its result. Metrics
 * need no login, so they do not name destinations while `isAuthEnabled` returns true.
 */
export function showBackups(
  { catalogue }: Metrics,
  statuses: () => readonly DestinationStatus[],
  isAuthEnabled: () => boolean,
) {
  for (const [name, valueOf] of gauges) {
    exportSamples(catalogue, name, () =>
      statuses().flatMap((status) => {
        const value = valueOf(status);
        const destination = isAuthEnabled() ? opaqueLabelOf(status.destination) : status.destination;
        return value === undefined ? [] : [{ labels: { destination }, value }];
      }),
    );
  }
  const runs = exportCounters(catalogue, "keelson_snapshot_runs_total");
  for (const work of ["backup", "archive"])
    for (const result of ["success", "failure"]) runs.of(work, result);
  return (work: string, result: string): void => void runs.of(work, result).inc();
}

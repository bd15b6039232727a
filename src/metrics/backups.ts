/** The metrics of scheduled backups. Values that come from replicated state are the same on all members. */
import { createHash } from "node:crypto";
import type { DestinationStatus } from "../service/backups/backups";
import type { Metrics } from "./metrics";

type Gauge = readonly [name: string, help: string, value: (status: DestinationStatus) => number | undefined];

const seconds = (ms: number | undefined) => (ms === undefined ? undefined : ms / 1_000);

const gauges: readonly Gauge[] = [
  ["overdue", "1 while the newest good backup is too old.", ({ overdue }) => Number(overdue)],
  ["failing", "1 while backups or log archiving fail.", ({ problem }) => Number(problem !== undefined)],
  [
    "last_success_timestamp_seconds",
    "When the newest good backup was taken; 0 without one.",
    ({ newest }) => seconds(newest?.takenAtMs ?? 0),
  ],
  ["last_revision", "Revision of the newest good backup.", ({ newest }) => newest?.revision],
  ["last_size_bytes", "Size of the newest good backup.", ({ newest }) => newest?.bytes],
  [
    "last_duration_seconds",
    "Time that the newest good backup took, with verification.",
    ({ newest }) => seconds(newest?.tookMs),
  ],
  ["next_timestamp_seconds", "When the next backup is due.", ({ dueAtMs }) => seconds(dueAtMs)],
  [
    "archived_timestamp_seconds",
    "Up to when the log is archived; only on the leader.",
    ({ archivedUntilMs }) => seconds(archivedUntilMs),
  ],
];

/** A stable label that does not reveal the destination: the first 8 hex digits of its SHA-256. */
function opaqueLabelOf(destination: string): string {
  return createHash("sha256").update(destination).digest("hex").slice(0, 8);
}

/**
 * Registers the backup metrics. Returns a function that counts one backup or archive attempt with its result. Metrics
 * need no login, so they do not name destinations while `isAuthEnabled` returns true.
 */
export function showBackups(
  { catalogue }: Metrics,
  statuses: () => readonly DestinationStatus[],
  isAuthEnabled: () => boolean,
) {
  for (const [name, help, valueOf] of gauges) {
    catalogue.series(`keelson_snapshot_${name}`, "gauge", help, () =>
      statuses().flatMap((status) => {
        const value = valueOf(status);
        const destination = isAuthEnabled() ? opaqueLabelOf(status.destination) : status.destination;
        return value === undefined ? [] : [{ labels: { destination }, value }];
      }),
    );
  }
  const runs = catalogue.counters(
    "keelson_snapshot_runs_total",
    "Attempts of this member to take a backup or to archive the log.",
    "work",
    "result",
  );
  for (const work of ["backup", "archive"])
    for (const result of ["success", "failure"]) runs.of(work, result);
  return (work: string, result: string): void => void runs.of(work, result).inc();
}

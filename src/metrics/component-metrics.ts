/**
 * The metrics that a component exports once it runs, such as the member or the backup scheduler. They are declared
 * here, so that the manual can list them without starting a member.
 */
import type { Catalogue } from "./catalogue";
import type { Counter, Labelled } from "./instruments";

const gauge = <const Labels extends readonly string[]>(help: string, ...labelNames: Labels) =>
  ({ type: "gauge", help, labelNames }) as const;
const counter = <const Labels extends readonly string[]>(help: string, ...labelNames: Labels) =>
  ({ type: "counter", help, labelNames }) as const;
const destinationGauge = (help: string) => gauge(help, "destination");

export const componentMetrics = {
  keelson_condition: gauge(
    "State of each condition of this member or of the cluster. The current state has the value 1.",
    "name",
    "state",
  ),
  keelson_availability_condition: gauge(
    "Like keelson_condition, for quorum, managed mode, alarms, clients, latency, network and versions.",
    "name",
    "state",
  ),
  keelson_read_only: gauge("Whether writes are being rejected (1), by reason.", "reason"),
  keelson_standby_complete_timestamp_seconds: gauge(
    "Unix time up to which this member of a standby has all writes of the source. 0 before the first copy.",
  ),
  keelson_standby_compared_timestamp_seconds: gauge(
    "Unix time at which a standby's keys were last compared with the source's. 0 before the first comparison.",
  ),
  keelson_write_stall_seconds: gauge("Time for which writes have made no progress.", "cause"),
  keelson_cluster_voters: gauge("Number of voting members in the cluster."),
  keelson_cluster_reachable_voters: gauge(
    "Number of reachable voting members, including the leader. Reported only by the leader.",
  ),
  keelson_client_errors_total: counter("Total number of failed client requests and connections.", "cause"),

  keelson_database_damaged: gauge("Whether this member has detected damage in its database (1) or not (0)."),
  keelson_scrub_progress_ratio: gauge(
    "Fraction of rows that the running scrub has verified, or 0 if none is running.",
  ),
  keelson_scrub_last_success_timestamp_seconds: gauge(
    "Unix time of the last complete scrub, or 0 if none has finished since startup.",
  ),
  keelson_key_index_saved: gauge(
    "Whether a restart can load a saved key index (1) or must read all rows (0).",
  ),
  keelson_disk_free_bytes: gauge("Free space on the file system of --data-dir or --wal-dir.", "directory"),
  keelson_disk_size_bytes: gauge("Size of the file system of --data-dir or --wal-dir.", "directory"),
  keelson_quota_compactions_total: counter(
    "Total number of compactions that this member started because the database was near its quota.",
  ),
  keelson_quota_freed_bytes_total: counter(
    "Total bytes reclaimed by compactions that ran because the database was near its quota.",
  ),
  keelson_database_deferred_rows: gauge(
    "Upper bound on the number of rows that 0.4.0 wrote under load and that are waiting for compression.",
  ),
  keelson_quota_alarms_disarmed_total: counter(
    "Total number of NOSPACE alarms that this member disarmed automatically.",
  ),

  keelson_snapshot_overdue: destinationGauge(
    "Whether the latest backup or the log archive is too old, missing or damaged (1) or not (0).",
  ),
  keelson_snapshot_failing: destinationGauge("Whether backups or log archiving are failing (1) or not (0)."),
  keelson_snapshot_last_success_timestamp_seconds: destinationGauge(
    "Unix time of the latest successful backup, or 0 if there is none.",
  ),
  keelson_snapshot_last_revision: destinationGauge("Revision of the latest successful backup."),
  keelson_snapshot_last_size_bytes: destinationGauge("Size of the latest successful backup."),
  keelson_snapshot_last_duration_seconds: destinationGauge(
    "Duration of the latest successful backup, including verification.",
  ),
  keelson_snapshot_next_timestamp_seconds: destinationGauge("Unix time of the next scheduled backup."),
  keelson_snapshot_archived_timestamp_seconds: destinationGauge(
    "Unix time up to which the log is archived. Reported only by the leader.",
  ),
  keelson_snapshot_recovery_point_age_seconds: destinationGauge(
    "Upper bound for the age of the oldest write that a restore would lack.",
  ),
  keelson_snapshot_recovery_point_limit_seconds: destinationGauge(
    "Recovery point age that the backup schedule allows.",
  ),
  keelson_snapshot_runs_total: counter(
    "Total number of backup and log archiving attempts by this member.",
    "work",
    "result",
  ),

  keelson_encryption_state: gauge(
    "Encryption state of the data directory. The current state has the value 1.",
    "state",
  ),
  keelson_encryption_progress_ratio: gauge("Progress of encryption or decryption, from 0 to 1."),
  keelson_encryption_failing: gauge(
    "Whether an encryption operation is failing (1), for example because the KMS is unavailable.",
  ),
  keelson_encryption_master_key_info: gauge(
    "The master key that is required at the next start, as a label. Always 1.",
    "key_id",
  ),
  keelson_encryption_data_keys: gauge("Number of data keys in the key ring."),
  keelson_encryption_data_key_created_timestamp_seconds: gauge(
    "Unix time at which the active data key was created.",
  ),

  keelson_managed_intended_size: gauge("Intended number of voting members."),
  keelson_managed_paused: gauge("Whether automatic repair and scaling are paused (1) or not (0)."),
  keelson_managed_waiting: gauge("Whether managed mode is waiting (1), by reason.", "reason"),
  keelson_managed_steps_total: counter(
    "Total number of automatic actions that this member has performed as leader.",
    "step",
  ),

  keelson_quotas: gauge("Number of quotas in each state.", "state"),
  keelson_quota_usage_ratio_max: gauge("Highest usage of any quota, as a fraction of its limit.", "limit"),
  keelson_quota_refused_requests_total: counter(
    "Total number of requests to this member that were rejected by a quota.",
    "limit",
  ),
  keelson_quota_warned_requests_total: counter(
    "Total number of requests that exceeded a warn-only limit and were served.",
    "limit",
  ),

  keelson_scheduler_delays_total: counter(
    "Total number of times that fair scheduling delayed a request, or a part of one, by 2 ms or more.",
    "kind",
  ),
  keelson_scheduler_delay_seconds_total: counter("Total delay caused by fair scheduling.", "kind"),
  keelson_scheduler_waiting_writes: gauge("Number of writes queued by fair scheduling."),
  keelson_scheduler_waiting_reads: gauge("Number of reads and watch streams queued by fair scheduling."),
  keelson_scheduler_pause_ratio: gauge(
    "Ratio of pause time to work time that is imposed on heavy clients while the CPU is saturated.",
  ),

  keelson_tracing_exported_spans_total: counter(
    "Total number of spans that the trace collector has accepted.",
  ),
  keelson_tracing_dropped_spans_total: counter("Total number of spans that were dropped.", "reason"),
};

type Declared = typeof componentMetrics;
type Name = keyof Declared;

/** The names of the metrics that have exactly these labels. */
export type NameWith<Labels extends readonly string[]> = {
  [One in Name]: Declared[One]["labelNames"] extends Labels ? One : never;
}[Name];

interface LabelledSample<One extends Name> {
  readonly labels: Record<Declared[One]["labelNames"][number], string>;
  readonly value: number;
}

/** Exports a metric without labels. `read` runs at each scrape; if it returns undefined, there is no sample. */
export function exportValue(
  catalogue: Catalogue,
  name: NameWith<readonly []>,
  read: () => number | boolean | undefined,
): void {
  catalogue.series({ name, ...componentMetrics[name] }, () => {
    const value = read();
    return value === undefined ? [] : [{ labels: {}, value: Number(value) }];
  });
}

/** Exports a metric with labels. `collect` runs at each scrape. */
export function exportSamples<One extends Name>(
  catalogue: Catalogue,
  name: One,
  collect: () => LabelledSample<One>[],
): void {
  catalogue.series({ name, ...componentMetrics[name] }, collect);
}

/** Exports counters that the caller increments. */
export function exportCounters(catalogue: Catalogue, name: Name & `${string}_total`): Labelled<Counter> {
  const { help, labelNames } = componentMetrics[name];
  return catalogue.counters(name, help, ...labelNames);
}

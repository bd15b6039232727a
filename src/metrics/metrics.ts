/**
 * The metrics that exist from the start, grouped by the component that updates them. A metric that etcd also has uses
 * etcd's name, type, labels and buckets. The names of all other metrics begin with `keelson_`.
 */
import { methods } from "../api/methods";
import { Catalogue } from "./catalogue";
import { GrpcMetrics } from "./grpc-metrics";
import { doublingBounds } from "./instruments";
import { collectProcess } from "./process";

const milliseconds = doublingBounds(0.001, 14);
const applyBounds = doublingBounds(0.0001, 20);

interface MetricsOptions {
  /** etcd's --metrics=extensive: adds grpc_server_handling_seconds. */
  readonly extensive?: boolean;
}

export type Metrics = ReturnType<typeof createMetrics>;

/** Creates all metrics with the value zero. Call once per process; tests may call it more often. */
export function createMetrics(options: MetricsOptions = {}) {
  const catalogue = new Catalogue();
  const c = catalogue;
  const duration = (name: string, help: string) => c.histogram(name, help, milliseconds);
  const metrics = {
    /** Counts RPCs. Pass it as the observer to every API that serves the RPCs in `methods`. */
    grpc: new GrpcMetrics(c, methods, options.extensive ?? false),

    wal: {
      /** Seconds. */
      fsync: duration("etcd_disk_wal_fsync_duration_seconds", "Latency of Raft log syncs."),
      /** Seconds. */
      write: duration("etcd_disk_wal_write_duration_seconds", "Latency of Raft log writes."),
      writtenBytes: c.gauge("etcd_disk_wal_write_bytes_total", "Total bytes written to the Raft log."),
      queuedBytes: c.gauge("keelson_wal_queued_bytes", "Bytes waiting for the next sync of the Raft log."),
    },

    backend: {
      /** Seconds. */
      commit: duration("etcd_disk_backend_commit_duration_seconds", "Latency of database commits."),
      /** Seconds. */
      defrag: c.histogram(
        "etcd_disk_backend_defrag_duration_seconds",
        "Duration of defragmentations.",
        doublingBounds(0.1, 13),
      ),
      /** Seconds. */
      snapshot: c.histogram(
        "etcd_disk_backend_snapshot_duration_seconds",
        "Duration for which database snapshots were held open.",
        doublingBounds(0.01, 17),
      ),
      defragInflight: c.gauge(
        "etcd_disk_defrag_inflight",
        "Whether a defragmentation is running (1) or not (0).",
      ),
    },

    /**
     * In etcd, these metrics time the saving of snapshot files. Here they time SQLite checkpoints and the saving of
     * received snapshots.
     */
    snap: {
      /** Seconds. */
      save: duration(
        "etcd_debugging_snap_save_total_duration_seconds",
        "Duration of database checkpoints, including rate-limited writes.",
      ),
      /** Seconds. */
      sync: duration(
        "etcd_snap_fsync_duration_seconds",
        "Time spent writing and syncing the database file during checkpoints, excluding rate-limited writes.",
      ),
      /** Seconds. */
      databaseSync: duration(
        "etcd_snap_db_fsync_duration_seconds",
        "Latency of syncing a received snapshot.",
      ),
      /** Seconds. */
      databaseSave: c.histogram(
        "etcd_snap_db_save_total_duration_seconds",
        "Time spent saving a received snapshot to disk.",
        doublingBounds(0.1, 10),
      ),
    },

    /**
     * In etcd, these metrics describe the old v2 store, which still holds the member list. Here they describe the table
     * of members, which has no watchers and no expiring entries.
     */
    store: {
      reads: c.counters(
        "etcd_debugging_store_reads_total",
        "Total number of reads of the member table.",
        "action",
      ),
      writes: c.counters(
        "etcd_debugging_store_writes_total",
        "Total number of writes to the member table.",
        "action",
      ),
      expires: c.counter(
        "etcd_debugging_store_expires_total",
        "Total number of expired entries in the member table. Always 0.",
      ),
      watchRequests: c.counter(
        "etcd_debugging_store_watch_requests_total",
        "Total number of watch requests on the member table.",
      ),
      watchers: c.gauge("etcd_debugging_store_watchers", "Number of watchers of the member table."),
    },

    mvcc: {
      databaseBytes: c.gauge("etcd_mvcc_db_total_size_in_bytes", "Size of the database file."),
      databaseBytesInUse: c.gauge(
        "etcd_mvcc_db_total_size_in_use_in_bytes",
        "Size of the database file, excluding free pages.",
      ),
      openReadTransactions: c.gauge(
        "etcd_mvcc_db_open_read_transactions",
        "Number of open read transactions.",
      ),
      ranges: c.counter("etcd_mvcc_range_total", "Total number of range operations."),
      puts: c.counter("etcd_mvcc_put_total", "Total number of put operations."),
      deletes: c.counter("etcd_mvcc_delete_total", "Total number of delete operations."),
      txns: c.counter("etcd_mvcc_txn_total", "Total number of transactions."),
      putBytes: c.gauge(
        "etcd_debugging_mvcc_total_put_size_in_bytes",
        "Total bytes of keys and values written by puts.",
      ),
      keys: c.gauge("etcd_debugging_mvcc_keys_total", "Number of keys in the index."),
      currentRevision: c.gauge("etcd_debugging_mvcc_current_revision", "Current revision of the store."),
      compactRevision: c.gauge("etcd_debugging_mvcc_compact_revision", "Revision of the last compaction."),
      compactedKeys: c.counter(
        "etcd_debugging_mvcc_db_compaction_keys_total",
        "Total number of key versions removed by compaction.",
      ),
      /** Milliseconds. */
      compaction: c.histogram(
        "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds",
        "Total duration of each compaction.",
        doublingBounds(100, 14),
      ),
      /** Milliseconds. */
      compactionPause: c.histogram(
        "etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds",
        "Duration of each compaction batch.",
        doublingBounds(1, 13),
      ),
      /** Milliseconds. */
      indexCompactionPause: c.histogram(
        "etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds",
        "Duration of each index compaction batch.",
        doublingBounds(0.5, 14),
      ),
      /** Seconds since 1970. */
      lastCompaction: c.gauge(
        "etcd_debugging_mvcc_db_compaction_last",
        "Unix time at which the last compaction finished, or 0 if none has run since startup.",
      ),
      /** Seconds. */
      hash: c.histogram(
        "etcd_mvcc_hash_duration_seconds",
        "Latency of computing a database hash.",
        doublingBounds(0.01, 15),
      ),
      /** Seconds. */
      hashRevision: c.histogram(
        "etcd_mvcc_hash_rev_duration_seconds",
        "Latency of computing a hash at a revision.",
        doublingBounds(0.01, 15),
      ),
    },

    watch: {
      streams: c.gauge("etcd_debugging_mvcc_watch_stream_total", "Number of open watch streams."),
      watchers: c.gauge("etcd_debugging_mvcc_watcher_total", "Number of watchers."),
      slowWatchers: c.gauge(
        "etcd_debugging_mvcc_slow_watcher_total",
        "Number of watchers that are catching up from history.",
      ),
      events: c.counter("etcd_debugging_mvcc_events_total", "Total number of events sent to watchers."),
      pendingEvents: c.gauge(
        "etcd_debugging_mvcc_pending_events_total",
        "Number of events waiting to be sent.",
      ),
      /** Seconds. */
      sendEvents: duration(
        "etcd_debugging_server_watch_send_loop_watch_stream_duration_seconds",
        "Time to send one batch of events to all its watchers.",
      ),
      /** Seconds. */
      sendEvent: duration(
        "etcd_debugging_server_watch_send_loop_watch_stream_duration_per_event_seconds",
        "Average time to send one event of a batch.",
      ),
      /** Seconds. */
      sendControl: duration(
        "etcd_debugging_server_watch_send_loop_control_stream_duration_seconds",
        "Time to create or cancel a watcher and send the response.",
      ),
      /** Seconds. */
      sendProgress: duration(
        "etcd_debugging_server_watch_send_loop_progress_duration_seconds",
        "Time to respond to a progress request.",
      ),
    },

    lease: {
      granted: c.counter("etcd_debugging_lease_granted_total", "Total number of granted leases."),
      revoked: c.counter("etcd_debugging_lease_revoked_total", "Total number of revoked leases."),
      renewed: c.counter(
        "etcd_debugging_lease_renewed_total",
        "Total number of lease renewals seen by the leader.",
      ),
      expired: c.counter(
        "etcd_debugging_server_lease_expired_total",
        "Total number of leases expired by this member as leader.",
      ),
      /** Seconds. */
      ttl: c.histogram(
        "etcd_debugging_lease_ttl_total",
        "Distribution of granted lease TTLs.",
        doublingBounds(1, 24),
      ),
    },

    server: {
      hasLeader: c.gauge("etcd_server_has_leader", "Whether a leader exists (1) or not (0)."),
      isLeader: c.gauge("etcd_server_is_leader", "Whether this member is the leader (1) or not (0)."),
      isLearner: c.gauge("etcd_server_is_learner", "Whether this member is a learner (1) or not (0)."),
      leaderChanges: c.counter(
        "etcd_server_leader_changes_seen_total",
        "Total number of leader changes seen.",
      ),
      learnerPromoteFailures: c.counters(
        "etcd_server_learner_promote_failures",
        "Total number of learner promotions that this member rejected as leader.",
        "Reason",
      ),
      learnerPromoteSuccesses: c.counter(
        "etcd_server_learner_promote_successes",
        "Total number of learner promotions that this member completed as leader.",
      ),
      heartbeatSendFailures: c.counter(
        "etcd_server_heartbeat_send_failures_total",
        "Total number of heartbeats that the leader sent late.",
      ),
      /** Index of the last applied entry. A gauge despite its name, as in etcd. */
      proposalsApplied: c.gauge(
        "etcd_server_proposals_applied_total",
        "Index of the last applied log entry.",
      ),
      /** Index of the last committed entry. A gauge despite its name, as in etcd. */
      proposalsCommitted: c.gauge(
        "etcd_server_proposals_committed_total",
        "Index of the last committed log entry.",
      ),
      proposalsPending: c.gauge("etcd_server_proposals_pending", "Number of pending proposals."),
      proposalsFailed: c.counter("etcd_server_proposals_failed_total", "Total number of failed proposals."),
      readIndexesFailed: c.counter(
        "etcd_server_read_indexes_failed_total",
        "Total number of failed read index requests.",
      ),
      readIndexesSlow: c.counter(
        "etcd_server_slow_read_indexes_total",
        "Total number of read index requests that were retried or timed out.",
      ),
      slowApplies: c.counter(
        "etcd_server_slow_apply_total",
        "Total number of requests that took longer to apply than the warning threshold.",
      ),
      /** Seconds. Labels: "v3", the operation, and whether it succeeded ("true" or "false"). */
      applyDuration: c.histograms(
        "etcd_server_apply_duration_seconds",
        "Latency of applying requests.",
        applyBounds,
        "version",
        "op",
        "success",
      ),
      /** Seconds. Label: whether the range succeeded ("true" or "false"). */
      rangeDuration: c.histograms(
        "etcd_server_range_duration_seconds",
        "Latency of range requests.",
        applyBounds,
        "success",
      ),
      snapshotApplyInProgress: c.gauge(
        "etcd_server_snapshot_apply_in_progress_total",
        "Whether a snapshot from another member is being installed (1) or not (0).",
      ),
      quotaBytes: c.gauge("etcd_server_quota_backend_bytes", "Database quota in bytes."),
      healthFailures: c.counter("etcd_server_health_failures", "Total number of failed health checks."),
      healthSuccesses: c.counter("etcd_server_health_success", "Total number of successful health checks."),
      /** Labels: "livez" or "readyz", and the name of the check. */
      healthcheck: c.gauges("etcd_server_healthcheck", "Result of the latest health check.", "type", "name"),
      /** Labels: "livez" or "readyz", the name of the check, and "success" or "error". */
      healthchecks: c.counters(
        "etcd_server_healthchecks_total",
        "Total number of health checks, by result.",
        "type",
        "name",
        "status",
      ),
      /** Labels: the name of the feature, and its stage: "ALPHA", "BETA" or "" for stable. */
      featureEnabled: c.gauges(
        "etcd_server_feature_enabled",
        "Whether a feature gate is enabled (1) or not (0).",
        "name",
        "stage",
      ),
      id: c.gauges("etcd_server_id", "This member's ID, as a label. Always 1.", "server_id"),
      version: c.gauges("etcd_server_version", "The server version, as a label. Always 1.", "server_version"),
      clusterVersion: c.gauges(
        "etcd_cluster_version",
        "The cluster version, as a label. Always 1.",
        "cluster_version",
      ),
      /** Labels: the member's id in hexadecimal, and "NOSPACE" or "CORRUPT". */
      alarms: c.gauges(
        "etcd_debugging_server_alarms",
        "Whether an alarm is active (1), by alarm type.",
        "server_id",
        "alarm_type",
      ),
      authRevision: c.gauge("etcd_debugging_auth_revision", "Current revision of the authentication store."),
    },

    /** The labels are ids of members in hexadecimal. */
    network: {
      peerReceivedBytes: c.counters(
        "etcd_network_peer_received_bytes_total",
        "Total bytes received from each peer.",
        "From",
      ),
      peerSentBytes: c.counters("etcd_network_peer_sent_bytes_total", "Total bytes sent to each peer.", "To"),
      peerReceiveFailures: c.counters(
        "etcd_network_peer_received_failures_total",
        "Total number of failures to receive from each peer.",
        "From",
      ),
      peerSendFailures: c.counters(
        "etcd_network_peer_sent_failures_total",
        "Total number of failures to send to each peer.",
        "To",
      ),
      /** Seconds. */
      peerRoundTrip: c.histograms(
        "etcd_network_peer_round_trip_time_seconds",
        "Round-trip time to each peer.",
        doublingBounds(0.0001, 16),
        "To",
      ),
      activePeers: c.gauges(
        "etcd_network_active_peers",
        "Number of active peer connections.",
        "Local",
        "Remote",
      ),
      disconnectedPeers: c.counters(
        "etcd_network_disconnected_peers_total",
        "Total number of peer disconnections.",
        "Local",
        "Remote",
      ),
      /** Sampled four times per election timeout. */
      peerQueuedBytes: c.gauges("keelson_peer_queued_bytes", "Bytes queued for sending to each peer.", "To"),
      knownPeers: c.gauges(
        "etcd_network_known_peers",
        "Peers in the current cluster configuration.",
        "Local",
        "Remote",
      ),
    },

    /** Metrics that etcd does not have: queues, stalls of the event loop, connections and snapshots. */
    keelson: {
      /** Seconds that the event loop was blocked, measured by `metrics/stall-monitor.ts`. */
      stall: duration("keelson_event_loop_stall_seconds", "Event loop lag."),
      longestStall: c.gauge(
        "keelson_event_loop_stall_longest_seconds",
        "Maximum event loop lag since startup.",
      ),
      applyQueueEntries: c.gauge(
        "keelson_apply_queue_entries",
        "Number of committed entries waiting to be applied.",
      ),
      waitingReads: c.gauge(
        "keelson_waiting_reads",
        "Number of reads waiting for a read index or for entries to be applied.",
      ),
      watchQueuedBytes: c.gauge("keelson_watch_queued_bytes", "Bytes of events buffered for slow watchers."),
      requestBufferedBytes: c.gauge(
        "keelson_request_buffered_bytes",
        "Bytes of partially received requests.",
      ),
      responseBytesInFlight: c.gauge(
        "keelson_response_bytes_in_flight",
        "Bytes of responses that clients have not read yet.",
      ),
      /** Label "grpc" or "http". */
      connections: c.gauges("keelson_client_connections", "Number of open client connections.", "door"),
      /** Labels: the route and the HTTP status code. */
      httpRequests: c.counters(
        "keelson_http_requests_total",
        "Total number of HTTP/1.1 requests served.",
        "route",
        "code",
      ),
      /** Label "sent" or "received". */
      snapshotBytes: c.counters(
        "keelson_snapshot_bytes_total",
        "Total bytes of snapshots transferred between members.",
        "direction",
      ),
      /** Labels: "sent" or "received", and "success" or "failure". */
      snapshots: c.counters(
        "keelson_snapshots_total",
        "Total number of snapshot transfers between members.",
        "direction",
        "result",
      ),
      /**
       * From 0 to 1 while a snapshot is transferred. Labels: "sent" or "received", and the peer's id in
       * hexadecimal.
       */
      snapshotProgress: c.gauges(
        "keelson_snapshot_progress_ratio",
        "Progress of the current snapshot transfer.",
        "direction",
        "member",
      ),
      priorityTransfers: c.counter(
        "keelson_leader_priority_transfers_total",
        "Total number of times that this member initiated a leadership transfer to a higher-priority member.",
      ),
      /** Label "equal" or "different". */
      dataComparisons: c.counters(
        "keelson_data_comparisons_total",
        "Total number of data consistency checks that this member ran as leader.",
        "result",
      ),
      /** Negative once the certificate has expired. Labels: "client" or "peer", and the path of the file. */
      certificateDays: c.gauges(
        "keelson_certificate_expiry_days",
        "Days until the earliest certificate in each file expires.",
        "endpoint",
        "file",
      ),
      /** Labels: the versions of Keelson and of Bun. */
      buildInfo: c.gauges(
        "keelson_build_info",
        "Build information, as labels. Always 1.",
        "version",
        "bun_version",
      ),
    },

    /** The registry, for declaring metrics in other files. */
    catalogue,
    /**
     * Registers a callback that runs before each scrape. Use it for values that are costly to update at each change.
     */
    onScrape: (callback: () => void | Promise<void>): void => c.onScrape(callback),
    /** All metrics in Prometheus' text format. */
    text: (): Promise<string> => c.text(),
    /** The Content-Type of the output of `text()`. */
    contentType: c.contentType,
  };
  collectProcess(c);
  return metrics;
}

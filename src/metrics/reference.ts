/** Generates the manual's reference of all metrics. `npm run generate` runs this file. */
import { code, generatedMark, pageOf, pagePath, prose, table } from "../base/text/reference-page";
import type { Declaration } from "./catalogue";
import { componentMetrics } from "./component-metrics";
import { createMetrics } from "./metrics";

type Group = readonly [title: string, names: RegExp, note?: string];

/** A metric belongs to the first group whose pattern matches its name. */
const etcdGroups: readonly Group[] = [
  ["Server and Raft", /^etcd_(?:server|cluster|debugging_auth)_|_alarms$/],
  ["Key-value store", /^etcd_(?:debugging_)?mvcc_(?!.*(?:watch|events))/],
  ["Watches", /^etcd_debugging_(?:mvcc|server_watch)_/],
  ["Leases", /^etcd_debugging_(?:server_)?lease_/],
  [
    "Disk",
    /^etcd_(?:disk|snap|debugging_snap)_/,
    "Keelson does not write etcd's snapshot files, so the `snap` metrics measure database checkpoints and snapshots received from other members.",
  ],
  [
    "Network",
    /^etcd_network_/,
    "The labels `From`, `To`, `Local` and `Remote` contain member IDs. Peer metrics have no samples until the cluster has peers.",
  ],
  [
    "gRPC",
    /^grpc_/,
    "Calls through the JSON gateway are included. `grpc_server_handling_seconds` requires `--metrics=extensive`.",
  ],
  [
    "Member table",
    /^etcd_debugging_store_/,
    "In etcd, these metrics describe the v2 store, which contains the member list.",
  ],
  ["Process", /^(?:process|os)_/],
];

const ownGroups: readonly Group[] = [
  [
    "Cluster",
    /^keelson_(?:cluster_|(?:availability_)?condition|read_only|standby_|write_stall|leader_|peer_|data_comparisons|snapshots_|snapshot_(?:bytes|progress))/,
  ],
  ["Clients", /^keelson_(?:client|http|request|response|waiting|watch|certificate)_/],
  ["Storage", /^keelson_(?:wal|apply|database|scrub|key_index|disk|quota_(?:compactions|freed|alarms))_/],
  [
    "Backups",
    /^keelson_snapshot_/,
    "While authentication is enabled, the `destination` label contains the first 8 hexadecimal digits of the destination's SHA-256 hash. A KMS's `key_id` is hashed in the same way, and `file` names a certificate's role instead of its path.",
  ],
  ["Encryption at rest", /^keelson_encryption_/],
  ["Managed mode", /^keelson_managed_/, "These metrics are exported only in [managed mode](members.md)."],
  [
    "Quotas and fair scheduling",
    /^keelson_(?:quota|scheduler)/,
    "The labels do not identify prefixes or users. Use `keelson quota list` to see individual quotas.",
  ],
  [
    "Tracing",
    /^keelson_tracing_/,
    "These metrics are exported only while [tracing](monitoring.md#traces) is enabled. Spans are dropped because of the limits on callers (`rate_limit`), because the collector is too slow (`queue_full`), because it did not confirm them (`export_failed`), or because it refused them (`rejected`).",
  ],
  ["Runtime", /^keelson_(?:build|event_loop|heap|log_lines)_/],
];

/** All metrics that a member can export, sorted by name. */
export function allMetrics(): Declaration[] {
  return [
    ...createMetrics({ extensive: true }).catalogue.declarations,
    ...Object.entries(componentMetrics).map(([name, declared]) => ({ name, ...declared })),
  ].sort((left, right) => (left.name < right.name ? -1 : 1));
}

function groupOf({ name }: Declaration): Group {
  const group = [...etcdGroups, ...ownGroups].find(([, names]) => names.test(name));
  if (group === undefined) throw new Error(`metric ${name} matches no group in metrics/reference.ts`);
  return group;
}

function metricsPage(): string {
  const byGroup = Map.groupBy(allMetrics(), groupOf);
  const section = (group: Group): string[] => {
    const [title, , note] = group;
    const rows = byGroup
      .get(group)!
      .map(({ name, type, labelNames, help }) => [
        code(name),
        type,
        labelNames.map(code).join(", "),
        prose(help),
      ]);
    return [
      `### ${title}`,
      ...(note === undefined ? [] : [note]),
      table(["Metric", "Type", "Labels", "Description"], rows),
    ];
  };
  return pageOf([
    "# Metrics reference",
    generatedMark,
    "This page lists all Prometheus metrics that a member exports at `/metrics`. To set up scraping, alerts and the dashboard, see [Monitoring](monitoring.md).",
    "## etcd-compatible metrics",
    "These metrics have the same names, types, labels and histogram buckets as in etcd 3.7, so dashboards and alert rules written for etcd can use them. As in etcd, some metrics whose names end in `_total` are gauges. Keelson does not export the etcd metrics that describe the Go runtime, the Prometheus handler, the gRPC proxy, or the internal steps of bbolt commits and snapshot encoding.",
    ...etcdGroups.flatMap(section),
    "## Keelson metrics",
    "Metrics whose names start with `keelson_` have no equivalent in etcd.",
    ...ownGroups.flatMap(section),
  ]);
}

if (import.meta.main) await Bun.write(pagePath("metrics.md"), metricsPage());

/** Every condition has the same state in the status, in doctor, in the console, in the metric and in the alert rules. */
import { expect, test } from "bun:test";
import {
  type ConditionName,
  conditionTable,
  entryOf,
  isAboutAvailability,
} from "../../../src/base/domain/condition-table";
import { plainScreen } from "../../../src/command/framework/screen";
import { statusLines } from "../../../src/command/inspect/status";
import { Conditions } from "../../../src/console/pages/conditions";
import { conditionSamples } from "../../../src/metrics/conditions";
import type { ClusterView } from "../../../src/service/status/cluster-view";
import { isProblem, type Outcome, outcomeLabels } from "../../../src/service/status/conditions/list";
import { examineCluster } from "../../../src/service/status/doctor";
import { assessed, nowMs, type Situation, situations } from "../../../src/service/status/test-support";
import { alertRules, type Member, runRuleTests, seriesOf } from "./monitoring-files";

type Known = keyof typeof situations;
/** The last two are doctor's state, and all alerts that fire after an hour, without "Keelson". */
type Row = readonly [ConditionName, Known | Situation, Outcome, doctor: string, alerts: string];

/** These are derived from the members' figures. */
const derived: readonly Row[] = [
  ["quorum", "sound", "verified", "ok", ""],
  ["quorum", "four voters", "warning", "warn", ""],
  ["quorum", "a learner has not started", "warning", "warn", "MemberDown"],
  ["quorum", "one of five is down", "failed", "warn", "MemberDown VotersUnreachable"],
  ["quorum", "two voters", "failed", "warn", "NoRedundancy"],
  ["quorum", "two of three are down", "failed", "fail", "MemberDown NoLeader"],
  // No released alert has these triggers, and the general one must not start to fire for them.
  ["quorum", "one voter", "failed", "warn", ""],
  ["quorum", "lagging", "failed", "warn", ""],
  ["clients", "migration", "failed", "fail", ""],
  ["speed", "slow", "failed", "warn", ""],
  // Its alert waits for four hours.
  ["managed", "paused", "failed", "warn", ""],
  ["managed", "managed", "verified", "ok", ""],
  ["managed", "a surplus machine waits", "warning", "warn", "MemberWaiting"],
  ["managed", "below the intended size", "failed", "warn", "BelowIntendedSize"],
  ["alarms", "NOSPACE", "failed", "fail", "OutOfSpace"],
  ["alarms", "CORRUPT", "failed", "fail", "DataCorrupt"],
  ["clients", "stalled", "failed", "warn", "WritesStalled"],
  [
    "speed",
    { status: { fsyncP99Ms: 200, pace: { ...situations.slow.status.pace, stallMs: 0, fsyncP99Ms: 200 } } },
    "failed",
    "warn",
    "SlowDisk",
  ],
  ["speed", "two of three are down", "not-checked", "unknown", "MemberDown NoLeader"],
  ["ports", "two of three are down", "not-checked", "unknown", "MemberDown NoLeader"],
  ["ports", "client URL on loopback", "warning", "warn", ""],
  ["versions", "upgrade", "warning", "warn", ""],
  ["scrub", "damaged", "failed", "warn", "DatabaseDamaged"],
  ["scrub", "overdue scrub", "overdue", "warn", "ConditionOverdue"],
  ["disk", "fsync 9 ms", "verified", "ok", ""],
  ["disk", "fsync 10 ms", "warning", "warn", ""],
  ["disk", "fsync 101 ms", "warning", "warn", "SlowDisk"],
  ["disk", "no fsync", "warning", "fail", ""],
  ["space", "quota 79 %", "verified", "ok", ""],
  ["space", "quota 80 %", "failed", "warn", "ConditionFailed"],
  ["space", "quota 91 %", "failed", "warn", "QuotaAlmostFull"],
  ["space", "less than 1 GiB free", "failed", "warn", "ConditionFailed"],
  ["space", { status: { diskFreeShare: 0.11 } }, "verified", "ok", ""],
  ["space", { status: { diskFreeShare: 0.09 } }, "warning", "warn", "DiskAlmostFull"],
  ["space", { status: { diskFreeBytes: 1e8, diskFreeShare: 0.01 } }, "failed", "warn", "DiskAlmostFull"],
  ["quotas", "tenant quota", "warning", "warn", "TenantQuotaAlmostFull"],
  ["clock", "clock skew", "warning", "warn", ""],
  ["certificates", "certificate 30 days", "verified", "ok", ""],
  ["certificates", "certificate 29 days", "warning", "warn", ""],
  ["certificates", "certificate 20 days", "warning", "warn", "CertificateExpiring"],
  ["certificates", "certificate expired", "failed", "fail", "CertificateExpiring CertificateExpiryImminent"],
  [
    "certificates",
    { machine: { certificates: [{ file: "any name", atMs: nowMs - 1, ofClient: true }] } },
    "warning",
    "fail",
    "CertificateExpiring CertificateExpiryImminent",
  ],
  ["authentication", "certificate logins differ", "failed", "warn", "ConditionFailed"],
  ["descriptors", "few descriptors", "warning", "warn", ""],
  ["compaction", "compaction differs", "warning", "warn", ""],
  ["backup", "no backup", "warning", "warn", "BackupsNotScheduled"],
  ["backup", "backup overdue", "failed", "warn", "BackupOverdue"],
  ["backup", "backup failing", "failed", "warn", "BackupFailing"],
  ["encryption", "sound", "not-checked", "unknown", ""],
  ["encryption", "conversion fails", "warning", "warn", "EncryptionFailing"],
  ["encryption", "KMS unavailable", "failed", "warn", "EncryptionFailing"],
  [
    "encryption",
    {
      all: {
        encryption: {
          state: "encrypted",
          progress: 1,
          pending: [],
          problem: "Any text",
          masterKeyFailing: true,
        },
      },
    },
    "failed",
    "warn",
    "EncryptionFailing",
  ],
];

/** Only doctor runs these checks, because they contact an identity provider or read a stopped member's files. */
const ofDoctor = new Set(["issuers", "database", "log"]);

/** The remaining conditions are reported by a member, in any state. */
const reported = (Object.keys(conditionTable) as ConditionName[])
  .filter((name) => !ofDoctor.has(name) && !derived.some(([one]) => one === name))
  .flatMap((name) =>
    (
      [
        [{ state: "verified" }, "verified", "ok", ""],
        [{ state: "not-checked" }, "not-checked", "unknown", ""],
        [{ state: "failed", isAdvisory: true }, "warning", "warn", ""],
        [{ state: "not-checked", isOverdue: true }, "overdue", "warn", "ConditionOverdue"],
        [
          { state: "failed" },
          "failed",
          "warn",
          name === "standby" ? "StandbyNotFollowing" : "ConditionFailed",
        ],
      ] as const
    ).map(([result, ...expected]): Row => [
      name,
      { status: { conditions: [{ name, text: "Result.", ...result }] } },
      ...expected,
    ]),
  );

/** The members report this condition too, so it does not belong to `derived`. */
const unmanagedMembers: Row = [
  "shared-settings",
  { status: { waiting: [] }, hasManagedRecord: true },
  "failed",
  "warn",
  "ConditionFailed",
];

const rows = [...derived, ...reported, unmanagedMembers].map(([name, given, outcome, doctor, alerts]) => ({
  title: `${name} is ${outcome}${typeof given === "string" ? `: ${given}` : ""}`,
  name,
  outcome,
  doctor,
  alerts: alerts.match(/\w+/g) ?? [],
  ...assessed(typeof given === "string" ? situations[given] : given),
}));

/** What the members of the view export. `exported.ts` checks the names of these metrics against real members. */
function scraped(view: ClusterView, tested: string): Member[] {
  const { members, leader, conditions, alarms, managed, backupSchedule, quotas } = view;
  const voters = members.filter(({ learner }) => !learner);
  return members.map(({ id, status }): Member => {
    if (status === undefined) return { up: 0 };
    // The other conditions that are in order would only slow promtool down.
    const own = conditions.filter(
      (one) => (one.member ?? id) === id && (one.name === tested || isProblem(one)),
    );
    const entries = [
      ...conditionSamples(own)
        .filter(({ value }) => value === 1)
        .map(({ labels }) => [
          `keelson_${isAboutAvailability(labels) ? "availability_" : ""}condition{name="${labels.name}",state="${labels.state}"}`,
          1,
        ]),
      ...alarms.map(({ type }) => [`keelson_read_only{reason="${type}"}`, 1]),
      ...(managed?.waiting ?? []).map(({ reason }) => [`keelson_managed_waiting{reason="${reason}"}`, 1]),
    ];
    if (!derived.some(([name]) => name === tested)) return Object.fromEntries(entries);
    // All syncs are in one narrow bucket.
    const fsyncs = "etcd_disk_wal_fsync_duration_seconds_bucket";
    const seconds = status.fsyncP99Ms! / 1_000;
    return {
      ...Object.fromEntries(entries),
      up: 1,
      etcd_server_has_leader: Number(leader !== undefined),
      etcd_server_is_leader: Number(id === leader),
      keelson_cluster_voters: voters.length,
      keelson_cluster_reachable_voters: id === leader ? voters.filter((one) => one.status).length : undefined,
      keelson_managed_intended_size: managed?.size,
      keelson_managed_paused: managed && Number(managed.isPaused),
      keelson_write_stall_seconds: status.stall?.seconds,
      keelson_database_damaged: Number(status.isDamaged === true),
      [`${fsyncs}{le="${0.999 * seconds}"}`]: 0,
      [`${fsyncs}{le="${seconds}"}`]: "0+100x64",
      [`${fsyncs}{le="+Inf"}`]: "0+100x64",
      etcd_mvcc_db_total_size_in_bytes: status.databaseBytes,
      etcd_server_quota_backend_bytes: status.quotaBytes,
      keelson_disk_free_bytes: status.diskFreeBytes,
      keelson_disk_size_bytes: status.diskFreeBytes! / status.diskFreeShare!,
      'keelson_quota_usage_ratio_max{limit="keys"}': quotas?.length ? 0.9 : 0,
      keelson_certificate_expiry_days: (status.machine!.certificates[0]!.atMs - nowMs) / 86_400_000,
      keelson_snapshot_overdue: backupSchedule && Number(backupSchedule.overdue),
      keelson_snapshot_failing: backupSchedule && Number(backupSchedule.problem !== undefined),
      keelson_encryption_failing: Number(status.encryption?.problem !== undefined),
    };
  });
}

test.each(rows)("$title", ({ name, outcome, doctor, view, report }) => {
  const isUnhealthy = outcome === "failed" || outcome === "overdue";
  // Without a leader, the cluster is unhealthy because of the quorum condition, not this one.
  const isExplained = outcome === "not-checked" && report.leader === null;
  expect(report.verdict.kind === "healthy").toBe(!isUnhealthy && !isExplained);
  const checks = statusLines(report, plainScreen).find((line) => line.startsWith("Checks"))!;
  const problems = checks.matchAll(/\d+ (failed|overdue|warning)s? \((.*?)\)/g);
  const listedAs = problems.find(([, , names]) => names!.split(", ").includes(name))?.[1];
  expect(listedAs).toBe(isUnhealthy || outcome === "warning" ? outcome : undefined);

  expect<unknown>(examineCluster({ overview: report }).find(({ check }) => check === name)?.state).toBe(
    doctor,
  );

  const page = String(Conditions({ of: view.conditions, nowMs })).replaceAll(/(?:<[^>]*>|\s)+/g, " ");
  expect(page).toContain(` ${conditionTable[name].title} ${outcomeLabels[outcome]} `);

  const samples = conditionSamples(view.conditions).filter(({ labels }) => labels.name === name);
  expect(samples.filter(({ value }) => value === 1).map(({ labels }) => labels.state)).toEqual([outcome]);
});

test("the alert rules report these states, and no condition twice", () => {
  // Each row is a cluster of its own, so that one evaluation covers all.
  const namespaceOf = (at: number): string => `namespace="${at} ${rows[at]!.title}"`;
  const series = rows.map(({ view, name }, at) =>
    seriesOf(scraped(view, name), `job="keelson",${namespaceOf(at)}`, 64),
  );
  const check = {
    expr: 'group by (namespace, alertname) (ALERTS{alertstate="firing"})',
    eval_time: "64m",
    exp_samples: rows.flatMap(({ alerts }, at) =>
      alerts.map((alert) => ({ labels: `{${namespaceOf(at)},alertname="Keelson${alert}"}`, value: 1 })),
    ),
  };
  const all = { name: "all", series: Object.assign({}, ...series), checks: [check] };
  expect(runRuleTests([all], "4m")).toContain("SUCCESS");
});

test("the alerts that the table names exist", () => {
  const named = Object.keys(conditionTable).flatMap((name) => entryOf(name)!.alerts ?? []);
  expect(alertRules.map(({ alert }) => alert)).toEqual(
    expect.arrayContaining(named.map((one) => `Keelson${one}`)),
  );
});

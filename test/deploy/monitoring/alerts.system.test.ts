/** `promtool` unit tests: each case changes some series of a healthy cluster, and lists all alerts that then fire. */
import { expect, test } from "bun:test";
import { alertRules, firing, type Member, runRuleTests, seriesOf } from "./monitoring-files";

const fastSyncs = 'etcd_disk_wal_fsync_duration_seconds_bucket{le="0.008"}';
const repairs = 'keelson_managed_steps_total{step="repair-started"}';
const usage = (limit: string) => `keelson_quota_usage_ratio_max{limit="${limit}"}`;
const condition = (state: string) => `keelson_condition{name="log-scrub",state="${state}"}`;
const standby = (state: string) => `keelson_condition{name="standby",state="${state}"}`;
const refused = 'keelson_quota_refused_requests_total{limit="bytes"}';
const certificate = 'keelson_certificate_expiry_days{endpoint="peer",file="peer.crt"}';
const [overdue, failing, age, ageMax] = [
  "overdue",
  "failing",
  "recovery_point_age_seconds",
  "recovery_point_limit_seconds",
].map((name) => `keelson_snapshot_${name}{destination="d"}`) as [string, string, string, string];

const follower: Member = {
  up: 1,
  etcd_server_has_leader: 1,
  etcd_server_is_leader: 0,
  etcd_server_leader_changes_seen_total: 1,
  keelson_cluster_voters: 3,
  'keelson_write_stall_seconds{cause="log-sync"}': 0,
  [fastSyncs]: "0+100x250",
  'etcd_disk_wal_fsync_duration_seconds_bucket{le="0.256"}': "0+100x250",
  'etcd_disk_wal_fsync_duration_seconds_bucket{le="+Inf"}': "0+100x250",
  etcd_mvcc_db_total_size_in_bytes: 85,
  etcd_server_quota_backend_bytes: 100,
  'keelson_disk_free_bytes{directory="data"}': 11,
  'keelson_disk_size_bytes{directory="data"}': 100,
  'keelson_read_only{reason="nospace"}': 0,
  'keelson_read_only{reason="corrupt"}': 0,
  keelson_database_damaged: 0,
  [usage("bytes")]: 0.79,
  [refused]: 7,
  [overdue]: 0,
  [failing]: 0,
  [age]: 11,
  [ageMax]: 40,
  [certificate]: 22,
  keelson_managed_intended_size: 3,
  keelson_managed_paused: 0,
  [repairs]: 0,
};
const leader: Member = { ...follower, etcd_server_is_leader: 1, keelson_cluster_reachable_voters: 3 };
const down: Member = { up: 0 };
const waiting = (reason: string): Member => ({ up: 1, [`keelson_managed_waiting{reason="${reason}"}`]: 1 });

const withLeader = (changes: Member): Member[] => [{ ...leader, ...changes }, follower, follower];
const withFollower = (changes: Member): Member[] => [leader, { ...follower, ...changes }, follower];
const withAll = (changes: Member): Member[] => withLeader({}).map((member) => ({ ...member, ...changes }));
const sized = (voters: number, reachable = voters, intended = voters): Member[] =>
  withLeader({
    keelson_cluster_voters: voters,
    keelson_cluster_reachable_voters: reachable,
    keelson_managed_intended_size: intended,
  });

/** The name, the members, and by minute the alerts that fire, without "Keelson". */
const cases: readonly (readonly [string, readonly Member[], Readonly<Record<number, string>>])[] = [
  ["healthy", withLeader({}), { 245: "" }],
  ["no leader", [down, down, { ...follower, etcd_server_has_leader: 0 }], { 0: "", 1: "NoLeader" }],
  ["all down", [down, down, down], { 3: "NoLeader MemberDown" }],
  ["never formed", [waiting("unreachable")], { 14: "NoLeader", 15: "NoLeader MemberWaiting" }],
  ["one member without a leader", withFollower({ etcd_server_has_leader: 0 }), { 20: "" }],
  ["no targets", [], { 9: "", 10: "MetricsMissing" }],
  ["the leader is not scraped", [down, follower, follower], { 2: "", 3: "MemberDown", 20: "MemberDown" }],
  ["2 of 3", sized(3, 2), { 4: "", 5: "VotersUnreachable", 10: "VotersUnreachable NoRedundancy" }],
  ["4 of 5", sized(5, 4), { 20: "VotersUnreachable" }],
  ["3 of 5", sized(5, 3), { 10: "VotersUnreachable NoRedundancy" }],
  ["two members", sized(2), { 9: "", 10: "NoRedundancy" }],
  ["a single member", sized(1), { 20: "" }],
  ["churn", withFollower({ etcd_server_leader_changes_seen_total: "1+1x30" }), { 5: "", 15: "LeaderChurn" }],
  ["rolling restart", withFollower({ etcd_server_leader_changes_seen_total: "7 7 1 2 3+0x20" }), { 12: "" }],
  [
    "stall",
    withFollower({ 'keelson_write_stall_seconds{cause="log-sync"}': 6 }),
    { 0: "", 1: "WritesStalled" },
  ],
  ["failed condition", withFollower({ [condition("failed")]: 1 }), { 4: "", 5: "ConditionFailed" }],
  ["old evidence", withFollower({ [condition("overdue")]: 1 }), { 14: "", 15: "ConditionOverdue" }],
  ["not due", withAll({ [condition("not-checked")]: 1, [condition("failed")]: 0 }), { 20: "" }],
  ["advisory condition", withAll({ [condition("warning")]: 1 }), { 20: "" }],
  ["slow disk", withFollower({ [fastSyncs]: "0+90x30" }), { 10: "", 11: "SlowDisk" }],
  ["quota", withFollower({ etcd_mvcc_db_total_size_in_bytes: 91 }), { 9: "", 10: "QuotaAlmostFull" }],
  ["no quota", withAll({ etcd_server_quota_backend_bytes: -1 }), { 20: "" }],
  ["disk", withFollower({ 'keelson_disk_free_bytes{directory="data"}': 9 }), { 9: "", 10: "DiskAlmostFull" }],
  ["NOSPACE", withAll({ 'keelson_read_only{reason="nospace"}': 1 }), { 0: "", 1: "OutOfSpace" }],
  ["CORRUPT", withAll({ 'keelson_read_only{reason="corrupt"}': 1 }), { 0: "DataCorrupt" }],
  ["frozen by a migration", withAll({ 'keelson_read_only{reason="frozen"}': 1 }), { 20: "" }],
  ["damage", withFollower({ keelson_database_damaged: 1 }), { 4: "", 5: "DatabaseDamaged" }],
  ["tenant at 80 %", withAll({ [usage("bytes")]: 0.8 }), { 9: "", 10: "TenantQuotaAlmostFull" }],
  ["tenant near its rate", withAll({ [usage("requestsPerSecond")]: 0.9 }), { 20: "" }],
  ["refusals", withFollower({ [refused]: "0+5x30" }), { 10: "", 11: "TenantThrottled" }],
  ["one burst of refusals", withFollower({ [refused]: "0 0 900+0x30" }), { 5: "", 12: "" }],
  ["overdue", withAll({ [overdue]: 1 }), { 4: "", 5: "BackupOverdue" }],
  [
    "standby behind",
    withLeader({ [standby("failed")]: 1 }),
    { 1: "", 2: "StandbyNotFollowing", 20: "StandbyNotFollowing" },
  ],
  [
    "standby follows, but was not compared",
    withLeader({ [standby("overdue")]: 1 }),
    { 14: "", 15: "ConditionOverdue" },
  ],
  [
    "standby follows",
    withAll({ [standby("failed")]: 0, 'keelson_read_only{reason="standby"}': 1 }),
    { 20: "" },
  ],
  ["slow archive", withAll({ [age]: "11+60x30" }), { 2: "", 3: "RecoveryPointTooOld" }],
  ["a member without news of the archive", withFollower({ [age]: "11+60x30" }), { 20: "" }],
  ["failing", withLeader({ [failing]: 1 }), { 14: "", 15: "BackupFailing" }],
  [
    "no backups",
    withAll({ [overdue]: undefined, [failing]: undefined }),
    { 59: "", 60: "BackupsNotScheduled" },
  ],
  ["20 days", withFollower({ [certificate]: 20 }), { 59: "", 60: "CertificateExpiring" }],
  ["expired", withFollower({ [certificate]: -1 }), { 4: "", 5: "CertificateExpiryImminent" }],
  ["KMS outage", withFollower({ keelson_encryption_failing: 1 }), { 9: "", 10: "EncryptionFailing" }],
  ["encrypted", withAll({ 'keelson_encryption_state{state="encrypted"}': 1 }), { 245: "" }],
  [
    "encrypting",
    withFollower({ 'keelson_encryption_state{state="encrypting"}': 1 }),
    { 239: "", 240: "EncryptionIncomplete" },
  ],
  ["3 voters, 5 intended", sized(3, 3, 5), { 14: "", 15: "BelowIntendedSize" }],
  ["a follower's stale size", withFollower({ keelson_managed_intended_size: 5 }), { 20: "" }],
  ["back-off", withLeader(waiting("back-off")), { 14: "", 15: "MemberWaiting" }],
  ["removed by scaling", [...withLeader({}), waiting("removed")], { 20: "" }],
  [
    "repairs under two leaders",
    [{ ...leader, [repairs]: "0+0x9 1+0x9 2+0x30" }, { ...follower, [repairs]: "0+0x29 1+0x20" }, follower],
    { 29: "", 30: "RepeatedRepairs" },
  ],
  ["paused", withAll({ keelson_managed_paused: 1, ...waiting("paused") }), { 239: "", 240: "PausedTooLong" }],
];

const alertsOf = (names: string): string[] => names.match(/\w+/g)?.map((name) => `Keelson${name}`) ?? [];

test("each alert fires when it should, and no other does", () => {
  const tests = cases.map(([name, members, expected]) => ({
    name,
    series: seriesOf(members),
    checks: Object.entries(expected).map(([minute, names]) => firing(Number(minute), alertsOf(names))),
  }));
  expect(runRuleTests(tests)).toContain("SUCCESS");
  const covered = cases.flatMap(([, , expected]) => Object.values(expected).flatMap(alertsOf));
  expect(new Set(covered)).toEqual(new Set(alertRules.map(({ alert }) => alert)));
});

test("a healthy cluster does not hide another, and etcd's jobs are ignored", () => {
  const beside = (target: string, alerts: string) => ({
    name: target,
    series: { ...seriesOf(withLeader({})), ...seriesOf([{ up: 1, etcd_server_has_leader: 0 }], target) },
    checks: [firing(2, alertsOf(alerts))],
  });
  const tests = [
    beside('job="keelson",namespace="b"', "NoLeader"),
    beside('job="other-keelson",namespace="a"', "NoLeader"),
    beside('job="etcd",namespace="a"', ""),
  ];
  expect(runRuleTests(tests)).toContain("SUCCESS");
});

test("a wrong expectation fails", () => {
  const tests = [{ name: "wrong", series: seriesOf([down]), checks: [firing(2, [])] }];
  expect(() => runRuleTests(tests)).toThrow("KeelsonNoLeader");
});

import { expect, test } from "bun:test";
import type { ClusterReport } from "./report";
import { measuredConditions } from "./conditions/measured";
import { judge } from "./verdict";
import { judgeSpace } from "./conditions/rules";
import { examineCluster, findingOf } from "./doctor";

const time = "2030-01-10T00:00:00Z";
const ids = ["1", "2", "3"];
const figures = {
  version: "0.8.0",
  settingsHash: "a",
  uptimeSeconds: 1,
  lagEntries: 0,
  clockAheadMs: 0,
  keys: 1,
  databaseBytes: 100,
  quotaBytes: 1_000,
  diskFreeBytes: 2 ** 40,
  requestsPerSecond: 0,
  requestP99Ms: 1,
  fsyncP99Ms: 1,
  reaches: ids,
  openWithoutTls: false,
  encryption: { state: "off" as const, progress: 1, pending: [] },
};
const machine = {
  openFiles: 50,
  openFilesMax: 65_536,
  autoCompaction: true,
  syncs: true,
  fsyncP99Ms: 1,
  certificates: [{ file: "a.crt", expiresAt: "2031-01-01T00:00:00Z", ofClient: false }],
};
type Change = Partial<typeof figures & typeof machine & ClusterReport>;

/** The report of a healthy cluster, with `change` applied to the cluster or to m2. */
function reportWith(change: Change): ClusterReport {
  const members = ids.map((id) => {
    const own = id === "2" ? change : {};
    return {
      id,
      name: `m${id}`,
      learner: false,
      role: id === "1" ? ("leader" as const) : ("follower" as const),
      state: "in-sync" as const,
      peerUrls: [`http://m${id}:2380`],
      clientUrls: [`http://m${id}:2379`],
      figures: { ...figures, ...own },
      machine: { ...machine, ...own },
    };
  });
  const report: Omit<ClusterReport, "conditions"> = {
    clusterId: "c",
    memberId: "1",
    time,
    leader: "1",
    term: "2",
    revision: "9",
    featureLevel: 9,
    compactedRevision: null,
    compactedAt: null,
    verdict: { kind: "healthy", word: "", label: "", sentence: "", reasons: [] },
    members,
    alarms: [],
    deployment: change.managed === undefined ? "static" : "managed",
    backupSchedule: null,
    lastBackup: { takenAt: time, revision: "9", place: "here", inDataDirectory: false },
    events: [],
    ...change,
  };
  return { ...report, conditions: measuredConditions(report) };
}

function problemsWith(change: Change): string {
  return examineCluster({ overview: reportWith(change), problems: [] })
    .filter(({ text }) => text !== "Encryption at rest is disabled.")
    .flatMap(({ state, text }) => (state === "ok" ? [] : `${state}: ${text}`))
    .join("\n");
}

test.each<[Change, string]>([
  [{}, ""],
  [{ fsyncP99Ms: 80 }, "warn: The fsync latency on m2 is 80 ms (p99)."],
  [{ fsyncP99Ms: 19 }, "warn: The fsync latency on m2 is 19 ms (p99)."],
  [{ syncs: false }, "fail: fsync is disabled on m2: a power failure can lose acknowledged writes."],
  [{ clockAheadMs: -3_000 }, "warn: The clock on m1 is 3.0 s ahead of m2."],
  [{ reaches: ["1"] }, "warn: m2 cannot reach m3 at http://m3:2380."],
  [
    { certificates: [{ file: "a.crt", expiresAt: "2030-01-08T00:00:00Z", ofClient: false }] },
    "fail: a.crt on m2 expired 2 d ago.",
  ],
  [{ openWithoutTls: true }, "warn: Remote clients can connect to m2 without TLS."],
  [{ version: "0.9.0" }, "warn: 0.8.0 on m1, m3; 0.9.0 on m2."],
  [{ openFiles: 60_000 }, "warn: m2 uses 60,000 of 65,536 file descriptors."],
  [{ autoCompaction: false }, "warn: Automatic compaction is disabled on m2."],
  [
    { databaseBytes: 900 },
    "warn: The database on m2 uses 900 B (90 % of its quota); the disk has 1.00 TiB free.",
  ],
  [{ alarms: [{ type: "nospace", member: "2" }] }, "fail: A NOSPACE alarm is active for m2."],
  [
    { alarms: [{ type: "corrupt", member: "006b65656c736f6e" }] },
    "fail: Frozen by a migration: writes are rejected.",
  ],
  [{ quotas: [] }, ""],
  [
    { quotas: [{ quota: "q", state: "warning", text: "Quota on q is at 90 %" }] },
    "warn: Quota on q is at 90 %.",
  ],
  [{ featureLevel: 9 }, "warn: 0.8.0 on m1, m3; 0.8.0 (feature level 9) on m2."],
  [
    {
      verdict: {
        kind: "read-only",
        cause: "migration",
        word: "Migration",
        label: "Migration",
        sentence: "Read-only.",
        reasons: [],
      },
    },
    "fail: Migration: Read-only.\nunknown: Latency is not judged while writes fail.",
  ],
  [
    { lastBackup: { takenAt: time, revision: "9", place: "stored on m1", inDataDirectory: true } },
    "warn: The latest snapshot is 0 s old, stored on m1. It is in the data directory, and would be lost with it.",
  ],
  [{ time: "2030-01-13T00:00:00Z" }, "warn: The latest snapshot is 3 d old, here."],
  [{ time: "2030-01-13T00:00:00Z", backupSchedule: { overdue: false } }, ""],
])("doctor finds %j", (change, text) => expect(problemsWith(change)).toBe(text));

test("doctor recommends a quota that fits the disk, and warns about one that does not", () => {
  const gibibyte = 1024 ** 3;
  const advice =
    "The recommended maximum quota for this disk is 10.0 GiB (--quota-backend-bytes=10737418240).";
  const judged = (quotaBytes: number) =>
    findingOf(
      judgeSpace("m1", { databaseBytes: 2 * gibibyte, quotaBytes, diskFreeBytes: 29 * gibibyte }, "static"),
    );
  expect(judged(8 * gibibyte)).toMatchObject({ state: "ok", text: expect.stringContaining(advice) });
  for (const quotaBytes of [2 * gibibyte, 32 * gibibyte])
    expect(judged(quotaBytes)).toMatchObject({ state: "warn", fix: expect.stringContaining(advice) });
});

const healthy = "healthy: Can lose 1 of 3 voting members.";
const expired = (file: string, ofClient = false): Change => ({
  certificates: [{ file, expiresAt: "2030-01-08T00:00:00Z", ofClient }],
});

test.each<[Change, string]>([
  [{ diskFreeBytes: 1e8 }, "at-risk: m2 has less than 1 GiB of free disk space."],
  [{ databaseBytes: 810 }, "at-risk: m2 is using 81 % of its database quota."],
  [{ backupSchedule: { overdue: true } }, "at-risk: The scheduled backup is overdue."],
  [
    { backupSchedule: { overdue: false, problem: "failing" } },
    "at-risk: Scheduled backups or log archiving are failing.",
  ],
  [expired("a.crt"), "at-risk: a.crt on m2 expired 2 d ago."],
  [expired("client certificate of web", true), healthy],
  [{ fsyncP99Ms: 19, clockAheadMs: 900, lastBackup: null }, healthy],
])("the verdict and doctor derive %j from the same conditions", (change, verdict) => {
  const report = reportWith(change);
  const { conditions } = report;
  const members = report.members.map(({ id, name, learner }) => ({
    id,
    name,
    learner,
    ageMs: 0,
    silentMs: undefined,
    leader: "1",
  }));
  const { kind, sentence } = judge({ self: "1", members, alarms: [], conditions });
  expect(`${kind}: ${sentence}`).toBe(verdict);
  expect(problemsWith(change)).not.toBe("");
});

test("doctor does not warn about an addition by name, unless it is held up or other members are missing", () => {
  const problems = (size: number, reason: string) => {
    const waiting = [{ reason, message: "Waiting." }];
    return problemsWith({
      managed: { size, voters: 3, adding: 1, paused: false, shrinking: false, waiting },
    });
  };
  expect(problems(4, "missing-members") + problems(4, "catching-up")).toBe("");
  expect(problems(4, "disk")).toStartWith("warn: The intended size is 4");
  expect(problems(5, "missing-members")).toStartWith("warn: The intended size is 5");
});

test("doctor claims no tolerance while the followers cannot reach each other", () => {
  const report = reportWith({ reaches: ["1"] });
  const members = report.members.map((one) => ({ ...one, figures: { ...one.figures!, uptimeSeconds: 60 } }));
  expect(examineCluster({ overview: { ...report, members } })[0]).toMatchObject({
    state: "warn",
    text: expect.stringContaining("Can lose 0 of 3 voting members. The connection between m2 and m3 is down"),
  });
});

test("a standby is advised neither to limit its history nor to delete keys", () => {
  const change: Change = {
    standby: { state: "following" },
    databaseBytes: 900,
    alarms: [{ type: "nospace", member: "2" }],
  };
  const members = reportWith(change).members.map((member) => ({
    ...member,
    machine: { ...machine, autoCompaction: false },
  }));
  const findings = examineCluster({ overview: reportWith({ ...change, members }), problems: [] });
  expect(JSON.stringify(findings)).toContain("Raise --quota-backend-bytes");
  expect(JSON.stringify(findings)).not.toMatch(/auto-compaction-retention|delete them/);
});

test("several slow disks share one sentence, the slowest first", () => {
  const members = reportWith({}).members.map((member, at) => ({
    ...member,
    figures: { ...figures, fsyncP99Ms: [20, 1, 80][at]! },
  }));
  expect(problemsWith({ members })).toBe("warn: The fsync latency (p99) is 80 ms on m3 and 20 ms on m1.");
});

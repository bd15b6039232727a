/** A sound cluster of three members, and the situations in which its conditions are tested. */
import type { ManagedState } from "../managed/state";
import { fullVisibility } from "./activity/visibility";
import { assess } from "./assess";
import type { ViewFacts } from "./cluster-view";
import type { MemberView } from "./member-state";
import type { Machine, MemberStatus } from "./member-status";
import { reportOf } from "./report";

export const nowMs = Date.UTC(2030, 0, 10);
const dayMs = 86_400_000;
const gibibyte = 1024 ** 3;

/** `status`, `machine` and `member` change m2, and `all` the status of every member. */
export interface Situation {
  readonly size?: number;
  readonly down?: readonly number[];
  readonly all?: Partial<MemberStatus>;
  readonly status?: Partial<MemberStatus>;
  readonly machine?: Partial<Machine>;
  readonly member?: Partial<MemberView>;
  readonly cluster?: Partial<ViewFacts>;
  readonly isMigrationTarget?: boolean;
  readonly hasManagedRecord?: boolean;
}

const idOf = (number: number): string => String(number).padStart(16, "0");

function memberOf(number: number, numbers: readonly number[], situation: Situation): MemberView {
  const { down = [], all, cluster } = situation;
  const own = number === 2 ? situation : {};
  const reached = numbers.filter((other) => other !== number && !down.includes(other));
  const machine: Machine = {
    openFiles: 50,
    openFilesMax: 65_536,
    autoCompaction: true,
    syncs: true,
    fsyncP99Ms: 1,
    certificates: [{ file: "a.crt", atMs: nowMs + 365 * dayMs, ofClient: false }],
    settings: { "election-timeout": "1000" },
    ...own.machine,
  };
  const status = {
    id: idOf(number),
    role: number === 1 ? "leader" : "follower",
    leader: cluster && "leader" in cluster ? cluster.leader : idOf(1),
    version: "1.0.0",
    settingsHash: "a",
    posture: { clientTls: true, peerTls: true, adminToken: false, loopbackOnly: false },
    uptimeMs: 60_000,
    keys: 1,
    databaseBytes: gibibyte,
    quotaBytes: 10 * gibibyte,
    diskFreeBytes: 100 * gibibyte,
    diskFreeShare: 0.5,
    isDiskFull: false,
    encryption: { state: "off", progress: 1, pending: [] },
    acceptsCertificates: true,
    fsyncP99Ms: 1,
    roundTripsMs: Object.fromEntries(reached.map((other) => [idOf(other), 1])),
    followers: [],
    alarms: cluster?.alarms ?? [],
    conditions: [],
    machine,
    ...all,
    ...own.status,
  } as MemberStatus;
  return {
    id: idOf(number),
    name: `m${number}`,
    learner: false,
    peerUrls: [`https://m${number}:2380`],
    clientUrls: [`https://m${number}:2379`],
    newestLevel: 7,
    lagEntries: 0,
    lagMs: 0,
    skewMs: 0,
    ...(down.includes(number)
      ? { status: undefined, ageMs: undefined, silentMs: 9_000 }
      : { status, ageMs: 0, silentMs: undefined }),
    ...own.member,
  };
}

/** The view of m1, and the thorough report that it gives to root. */
export function assessed(situation: Situation) {
  const { size = 3, cluster, isMigrationTarget = false, hasManagedRecord = false } = situation;
  const numbers = Array.from({ length: size }, (_, at) => at + 1);
  const members = numbers.map((number) => memberOf(number, numbers, situation));
  const facts: ViewFacts = {
    clusterId: idOf(99),
    self: idOf(1),
    leader: idOf(1),
    term: 2,
    revision: 9,
    compactedRevision: -1,
    compactedAtMs: undefined,
    featureLevel: 7,
    members,
    removedMembers: 0,
    alarms: [],
    lastBackup: {
      takenAtMs: nowMs,
      revision: 9,
      place: "in a scheduled destination",
      scheduled: true,
      inDataDirectory: false,
    },
    backupSchedule: { overdue: false },
    deployment: cluster?.managed === undefined ? "static" : "managed",
    quotas: [],
    events: [],
    ...cluster,
  };
  const machines = new Map(
    members.flatMap(({ id, status }) => (status?.machine ? [[id, status.machine]] : [])),
  );
  const examination = { machines };
  const sight = fullVisibility;
  const circumstances = { isAuthEnabled: true, isMigrationTarget, hasManagedRecord };
  const view = assess(facts, { nowMs, examination, sight, ...circumstances });
  return { view, report: reportOf(view, nowMs, examination) };
}

function managed(changes: Partial<ManagedState>): Situation {
  const members = ["m1", "m2", "m3"].map((name) => ({ name, state: "voter" as const, clientUrls: [] }));
  const state = { size: 3, isPaused: false, isShrinking: false, voters: 3, members };
  return {
    cluster: { managed: { ...state, expected: [], excluded: [], waiting: [], steps: [], ...changes } },
  };
}

const certificate = (file: string, days: number, ofClient = false): Situation => ({
  machine: { certificates: [{ file, atMs: nowMs + days * dayMs, ofClient }] },
});
const alarm = (type: "nospace" | "corrupt", member: string): Situation => ({
  cluster: { alarms: [{ type, member }] },
});
const encrypted = { state: "encrypted", progress: 1, masterKeyId: "a", masterKeyVerified: true } as const;
const encryption = (changes: Partial<MemberStatus["encryption"]>): Situation => ({
  all: { encryption: { ...encrypted, pending: [] } },
  status: { encryption: { ...encrypted, pending: [], ...changes } },
  cluster: { backupSchedule: { overdue: false, encrypted: true } },
});
const pace = {
  requestP99Ms: 5,
  fsyncP99Ms: 1,
  stallMs: 900,
  roundTripMs: 1,
  cpuPercent: 5,
  requestsPerSecond: 9,
};
const failure = { state: "failed", text: "Result.", remedy: "Remedy." } as const;

export const situations = {
  sound: {},
  "one of three is down": { down: [3] },
  "one of five is down": { size: 5, down: [5] },
  "two of three are down": { down: [2, 3], cluster: { leader: undefined } },
  election: { cluster: { leader: undefined } },
  fenced: { status: { isFenced: true } },
  lagging: { member: { lagMs: 6_000 } },
  "followers are cut off": { status: { roundTripsMs: { [idOf(1)]: 1 } } },
  "one voter": { size: 1 },
  "two voters": { size: 2 },
  "four voters": { size: 4 },
  "a learner has not started": { size: 4, down: [2], member: { learner: true, name: "" } },
  managed: managed({}),
  paused: managed({ isPaused: true }),
  "below the intended size": managed({ size: 5 }),
  "a surplus machine waits": managed({ waiting: [{ reason: "no-place", message: "m4 waits" }] }),
  NOSPACE: { ...alarm("nospace", idOf(2)), status: { isDiskFull: true } },
  CORRUPT: alarm("corrupt", idOf(2)),
  frozen: alarm("corrupt", "006b65656c736f6e"),
  migration: { isMigrationTarget: true },
  stalled: { status: { stall: { cause: "log-sync", seconds: 6 } } },
  damaged: { status: { isDamaged: true, conditions: [{ name: "scrub", ...failure }] } },
  "deleted files": {
    status: {
      hasLostData: true,
      stall: { cause: "log-sync", seconds: 6 },
      conditions: [{ name: "restart-files", ...failure }],
    },
  },
  "foreign peers": { down: [3], status: { conditions: [{ name: "peers", ...failure }] } },
  slow: { status: { pace } },
  "client URL on loopback": { member: { clientUrls: ["https://127.0.0.1:2379"] } },
  upgrade: { status: { version: "1.1.0" } },
  "settings differ": {
    status: { settingsHash: "b", conditions: [{ name: "shared-settings", ...failure, isAdvisory: true }] },
    machine: { settings: { "election-timeout": "500" } },
  },
  "issuer unreachable": {
    status: { conditions: [{ name: "issuer-keys", ...failure, isAdvisory: true }] },
    machine: { issuers: [{ name: "idp", problem: "connection refused" }] },
  },
  "overdue scrub": {
    status: { conditions: [{ name: "scrub", ...failure, state: "not-checked", isOverdue: true }] },
  },
  "fsync 9 ms": { status: { fsyncP99Ms: 9 } },
  "fsync 10 ms": { status: { fsyncP99Ms: 10 } },
  "fsync 101 ms": { status: { fsyncP99Ms: 101 } },
  "no fsync": { machine: { syncs: false } },
  "quota 79 %": { status: { databaseBytes: 7.9 * gibibyte } },
  "quota 80 %": { status: { databaseBytes: 8 * gibibyte } },
  "quota 91 %": { status: { databaseBytes: 9.1 * gibibyte } },
  "less than 1 GiB free": { status: { diskFreeBytes: gibibyte - 1 } },
  "the quota exceeds the disk": { status: { diskFreeBytes: 2 * gibibyte } },
  "tenant quota": { cluster: { quotas: [{ quota: "q", state: "warning", text: "Quota on q is at 90 %" }] } },
  "clock skew": { member: { skewMs: 900 } },
  "certificate 30 days": certificate("a.crt", 30),
  "certificate 29 days": certificate("a.crt", 29),
  "certificate 20 days": certificate("a.crt", 20),
  "certificate expired": certificate("a.crt", -2),
  "client certificate expired": certificate("client certificate of web", -2, true),
  "no TLS": {
    status: { posture: { clientTls: false, peerTls: true, adminToken: false, loopbackOnly: false } },
  },
  "shared CA": { machine: { sharedCa: { risk: "Risk.", fix: "Fix." } } },
  "certificate logins differ": { status: { acceptsCertificates: false } },
  "few descriptors": { machine: { openFiles: 60_000 } },
  "compaction differs": { machine: { autoCompaction: false } },
  "backup overdue": { cluster: { backupSchedule: { overdue: true, recoveryPointAgeMs: 90_000 } } },
  "backup failing": { cluster: { backupSchedule: { overdue: false, problem: "failing" } } },
  "no backup": { cluster: { backupSchedule: undefined, lastBackup: undefined } },
  "snapshot in the data directory": {
    cluster: {
      backupSchedule: undefined,
      lastBackup: { takenAtMs: nowMs, revision: 9, place: "stored on m1", inDataDirectory: true },
    },
  },
  encrypted: encryption({}),
  encrypting: encryption({ state: "encrypting", progress: 0.5 }),
  "KMS unavailable": encryption({ problem: "master key: down", masterKeyFailing: true }),
  "conversion fails": encryption({ problem: "log: disk full" }),
} satisfies Record<string, Situation>;

/** The state of the cluster as JSON. REST returns it, and `conditions/` reads it. */
import type { ScheduleReport } from "../../backup/health";
import type { ListedCondition } from "../../base/domain/condition";
import { isAboutAvailability } from "../../base/domain/condition-table";
import { type ManagedSummary, managedSummaryOf } from "../managed/state";
import type { Deployment } from "../deployment/advice";
import type { ClusterView, ViewFacts } from "./cluster-view";
import type { EncryptionReport } from "./encryption";
import type { BackupPlace } from "../snapshots/last-backup";
import { isFresh, type MemberRole, type MemberState, type MemberView, roleOf, stateOf } from "./member-state";
import type { Machine } from "./member-status";
import type { QuotaReport } from "./quota-findings";
import type { ClusterEvent } from "./recent-events";
import type { Verdict } from "./verdict";
import type { StandbyStatus } from "../standby/status";

/** Commands also read the report of the previous release, so a new field is optional for one release. */
export interface ClusterReport {
  readonly clusterId: string;
  readonly label?: NonNullable<ClusterView["label"]>;
  readonly memberId: string;
  readonly time: string;
  readonly leader: string | null;
  readonly term: string;
  readonly revision: string;
  readonly featureLevel: number;
  readonly compactedRevision: string | null;
  readonly compactedAt: string | null;
  readonly verdict: Omit<Verdict, "reasons" | "remedies"> & { reasons: string[] };
  readonly conditions: ListedCondition[];
  readonly members: MemberReport[];
  readonly alarms: ClusterView["alarms"][number][];
  readonly deployment: Deployment;
  readonly standby?: StandbyStatus;
  readonly managed?: ManagedSummary;
  readonly backupSchedule: ScheduleReport | null;
  readonly lastBackup: (BackupPlace & { takenAt: string; revision: string }) | null;
  readonly quotas?: QuotaReport[];
  readonly events: (Pick<ClusterEvent, "seenBy" | "text"> & { time: string; level: EventLevel })[];
}

const eventLevels = { ok: "info", muted: "info", warn: "warn", bad: "error" } as const;
type EventLevel = (typeof eventLevels)[ClusterEvent["tone"]];

export interface MemberReport {
  readonly id: string;
  readonly name: string;
  readonly learner: boolean;
  readonly role: MemberRole;
  readonly state: MemberState;
  readonly fenced?: boolean;
  readonly peerUrls: string[];
  readonly clientUrls: string[];
  /** Null if the member is unreachable. */
  readonly figures: Figures | null;
  readonly machine?: Omit<Machine, "fsyncP99Ms" | "certificates"> & {
    fsyncP99Ms: number | null;
    certificates: { file: string; expiresAt: string; ofClient: boolean }[];
  };
}

export interface Figures {
  readonly version: string;
  /** Absent while the member is not connected. */
  readonly featureLevel?: number;
  readonly settingsHash: string;
  readonly uptimeSeconds: number;
  readonly lagEntries: number;
  readonly clockAheadMs: number;
  readonly keys: number;
  readonly databaseBytes: number;
  readonly quotaBytes: number | null;
  readonly diskFreeBytes: number | null;
  readonly diskFreeShare?: number;
  readonly requestsPerSecond: number | null;
  readonly requestP99Ms: number | null;
  readonly fsyncP99Ms: number | null;
  readonly reaches: string[];
  readonly openWithoutTls: boolean;
  readonly encryption: Omit<EncryptionReport, "dataKeyCreatedAtMs"> & { dataKeyCreatedAt?: string };
}

const iso = (atMs: number): string => new Date(atMs).toISOString();
const rounded = (value: number | undefined): number | null =>
  value === undefined ? null : Number(value.toPrecision(3));

function encryptionOf({ dataKeyCreatedAtMs, ...report }: EncryptionReport) {
  return {
    ...report,
    ...(dataKeyCreatedAtMs !== undefined && { dataKeyCreatedAt: iso(dataKeyCreatedAtMs) }),
  };
}

function figuresOf(member: MemberView): Figures | null {
  const { status } = member;
  if (status === undefined || !isFresh(member)) return null;
  return {
    version: status.version,
    ...(member.newestLevel !== undefined && { featureLevel: member.newestLevel }),
    settingsHash: status.settingsHash,
    uptimeSeconds: Math.round(status.uptimeMs / 1_000),
    lagEntries: member.lagEntries ?? 0,
    clockAheadMs: Math.round(member.skewMs ?? 0),
    keys: status.keys,
    databaseBytes: status.databaseBytes,
    quotaBytes: status.quotaBytes ?? null,
    diskFreeBytes: status.diskFreeBytes ?? null,
    ...(status.diskFreeShare !== undefined && { diskFreeShare: status.diskFreeShare }),
    requestsPerSecond: rounded(status.requestsPerSecond),
    requestP99Ms: rounded(status.requestP99Ms),
    fsyncP99Ms: rounded(status.fsyncP99Ms),
    reaches: Object.keys(status.roundTripsMs),
    openWithoutTls: !status.posture.loopbackOnly && !status.posture.clientTls,
    encryption: encryptionOf(status.encryption),
  };
}

export function memberReportOf(member: MemberView, view: ViewFacts, machine?: Machine): MemberReport {
  const { id, name, learner } = member;
  return {
    id,
    name,
    learner,
    role: roleOf(member, view),
    state: stateOf(member, view),
    ...(isFresh(member) && member.status?.isFenced === true && { fenced: true }),
    peerUrls: [...member.peerUrls],
    clientUrls: [...member.clientUrls],
    figures: figuresOf(member),
    ...(machine && {
      machine: {
        ...machine,
        fsyncP99Ms: rounded(machine.fsyncP99Ms),
        certificates: machine.certificates.map(({ atMs, ...one }) => ({ ...one, expiresAt: iso(atMs) })),
      },
    }),
  };
}

/** The additional results of a thorough report. */
export interface Examination {
  readonly machines?: ReadonlyMap<string, Machine> | undefined;
  readonly isBackupChecked?: boolean;
}

export type ReportFacts = Omit<ClusterReport, "conditions" | "verdict">;

export function reportedFacts(
  view: ViewFacts,
  nowMs: number,
  { machines, isBackupChecked = true }: Examination,
): ReportFacts {
  const { lastBackup, compactedRevision: compacted, compactedAtMs } = view;
  return {
    clusterId: view.clusterId,
    ...(view.label && { label: view.label }),
    memberId: view.self,
    time: iso(nowMs),
    leader: view.leader ?? null,
    term: String(view.term),
    revision: String(view.revision),
    featureLevel: view.featureLevel,
    compactedRevision: compacted < 0 ? null : String(compacted),
    compactedAt: compactedAtMs === undefined ? null : iso(compactedAtMs),
    members: view.members.map((member) => memberReportOf(member, view, machines?.get(member.id))),
    alarms: [...view.alarms],
    deployment: view.deployment,
    ...(view.standby && { standby: view.standby }),
    ...(view.managed && { managed: managedSummaryOf(view.managed) }),
    backupSchedule:
      view.backupSchedule === undefined
        ? null
        : { ...view.backupSchedule, ...(!isBackupChecked && { checkUnfinished: true }) },
    lastBackup:
      lastBackup === undefined
        ? null
        : {
            takenAt: iso(lastBackup.takenAtMs),
            revision: String(lastBackup.revision),
            place: lastBackup.place,
            inDataDirectory: lastBackup.inDataDirectory,
            ...(lastBackup.scheduled && { scheduled: true }),
          },
    ...(view.quotas && { quotas: [...view.quotas] }),
    events: view.events.map(({ atMs, seenBy, tone, text }) => ({
      time: iso(atMs),
      seenBy,
      level: eventLevels[tone],
      text,
    })),
  };
}

export function verdictReportOf({ remedies: _remedies, ...verdict }: Verdict): ClusterReport["verdict"] {
  return { ...verdict, reasons: [...verdict.reasons] };
}

export function reportOf(view: ClusterView, nowMs: number, examination: Examination): ClusterReport {
  const verdict = verdictReportOf(view.verdict);
  const conditions = view.conditions.filter((one) => !isAboutAvailability(one));
  return { ...reportedFacts(view, nowMs, examination), verdict, conditions };
}

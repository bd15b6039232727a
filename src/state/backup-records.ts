/** The backup schedule and its progress, stored as named records. They contain no credentials. */
import { Type } from "@sinclair/typebox";
import { jsonCodec, type JsonOf, optional } from "./database/codecs";
import { clusterFates, declareRecords } from "./database/kinds";
import type { RecordReader } from "./database/named-records";
import { type Ancestor, AncestorShape } from "./lineage";

export type Records = Pick<RecordReader, "get" | "list">;

const replacedRecipientsMax = 256;

const ScheduleShape = Type.Object({
  when: Type.String(),
  to: Type.Array(Type.String()),
  keep: Type.String(),
  /** How often the Raft log is archived: a duration, or "off". */
  logInterval: Type.String(),
  /** A duration, or "auto". An alarm is raised when the newest good backup is older than this. */
  maxAge: Type.String(),
});
/** A validated backup schedule. The values have the syntax of the flags. */
export type BackupSchedule = JsonOf<typeof ScheduleShape>;

const StoredScheduleShape = Type.Object({
  /** Absent while backups are off. */
  schedule: optional(ScheduleShape),
  setAtMs: Type.Number(),
  /** Written up to release 0.8.0: the backup flags that last set the schedule, and other values that were used. */
  flags: optional(Type.String()),
  otherFlags: optional(Type.Array(Type.String())),
  /**
   * The age public keys to which backups are encrypted. They are outside `schedule`, so that replacing or removing the
   * schedule does not turn encryption off.
   */
  recipients: optional(Type.Array(Type.String())),
  /** Set once a request has asked for no recipients. Up to release 0.8.0, the console stores an empty list unasked. */
  allowsUnencrypted: optional(Type.Boolean()),
  /** How often `recipients` has changed. Comparing the keys would miss a change that was undone. */
  recipientChanges: optional(Type.Number()),
  /** When `recipients` was last set, at the latest. Absent before release 0.6.0. */
  recipientsAtMs: optional(Type.Number()),
  /** Like `flags` and `otherFlags`, for `recipients`. */
  recipientFlags: optional(Type.String()),
  otherRecipientFlags: optional(Type.Array(Type.String())),
  /** Written up to release 0.8.0: checksums of the lists of recipients that `--apply-file` had, the latest first. */
  fileRecipients: optional(Type.Array(Type.Number())),
  /** Checksums of the recipients that have been removed, the latest first. */
  replacedRecipients: optional(Type.Array(Type.Number())),
  /** How many of the `recipientChanges` that list covers. Releases up to 0.5.0 do not maintain it. */
  trackedChanges: optional(Type.Number()),
});
export type StoredSchedule = JsonOf<typeof StoredScheduleShape>;
export type Checksums = StoredSchedule["replacedRecipients"];

/** The name of the only record of `backupScheduleKind`. */
export const scheduleName = "schedule";

export const backupScheduleKind = declareRecords({
  id: "backup",
  codec: jsonCodec(StoredScheduleShape),
  ...clusterFates,
});

const ClaimsShape = Type.Object({
  recent: Type.Array(Type.Object({ name: Type.String(), appliedIndex: Type.Number() })),
  /** The backups up to this log index are also the cluster's own. */
  olderUpToIndex: Type.Number(),
});
/** The backups that a cluster has started to write. See `backup/ownership.ts`. */
export type Claims = JsonOf<typeof ClaimsShape>;

/**
 * How a series relates to the cluster that its data comes from. See `backup/copies.ts`.
 * - `recovered`: it continues that cluster's backups, unless that one is still running.
 * - `unchecked-copy`: the cluster is a copy, and starts here unless the destination has other backups.
 * - `copy` and `rehearsal`: the destination is the original's, so nothing is written to it.
 */
const StandingShape = Type.Union([
  Type.Literal("recovered"),
  Type.Literal("unchecked-copy"),
  Type.Literal("copy"),
  Type.Literal("rehearsal"),
]);
export type Standing = JsonOf<typeof StandingShape>;

const ProgressShape = Type.Object({
  /** The id of this cluster's backup series, used in the file names. A restored cluster gets a new id. */
  series: Type.String(),
  beganAtMs: Type.Number(),
  /** The log index at which the series started. Absent if a release before 0.3.0 started it. */
  beganAtIndex: optional(Type.Number()),
  /** Why this series has replaced another one. */
  notice: optional(Type.String()),
  /** The series that this one was restored from or has replaced, nearest first. */
  ancestors: optional(Type.Array(AncestorShape)),
  claims: optional(ClaimsShape),
  standing: optional(StandingShape),
  /** The series that other clusters have started from this one, as of the last check. */
  branches: optional(Type.Array(Type.String())),
  /** The two parts of each voter's `Site`, by member id. */
  directories: optional(Type.Record(Type.String(), Type.String())),
  machines: optional(Type.Record(Type.String(), Type.String())),
  /** For a folder: the mount point of its file system at the last backup. */
  mountPoint: optional(Type.String()),
  /**
   * The schedule is fulfilled up to this time, so the next backup is due later. Absent before the schedule's first
   * backup.
   */
  doneUntilMs: optional(Type.Number()),
  newest: optional(
    Type.Object({
      name: Type.String(),
      takenAtMs: Type.Number(),
      /** The backup has every write that was acknowledged up to this time. Absent before release 0.6.0. */
      completeUntilMs: optional(Type.Number()),
      revision: Type.Number(),
      bytes: Type.Number(),
      tookMs: Type.Number(),
      databaseBytes: optional(Type.Number()),
      /** Absent if the backup is not encrypted. */
      recipients: optional(Type.Array(Type.String())),
      /** The schedule's `recipientChanges` when the backup started. Absent before release 0.4.0. */
      recipientChanges: optional(Type.Number()),
      /** Set if the cluster was a standby when the backup started. */
      isOfStandby: optional(Type.Boolean()),
    }),
  ),
  /** If the newest backup is encrypted: how many older ones of the series and its ancestors are not. */
  unencryptedBackups: optional(Type.Number()),
  /** How many older backups of the series have a recipient that the newest one lacks. */
  oldIdentityBackups: optional(Type.Number()),
  /** Why the last backup, or the last attempt to archive the log, has failed. */
  backupProblem: optional(Type.String()),
  archiveProblem: optional(Type.String()),
  /** Why the last check could not confirm that a restore would succeed. */
  checkProblem: optional(Type.String()),
  /** Why old files could not be removed after the last backup. */
  cleanupProblem: optional(Type.String()),
  /** A backup that a check found missing or damaged, or the log after it. It counts only while it is the newest. */
  lost: optional(Type.Object({ name: Type.String(), problem: Type.String() })),
});
/** The status of the backups to one destination. */
export type Progress = JsonOf<typeof ProgressShape>;

/** One record for each destination, which is its name. */
export const backupProgressKind = declareRecords({
  id: "backup-progress",
  codec: jsonCodec(ProgressShape),
  restore: "from-cluster",
  // A new cluster must not continue the old cluster's series.
  rebase: "drop",
  export: "keep",
});

export const ObstacleShape = Type.Object({
  /** All users see this, so only `detail` may name a destination. */
  reason: Type.String(),
  detail: optional(Type.String()),
  /** True if the configuration rules the trial out, so that it is never overdue. */
  isConfigured: Type.Boolean(),
});
/** Why a trial restore cannot run. */
export type Obstacle = JsonOf<typeof ObstacleShape>;

const VerificationsShape = Type.Object({
  firstTriedAtMs: optional(Type.Number()),
  triedAtMs: optional(Type.Number()),
  /** Up to this time the configuration has ruled trials out, so none was late. */
  ruledOutUntilMs: optional(Type.Number()),
  /** How many attempts in a row have recorded no result. */
  unfinished: optional(Type.Number()),
  /** When the newest state was last restored successfully. */
  passedAtMs: optional(Type.Number()),
  /** With `needsRestore`, a restore has found the problem, so matching checksums do not refute it. */
  failure: optional(
    Type.Object({ atMs: Type.Number(), problem: Type.String(), needsRestore: Type.Boolean() }),
  ),
  obstacle: optional(ObstacleShape),
});
/** The results of trial restores and of `keelson backup verify` for one destination. */
export type Verifications = JsonOf<typeof VerificationsShape>;

/** The name of the only record of `verificationsKind`. */
export const verificationsName = "destinations";

/** Verifications are stored separately from `Progress`, which only the leader writes. */
export const verificationsKind = declareRecords({
  id: "backup-verifications",
  codec: jsonCodec(Type.Record(Type.String(), VerificationsShape)),
  restore: "from-cluster",
  rebase: "drop",
  export: "keep",
});

export function storedVerifications(records: Records): Readonly<Record<string, Verifications>> {
  return records.get(verificationsKind, verificationsName)?.value ?? {};
}

export function isPaused(progress: Pick<Progress, "standing"> | undefined): boolean {
  return progress?.standing === "copy" || progress?.standing === "rehearsal";
}

/** The scheduled destinations that are not paused. */
export function activeDestinations(records: Records): string[] {
  return (storedSchedule(records)?.schedule?.to ?? []).filter((to) => !isPaused(storedProgress(records, to)));
}

/** The ancestors of a series that follows this one. */
export function lineOf({ series, ancestors = [] }: Progress): Ancestor[] {
  return [{ series }, ...ancestors];
}

export function storedSchedule(records: Records): StoredSchedule | undefined {
  return records.get(backupScheduleKind, scheduleName)?.value;
}

export function storedRecipients(records: Records): readonly string[] {
  return storedSchedule(records)?.recipients ?? [];
}

/** Whether an operator has decided how backups are encrypted: to some recipients, or explicitly not at all. */
export function hasEncryptionChoice(stored: StoredSchedule | undefined): boolean {
  if (stored === undefined) return false;
  const { recipients = [], recipientChanges = 0, recipientFlags, otherRecipientFlags = [] } = stored;
  return (
    recipients.length > 0 ||
    recipientChanges > 0 ||
    stored.allowsUnencrypted === true ||
    [recipientFlags, ...otherRecipientFlags].includes("") ||
    stored.fileRecipients?.[0] === recipientsChecksum()
  );
}

export function storedRecipientChanges(records: Records): number {
  return storedSchedule(records)?.recipientChanges ?? 0;
}

/** The schedule's record after a change. */
export function changedSchedule(
  before: StoredSchedule | undefined,
  change: Partial<StoredSchedule>,
  nowMs: number,
): StoredSchedule {
  const recipientsAtMs = change.recipients ? nowMs : (before?.recipientsAtMs ?? before?.setAtMs);
  const choice = change.recipients?.length === 0 && { allowsUnencrypted: true };
  const after = { ...before, ...change, ...choice, setAtMs: nowMs, recipientsAtMs };
  if ((after.recipients ?? []).join() === (before?.recipients ?? []).join()) return after;
  return {
    ...after,
    replacedRecipients: replacedOf(after, checksumsOf(before?.recipients), after.replacedRecipients),
    recipientChanges: (before?.recipientChanges ?? 0) + 1,
    trackedChanges: (before?.trackedChanges ?? 0) + 1,
  };
}

const recipientsChecksum = (...recipients: readonly string[]): number => Bun.hash.crc32(recipients.join());

export const checksumsOf = (recipients: readonly string[] = []): number[] =>
  recipients.map((one) => recipientsChecksum(one));

/** Joins lists of checksums, without those of the recipients in use. At the limit, earlier lists take precedence. */
export function replacedOf(now: Partial<StoredSchedule>, ...lists: Checksums[]): number[] {
  const all = new Set(lists.flatMap((list) => list ?? []));
  return [...all.difference(new Set(checksumsOf(now.recipients)))].slice(0, replacedRecipientsMax);
}

export function storedProgress(records: Records, destination: string): Progress | undefined {
  return records.get(backupProgressKind, destination)?.value;
}

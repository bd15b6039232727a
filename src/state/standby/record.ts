/** The replicated record of a standby cluster. `migration/standby/README.md` explains the design. */
import { Type } from "@sinclair/typebox";
import { standbyLevel } from "../../base/feature-level";
import type { ClusterId, Revision } from "../../base/ids";
import { jsonCodec, type JsonOf, optional } from "../database/codecs";
import { clusterFates, declareValue } from "../database/kinds";

/** A standby is a migration from this id, which is "standby" in ASCII. So it rejects writes before it has reached its source. */
export const standbySourceId: ClusterId = 0x7374616e646279n;

const AccessShape = Type.Object({
  /** Changes whenever the source's users, roles or authentication setting do. */
  version: Type.String(),
  /** The source's auth revision. 0 for etcd 3.4. */
  revision: Type.Number(),
  isEnabled: Type.Boolean(),
  /** Whether the source has users. Roles alone grant nothing, so they do not replace the standby's own users. */
  hasUsers: Type.Boolean(),
  /** The `version` and the time at which the password hashes were last copied. */
  passwords: optional(Type.Object({ version: Type.String(), atMs: Type.Number() })),
  /** The users whose passwords are known to be current even if `passwords` is outdated. */
  verifiedUsers: Type.Array(Type.String()),
});
export type SourceAccess = JsonOf<typeof AccessShape>;

/** What one member of the source has said about itself and its cluster. */
const SourceReportShape = Type.Object({
  atMs: Type.Number(),
  isKeelson: Type.Boolean(),
  /** For Keelson, the version of etcd that it is compatible with. */
  version: Type.String(),
  /** The leader's name, or else its id. Absent if there is no leader. */
  leader: optional(Type.String()),
  alarms: Type.Array(Type.String()),
  sizeBytes: Type.Number(),
  usedBytes: Type.Number(),
  /** Negative if the quota is disabled, and absent if it is unknown. */
  quotaBytes: optional(Type.Number()),
  /** The endpoints of `--standby-of` that no member advertises, and at which none responds. */
  unknownEndpoints: Type.Array(Type.String()),
});
export type SourceReport = JsonOf<typeof SourceReportShape>;

/** What `migration/standby/backlog.ts` needs after a restart or an election. */
const BacklogBasisShape = Type.Object({
  /** The least space that the source has used since it was at the standby's revision. */
  usedBytes: Type.Number(),
  latest: Type.Object({ member: Type.String(), usedBytes: Type.Number(), atMs: Type.Number() }),
  /** The number and the total size of the revisions that were received last. */
  recent: Type.Object({ revisions: Type.Number(), bytes: Type.Number() }),
});
export type BacklogBasis = JsonOf<typeof BacklogBasisShape>;

/** The fields that the leader's engine sets directly. All times are log time. */
const findings = {
  /** The source's cluster id, in hex. Set when the first copy starts. */
  source: optional(Type.String()),
  /** Once set, it is never cleared. */
  needsCredentials: optional(Type.Boolean()),
  /** When the recent snapshots of the source were requested, by their purpose. */
  keySnapshotsAtMs: optional(Type.Array(Type.Number())),
  passwordSnapshotsAtMs: optional(Type.Array(Type.Number())),
  /** The latest import of a compacted snapshot. The revisions strictly between these two are a partial copy. */
  gap: optional(
    Type.Object({
      fromRevision: Type.Number(),
      untilRevision: Type.Number(),
      /** The name of the stored snapshot of `fromRevision`. Absent for the first copy. */
      snapshot: optional(Type.String()),
    }),
  ),
  /** When the last full comparison with the source started, and the revision at that time. */
  compared: optional(Type.Object({ atMs: Type.Number(), revision: Type.Number() })),
  /** Why the standby has stopped following permanently. It names no key, because every user can read it. */
  divergence: optional(Type.String()),
  /** The highest revision of a source that was restored or replaced. A promotion must exceed what its clients have seen. */
  divergedSourceRevision: optional(Type.Number()),
  access: optional(AccessShape),
  /** Whatever access the source had withdrawn by this time is withdrawn here. Updated with the report. */
  accessReadAtMs: optional(Type.Number()),
  /** When the source last rejected the standby's credentials. */
  rejectedAtMs: optional(Type.Number()),
  sourceReport: optional(SourceReportShape),
  backlogBasis: optional(BacklogBasisShape),
};
const FindingsShape = Type.Object(findings);
export type Findings = JsonOf<typeof FindingsShape>;
export const findingsCodec = jsonCodec(FindingsShape);

const RecordShape = Type.Object({
  role: Type.Union([Type.Literal("standby"), Type.Literal("recovered"), Type.Literal("promoted")]),
  ...findings,
  /** At `revision`, the store had every write that the source had acknowledged by `untilMs`. */
  confirmed: optional(Type.Object({ untilMs: Type.Number(), revision: Type.Number() })),
  /** The run of `keelson migrate` that has paused the engine, or that has promoted the cluster. */
  takeover: optional(Type.Object({ run: Type.String(), renewals: Type.Number() })),
  /** The number of takeovers so far. */
  takeovers: optional(Type.Number()),
  /** The last revision that came from the source. Set when the cluster stops being a standby. */
  lastRevision: optional(Type.Number()),
  /** The name of the snapshot that `migrate --release` has stored. Absent if there was no disk space for it. */
  releaseSnapshot: optional(Type.String()),
  /** True if the restore that has ended the standby found its passwords suspended. */
  outdatedPasswords: optional(Type.Boolean()),
});
export type StandbyRecord = JsonOf<typeof RecordShape>;

export const standbyKind = declareValue({
  name: "standby",
  codec: jsonCodec(RecordShape),
  scope: "replicated",
  fromLevel: standbyLevel,
  ...clusterFates,
});

/** Whether the store's state at `revision` is an unfinished import, which never existed on the source. */
export function isPartial({ gap }: StandbyRecord, revision: Revision): boolean {
  return gap !== undefined && revision > gap.fromRevision && revision < gap.untilRevision;
}

/** The revision that the source is known to have reached. A partial copy comes from a later state than its own revision. */
export function seenRevision(record: StandbyRecord, revision: Revision): Revision {
  return isPartial(record, revision) ? record.gap!.untilRevision : revision;
}

/** True for a standby whose keys must not be read, saved or promoted. */
export function lacksCopy(record: StandbyRecord | undefined, revision: Revision): boolean {
  return record?.role === "standby" && (record.confirmed === undefined || isPartial(record, revision));
}

/** Whether a password may have changed on the source since the hashes were copied. */
export function hasOutdatedPasswords(access: SourceAccess | undefined): boolean {
  return access?.hasUsers === true && access.passwords?.version !== access.version;
}

/** The cluster's health and the status of all members, for `keelson status` and `keelson doctor`. */
import { type Static, Type } from "@sinclair/typebox";
import { backupProblems } from "../../backup/health";
import { encryptionStates } from "../../service/status/encryption";
import {
  type MemberRole,
  type MemberState,
  roleLabels,
  stateLabels,
} from "../../service/status/member-state";
import { clusterReport } from "../../service/status/collect-report";
import { deployments } from "../../service/deployment/advice";
import { verdictCauses } from "../../service/status/verdict-types";
import { causes } from "../../service/status/slowness";
import { verdictKinds } from "../../service/status/verdict";
import { json } from "../../api/http/answer";
import { LabelShape } from "./label";
import { ManagedSummaryShape } from "./managed";
import { jsonAnswer, operation } from "../operation";
import { flag } from "../parameters";
import * as field from "../fields";
import { Decimal, HexId, named, oneOf, orNull, Time } from "../schemas";
import { standbyStates } from "../../service/standby/status";

const Texts = Type.Array(Type.String());

const EncryptionShape = named("MemberEncryption", {
  state: oneOf(encryptionStates),
  progress: field.number("Progress from 0 to 1. Reaches 1 only when the state is `off` or `encrypted`."),
  pending: Type.Array(named("EncryptionStep", { kind: Type.String(), message: Type.String() })),
  masterKeyId: field.optionalText("ID of the master key that the member requires at startup."),
  masterKeyVerified: field.optionalBoolean(
    "Whether the member has opened its stored key ring with that master key alone.",
  ),
  dataKeyCreatedAt: Type.Optional(Time),
  problem: field.optionalText("The reason why encryption is waiting or failing."),
  masterKeyFailing: field.optionalBoolean("True if the problem is the master key."),
});

export const OverviewMemberShape = named("OverviewMember", {
  id: HexId,
  name: field.text("Empty until the member has started."),
  learner: Type.Boolean(),
  role: oneOf(Object.keys(roleLabels) as MemberRole[]),
  state: oneOf(Object.keys(stateLabels) as MemberState[]),
  fenced: field.optionalBoolean("True if the member is out of service because its data differs."),
  peerUrls: Texts,
  clientUrls: Texts,
  figures: orNull(
    named("MemberFigures", {
      version: Type.String(),
      featureLevel: field.optionalInteger("Highest feature level that the member supports."),
      settingsHash: field.text("Hash of the settings that should be the same on all members."),
      uptimeSeconds: Type.Number(),
      lagEntries: Type.Number(),
      clockAheadMs: field.number("Clock offset relative to the responding member."),
      keys: Type.Number(),
      databaseBytes: Type.Number(),
      quotaBytes: orNull(Type.Number()),
      diskFreeBytes: orNull(Type.Number()),
      diskFreeShare: field.optionalNumber("From 0 to 1, for the member's fullest disk."),
      requestsPerSecond: orNull(Type.Number()),
      requestP99Ms: orNull(Type.Number(), "Measured over the last minute."),
      fsyncP99Ms: orNull(Type.Number(), "Measured over the last minute."),
      reaches: Type.Array(HexId, { description: "Members that this member is connected to." }),
      openWithoutTls: field.boolean("True if remote clients can connect without TLS."),
      encryption: EncryptionShape,
    }),
    "Null if the member is unreachable.",
  ),
  machine: Type.Optional(
    named("MemberMachine", {
      openFiles: Type.Number(),
      openFilesMax: Type.Number(),
      autoCompaction: Type.Boolean(),
      syncs: field.boolean("False if --unsafe-no-fsync is set."),
      fsyncP99Ms: orNull(Type.Number(), "Measured since the member started."),
      certificates: Type.Array(
        named("CertificateEnd", {
          file: Type.String(),
          expiresAt: Time,
          ofClient: Type.Boolean(),
        }),
      ),
      sharedCa: Type.Optional(
        named("SharedCaWarning", {
          risk: field.text("Explains how a client certificate could be used to impersonate a member."),
          fix: Type.String(),
        }),
      ),
      issuers: Type.Optional(
        Type.Array(
          named("IssuerState", {
            name: Type.String(),
            problem: field.optionalText("Why the member cannot use the identity provider."),
          }),
        ),
      ),
      encryptionRisks: Type.Optional(
        Type.Array(
          named("EncryptionRisk", {
            risk: field.text(
              "The encryption risk, such as an exposed key file or old data that may be unencrypted.",
            ),
            fix: Type.String(),
          }),
        ),
      ),
      settings: Type.Optional(
        // OpenAPI 3.0 does not know the `patternProperties` that `Type.Record` produces.
        Type.Unsafe<Record<string, string>>(
          Type.Object(
            {},
            {
              additionalProperties: Type.String(),
              description:
                "The settings that should be the same on all members, by flag name. Requires the root role.",
            },
          ),
        ),
      ),
    }),
  ),
});

const ConditionShape = named("Condition", {
  name: field.text("Name of the condition, such as scrub. More may be added."),
  member: Type.Optional(HexId),
  memberName: field.optionalText("Omitted if the condition concerns the whole cluster."),
  state: oneOf(["verified", "failed", "not-checked"] as const),
  text: field.text("The result. Callers with the root role may get more detail."),
  remedy: Type.Optional(Type.String()),
  reason: field.optionalText("The cause as a code. More may be added."),
  keyIds: field.optionalTexts("The master keys that are still required."),
  verifiedAt: Type.Optional(Time),
  overdue: field.optionalBoolean("True if the check should have produced a result by now."),
  summary: field.optionalText("A shorter text, which the verdict uses."),
  critical: field.optionalBoolean("True if keelson doctor reports a failure rather than a warning."),
  advisory: field.optionalBoolean("True for a warning, which does not change the verdict."),
});

const OverviewShape = named("Overview", {
  clusterId: HexId,
  label: Type.Optional(LabelShape),
  memberId: HexId,
  time: Time,
  leader: orNull(HexId),
  term: Decimal,
  revision: Decimal,
  featureLevel: field.integer(
    "Feature level of the cluster. Increases when all members support a higher level.",
  ),
  compactedRevision: orNull(Decimal),
  compactedAt: orNull(Time, "Time at which the compacted revision was written, if known."),
  verdict: named("Verdict", {
    kind: oneOf(verdictKinds),
    word: field.text("Short name of the state. Stable across releases."),
    label: field.text("Name of the state for display. May change between releases."),
    singleMember: field.optionalBoolean(
      "True if the cluster is a single member on loopback and has no other problem. In that case, `kind` " +
        "is `at-risk`.",
    ),
    sentence: Type.String(),
    reasons: Texts,
    cause: Type.Optional(oneOf(verdictCauses)),
    slowness: Type.Optional(
      named("Slowness", {
        cause: oneOf(causes),
        member: HexId,
        sentence: Type.String(),
        fix: Type.String(),
        suspect: Type.Optional(
          named(
            "Suspect",
            {
              user: Type.Optional(Type.String()),
              prefix: Type.Optional(Type.String()),
              requestsPerSecond: Type.Number(),
            },
            {
              description:
                "The user or prefix to set a quota on in order to limit this client. Requires the root role.",
            },
          ),
        ),
      }),
    ),
  }),
  conditions: field.list(
    "The results of all checks. The cluster is not healthy while one has failed or is overdue, unless it is advisory.",
    ConditionShape,
  ),
  members: Type.Array(OverviewMemberShape),
  alarms: Type.Array(named("OverviewAlarm", { type: oneOf(["nospace", "corrupt"] as const), member: HexId })),
  deployment: oneOf(deployments),
  managed: Type.Optional(ManagedSummaryShape),
  standby: Type.Optional(
    named("OverviewStandby", {
      state: oneOf(standbyStates),
      sourceClusterId: Type.Optional(HexId),
      completeUntil: Type.Optional(Time),
      lagMs: field.optionalInteger(
        "Upper bound for the age of completeUntil, the time up to which this member has all of the source's writes.",
      ),
      comparedAt: Type.Optional(Time),
      closedGap: Type.Optional(
        named("OverviewStandbyGap", {
          revision: Decimal,
          restorableSince: field.optionalTime("The start of the history after the gap."),
          snapshot: field.optionalText("The snapshot in which the history before the gap was saved."),
        }),
      ),
      source: Type.Optional(
        named("OverviewStandbySource", {
          checkedAt: Time,
          software: oneOf(["etcd", "keelson"] as const),
          version: field.text("For Keelson, the version of etcd that it is compatible with."),
          leader: field.optionalText(
            "The leader's name, or else its ID. Absent if the source has no leader.",
          ),
          alarms: Texts,
          databaseBytes: Type.Integer(),
          databaseBytesInUse: Type.Integer(),
          quotaBytes: field.optionalInteger("0 if the quota is disabled. Absent if it is unknown."),
          unknownEndpoints: Texts,
        }),
      ),
    }),
  ),
  backupSchedule: orNull(
    named("OverviewSchedule", {
      overdue: Type.Boolean(),
      recoveryPointAgeMs: field.optionalInteger(
        "The highest recoveryPointAgeMs of the backup destinations, if all have one.",
      ),
      problem: Type.Optional(oneOf(backupProblems)),
      paused: field.optionalBoolean("True if backups are paused, because the cluster is a copy."),
      unguarded: field.optionalBoolean("True if this member would start empty after a total loss."),
      logArchiveOff: field.optionalBoolean("True if the log is not archived."),
      encrypted: field.optionalBoolean("True if new backups are encrypted; otherwise omitted."),
      unencryptedByChoice: field.optionalBoolean("True if an operator has asked for unencrypted backups."),
      unencryptedBackups: field.optionalInteger(
        "Number of older, unencrypted backups. Present only if encrypted is true.",
      ),
      checkUnfinished: field.optionalBoolean(
        "True if the check of the backup destinations has not finished.",
      ),
    }),
  ),
  lastBackup: orNull(
    named("LastBackup", {
      takenAt: Time,
      revision: Decimal,
      place: Type.String(),
      inDataDirectory: Type.Boolean(),
      scheduled: field.optionalBoolean("True for a backup; omitted if the newest copy is a snapshot."),
    }),
  ),
  quotas: field.optionalList(
    "Quotas that are nearly exhausted or exceeded, limited to the most urgent. Requires the root role.",
    named("QuotaFinding", {
      quota: Type.String(),
      state: oneOf(["ok", "warning", "exceeded"] as const),
      text: Type.String(),
    }),
  ),
  events: field.list(
    "Up to 20 recent events, newest first.",
    named("ClusterEvent", {
      time: Time,
      seenBy: HexId,
      level: oneOf(["info", "warn", "error"] as const),
      text: Type.String(),
    }),
  ),
});
export type OverviewJson = Static<typeof OverviewShape>;

export const getOverview = operation({
  id: "getOverview",
  method: "GET",
  path: "/overview",
  memory: "medium",
  summary: "Get cluster status",
  description:
    "Returns the cluster's health and the status of each member. Polls all members, with a timeout of 1.5 s.",
  rules: { permission: "user", learner: "serve", whenFenced: true },
  query: {
    machines: flag(
      "Include each member's file descriptors, certificates and other host details. If the caller has the root role, the leader first checks the backup destinations, with a timeout of 2.5 s.",
    ),
  },
  answers: {
    200: jsonAnswer("The status as seen by this member. Does not require a quorum.", OverviewShape),
  },
  problems: ["bad-parameter"],
  examples: [{ summary: "Include host details", target: "/overview?machines=true" }],
  async handle(request, services) {
    const report = await clusterReport(services, request.call(), request.query.machines === true);
    return json(200, report);
  },
});

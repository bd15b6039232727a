/** The requests and answers of managed mode that reach the leader, and the reasons for which it waits. */
import { type Static, Type } from "@sinclair/typebox";
import { type Fork, ForkShape } from "../../state/managed-record";
import { HexId, oneOf } from "../requests/peer-json";

/** The largest size that can be requested. */
export const clusterSizeMax = 15;

export const waitReasons = [
  /** The member was repaired recently. Check its disk. */
  "back-off",
  /** Another member is joining, or the leader has just changed. */
  "busy",
  /** A learner is downloading the data. */
  "catching-up",
  /** `--wal-dir` or `--force-new-cluster-on` does not match the data directory, or encryption requires a flag. */
  "configuration",
  /** `--peers` cannot be resolved, does not include this member, or lists no current member. */
  "discovery",
  /** The data directory is full, not writable, or too small for a repair. */
  "disk",
  /** Two members have the same name or peer URL, or a data directory was copied or swapped. */
  "duplicate",
  /** The members are forming a new cluster or restoring its data. */
  "forming",
  /** The cluster has fewer members than its intended size. */
  "missing-members",
  /** The cluster is already at its intended size. */
  "no-place",
  /** There is no leader, or the next membership change would break quorum. */
  "no-quorum",
  /** A peer has data but is not running, so no new cluster is formed; or a member retains `set-aside-N-kept`. */
  "not-empty",
  /** Some members are still running without `--peers`. */
  "not-managed",
  /** The data belongs to another cluster, `--peers` resolves to more than one cluster, or the cluster is split. */
  "other-cluster",
  /** Automatic actions are paused. */
  "paused",
  /** The member was removed by name, or when the cluster was scaled down. */
  "removed",
  /** The backup cannot be restored, the members name different sources, or `--prevent-empty-start` applies. */
  "restore",
  /** `--cluster-size` differs between members, or does not match the number of members in `--peers`. */
  "size-mismatch",
  /** A peer does not respond, rejects this member's credentials, or is not running in managed mode. */
  "unreachable",
] as const;
export type WaitReason = (typeof waitReasons)[number];

/** More specific causes of a wait, each with its own advice or retry interval. */
export type WaitCause =
  "members-down" | "members-idle" | "force-spent" | "has-backups" | "restore-failed" | "unlisted-cluster";

/** A voter whose process responds, but has not started its member, for example because it has no data. */
const IdlePeerShape = Type.Object({ name: Type.String(), isEmpty: Type.Boolean() });
export type IdlePeer = Static<typeof IdlePeerShape>;

export const WaitingShape = Type.Object({
  reason: oneOf(...waitReasons),
  /** Says what is awaited and what an operator can do. It stays the same while the cause does. */
  message: Type.String(),
  /** The name of the member that waits, if the leader reports it. */
  member: Type.Optional(Type.String()),
  /** Any string is accepted, because a newer release may add causes. */
  cause: Type.Optional(Type.Unsafe<WaitCause>(Type.String())),
  idlePeers: Type.Optional(Type.Array(IdlePeerShape)),
});
export type Waiting = Readonly<Static<typeof WaitingShape>>;

/** Names end up in log lines and in the replicated record. */
export const NameShape = Type.String({ minLength: 1, maxLength: 253, pattern: "^[^\\x00-\\x1f\\x7f]+$" });
export const PeerUrlShape = Type.String({ maxLength: 300, pattern: "^(?:http|unix)s?://[\\x21-\\x7e]+$" });
export const PeerUrlsShape = Type.Array(PeerUrlShape, { minItems: 1, maxItems: 4 });
export const reasonCharactersMax = 300;

/** Why a member's data cannot be used. */
export type TroubleCause = "damaged" | "diverged" | "foreign" | "rolled-back" | "removed";
export interface Trouble {
  readonly cause: TroubleCause;
  /** It has no advice for a repair by hand, because the member is repaired automatically. */
  readonly reason: string;
  /** For "foreign": the names of the peers. The data is intact, and is not repaired. */
  readonly rivals?: readonly string[];
}

/** The reason for repairing a fenced member. */
export const diverged = (how: string): Trouble => ({
  cause: "diverged",
  reason: `its data has diverged: ${how}`,
});

/** The disk of a member that would keep its old data during a repair. */
const FreeSpaceShape = Type.Object({
  directory: Type.String({ maxLength: 2 * reasonCharactersMax }),
  freeBytes: Type.Number(),
  /** False with `--wal-dir`. */
  holdsLog: Type.Boolean(),
});
export type FreeSpace = Static<typeof FreeSpaceShape>;

export const JoinRequestShape = Type.Object({
  name: NameShape,
  peerUrls: PeerUrlsShape,
  /** A random id, new for each attempt. */
  memberId: HexId,
  /** The cluster that the volume belongs to, if it tells. */
  clusterId: Type.Optional(HexId),
  /** The id that has this name or these URLs now. The request has no effect if that is wrong. */
  replaces: Type.Optional(HexId),
  reason: Type.String({ maxLength: 2 * reasonCharactersMax }),
  space: Type.Optional(FreeSpaceShape),
  /**
   * The newest feature level of the applicant's release. Optional, so that a release older than `floorLevel` is told
   * why it is rejected.
   */
  newestLevel: Type.Optional(Type.Integer()),
  /** Present if the member was fenced. `retains` is the set-aside directory of an earlier divergence, if it still exists. */
  diverged: Type.Optional(
    Type.Object({ retains: Type.Optional(Type.String({ maxLength: 2 * reasonCharactersMax })) }),
  ),
});
export type JoinRequest = Static<typeof JoinRequestShape>;

export const JoinAnswerShape = Type.Union([
  Type.Object({
    kind: Type.Literal("admitted"),
    clusterId: HexId,
    /** The other members. */
    members: Type.Array(Type.Object({ id: HexId, peerUrls: Type.Array(Type.String()) })),
    fork: Type.Optional(ForkShape),
  }),
  /** The applicant must retry with this value of `replaces`. `peerUrl` is the replaced member's registered URL. */
  Type.Object({
    kind: Type.Literal("replaces"),
    id: Type.Optional(HexId),
    peerUrl: Type.Optional(Type.String()),
  }),
  /** Ask again with another `memberId`. */
  Type.Object({ kind: Type.Literal("id-used") }),
  Type.Object({ kind: Type.Literal("wait"), waiting: WaitingShape }),
]);
export type JoinAnswer = Static<typeof JoinAnswerShape>;

const NamedChangeShape = Type.Object({ add: Type.Optional(NameShape), remove: Type.Optional(NameShape) });
/** With both names, one member replaces the other. */
export type NamedChange = Readonly<Static<typeof NamedChangeShape>>;

export const LeaderRequestShape = Type.Union([
  Type.Object({ kind: Type.Literal("change"), change: NamedChangeShape }),
  Type.Object({ kind: Type.Literal("join"), request: JoinRequestShape }),
  Type.Object({ kind: Type.Literal("scale"), size: Type.Integer({ minimum: 1, maximum: clusterSizeMax }) }),
  Type.Object({ kind: Type.Literal("pause"), isPaused: Type.Boolean() }),
  /** The sender has transferred leadership to `name`, because of its priority. */
  Type.Object({
    kind: Type.Literal("leader-moved"),
    name: NameShape,
    reason: Type.String({ maxLength: 2 * reasonCharactersMax }),
  }),
  /** The sender has found damage, and asks whether it would be repaired now if it stopped. */
  Type.Object({ kind: Type.Literal("may-stop"), space: Type.Optional(FreeSpaceShape) }),
  /** The sender asks whether it may delete the files that it has set aside. */
  Type.Object({ kind: Type.Literal("may-delete") }),
]);
export type LeaderRequest = Static<typeof LeaderRequestShape>;

/** The answer to all requests but "join". Without `waiting`, the request is granted. */
export const VerdictShape = Type.Object({ waiting: Type.Optional(WaitingShape) });
export type Verdict = Static<typeof VerdictShape>;

/** An entry of a fixed `--peers` list, with the registered peer URL that a member had when it last responded there. */
const ListedPeerShape = Type.Object({ url: Type.String(), registeredUrl: Type.Optional(Type.String()) });
export type ListedPeer = Static<typeof ListedPeerShape>;

/** What a member answers to the leader's probe. */
export const ProbeShape = Type.Object({
  /** Its `--cluster-size`. Absent if it does not run in managed mode. */
  size: Type.Optional(Type.Integer({ minimum: 1 })),
  /** True if its `--peers` is too short to form a cluster. */
  hasPartialList: Type.Optional(Type.Boolean()),
  /** The member's `--peers`, if that is a fixed list. */
  listedPeers: Type.Optional(Type.Array(ListedPeerShape)),
  /** True if `--restore-from` is set. */
  restores: Type.Optional(Type.Boolean()),
  /** The latest forced recovery in the history of the member's data. */
  fork: Type.Optional(ForkShape),
  /** False if its database is damaged or its disk is full. */
  isHealthy: Type.Boolean(),
  appliedIndex: Type.Integer(),
  /** What only an operator can fix on that member. */
  notices: Type.Optional(Type.Array(WaitingShape)),
});
export type Probe = Static<typeof ProbeShape>;

export interface ManagedOptions {
  /** `--cluster-size`. It counts only when the cluster becomes managed. */
  readonly size: number;
  /** Whether `--peers` is a fixed list that is too short to form a cluster, or a DNS name. */
  readonly hasPartialList?: boolean | undefined;
  readonly usesDns?: boolean | undefined;
  /** True if the members cannot be the pods of a StatefulSet, whatever their names. */
  readonly isOutsideKubernetes?: boolean | undefined;
  /** Present if this member formed its cluster in managed mode. */
  readonly formed?:
    { readonly size: number; readonly isRestored: boolean; readonly hadData?: boolean } | undefined;
  /** The latest forced recovery that this member's data descends from. */
  readonly fork?: Fork | undefined;
  /** This member's name, if `--force-new-cluster-on` has it. The flag takes effect only once. */
  readonly forcedOn?: string | undefined;
}

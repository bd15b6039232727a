/** The replicated state of managed mode, stored as one named record. Only the leader writes it (`member/managed`). */
import { Type } from "@sinclair/typebox";
import { jsonCodec, type JsonOf, optional } from "./database/codecs";
import { declareRecords } from "./database/kinds";

export const stepKinds = [
  "formed",
  "restored",
  "adopted",
  "size-changed",
  "paused",
  "resumed",
  "repair-started",
  "member-removed",
  "learner-added",
  "promoted",
  "join-suspended",
  "join-canceled",
  "leader-moved",
  "files-deleted",
  "addition-requested",
  "removal-requested",
] as const;
export type StepKind = (typeof stepKinds)[number];

const Id = Type.String({ pattern: "^[0-9a-f]{1,16}$" });

const StepShape = Type.Object({
  /** Counts the steps of the cluster from 1. */
  sequence: Type.Integer(),
  /** A `StepKind`, or a kind that only a newer release knows. */
  kind: Type.String(),
  /** The name of the member concerned. Absent for a step of the whole cluster. */
  member: optional(Type.String()),
  memberId: optional(Id),
  reason: Type.String(),
  /** In log time. */
  atMs: Type.Number(),
  /** The leader that recorded the step. */
  by: Id,
});
export type ManagedStep = JsonOf<typeof StepShape>;

const JoinShape = Type.Object({
  name: Type.String(),
  peerUrls: Type.Array(Type.String()),
  /** The new id of the member. */
  memberId: Id,
  /** The old id, until it is removed. */
  replaces: optional(Id),
  /** False if the member takes a free place. */
  isRepair: Type.Boolean(),
  reason: Type.String(),
  sinceMs: Type.Number(),
  /** True once the new id is a learner. */
  isAdded: Type.Boolean(),
  /** A suspended join keeps its place and its learner, but no longer blocks other joins. */
  isSuspended: Type.Boolean(),
});
/** A member on its way to become a voter, after a repair or because the cluster grows. */
export type Join = JsonOf<typeof JoinShape>;

export const ForkShape = Type.Object({
  /** Random. */
  id: Id,
  /** The id of the forced recovery before this one. */
  previous: optional(Id),
  /** The last log entry that the forced member had. */
  index: Type.Integer(),
  term: Type.Integer(),
});
/** A forced recovery. The members that it removed may have later writes. */
export type Fork = JsonOf<typeof ForkShape>;

const MoveShape = Type.Object({
  memberId: Id,
  /** The member's new address. */
  peerUrl: Type.String(),
  /** See `ManagedOptions.machine`. Absent until the member has reported it. */
  machine: optional(Type.String()),
  /** A log index after the move. Removed when the member has acknowledged it. */
  awaitedIndex: optional(Type.Integer()),
  /** A committed entry that the member acknowledged after a move. */
  acknowledged: optional(Type.Object({ index: Type.Integer(), term: Type.Integer() })),
});
/** The latest change of a member's address (`member/managed/moves.ts`). */
export type Move = JsonOf<typeof MoveShape>;

const RecordShape = Type.Object({
  /** The intended number of voters. */
  size: Type.Integer({ minimum: 1 }),
  isPaused: Type.Boolean(),
  /** True from a request to scale down or to remove a member until the surplus members are removed. Nothing else removes a surplus. */
  isShrinking: Type.Boolean(),
  /** At most one of these is not suspended. */
  joins: Type.Array(JoinShape),
  /** The member that scaling removes next. */
  removing: optional(Type.Object({ name: Type.String(), memberId: Id })),
  /** The name of a leader that hands over because scaling removes it. */
  handover: optional(Type.String()),
  /** The names that scaling removes or has removed. They cannot join until the size grows. */
  departed: Type.Array(Type.String()),
  /**
   * The names that an operator has removed. They cannot join until they are added by name, whatever the size.
   * Absent until the first change by name.
   */
  excluded: optional(Type.Array(Type.String())),
  /** The names that an operator has added, until they vote. `replaces` is removed then. Each has a reserved place. */
  expected: optional(Type.Array(Type.Object({ name: Type.String(), replaces: optional(Type.String()) }))),
  /** The machines that run a member or have recently run one, oldest first. Absent up to release 0.5.0. */
  addresses: optional(Type.Array(Type.Object({ name: Type.String(), peerUrl: Type.String() }))),
  /** One for each member that has moved below feature level 9. Absent up to release 0.6.0. */
  moves: optional(Type.Array(MoveShape)),
  /** Recent repairs by member name, for the back-off. */
  repairs: Type.Array(Type.Object({ name: Type.String(), count: Type.Integer(), atMs: Type.Number() })),
  /** The latest forced recovery. */
  fork: optional(ForkShape),
  /** The most recent steps, oldest first. */
  steps: Type.Array(StepShape),
});
export type ManagedRecord = JsonOf<typeof RecordShape>;

/** The name of the only record of `managedKind`. */
export const managedName = "cluster";

export const managedKind = declareRecords({
  id: "managed",
  codec: jsonCodec(RecordShape),
  restore: "from-cluster",
  // A new cluster has other members, and takes its size from its flags.
  rebase: "drop",
  export: "keep",
});

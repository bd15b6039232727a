/** The requests that managed members send to each other's peer URLs, also while they belong to no cluster. */
import { createHash } from "node:crypto";
import { type Static, Type } from "@sinclair/typebox";
import {
  clusterSizeMax,
  JoinRequestShape,
  NameShape,
  PeerUrlShape,
  PeerUrlsShape,
} from "../../member/managed/protocol";
import { foundCluster, type Founding } from "../../member/membership/bootstrap";
import { HexId, oneOf } from "../../member/requests/peer-json";

export const VolumeId = Type.String({ pattern: "^[0-9a-f]{32}$" });
const RestoreSource = Type.String({ maxLength: 2_048 });

const FounderShape = Type.Object({ volumeId: VolumeId, name: NameShape, peerUrls: PeerUrlsShape });
export type Founder = Static<typeof FounderShape>;

export const FormationShape = Type.Object({
  /** Sorted by volume id. */
  founders: Type.Array(FounderShape, { minItems: 1, maxItems: clusterSizeMax }),
  restore: Type.Optional(Type.Object({ source: RestoreSource, point: Type.String({ maxLength: 16_384 }) })),
});
/** Everything that the founders of a cluster must agree on. */
export type Formation = Static<typeof FormationShape>;

/** A withdrawn promise counts for nobody, but still keeps its volume from promising another formation. */
export const PromiseShape = Type.Object({ formation: FormationShape, isWithdrawn: Type.Boolean() });

export const RequestShape = Type.Union([
  Type.Object({
    kind: Type.Literal("hello"),
    /** The sender's id, if it wants to know whether it was removed. */
    memberId: Type.Optional(HexId),
  }),
  /** A member tells the machine at the peer URL of an unreachable or former member that the cluster exists. */
  Type.Object({
    kind: Type.Literal("cluster-exists"),
    name: NameShape,
    /** The sender's peer URLs. */
    peerUrls: PeerUrlsShape,
    /** True if no member has this address any more. */
    isFormer: Type.Optional(Type.Boolean()),
  }),
  /** Asks which process responds at a URL that the sender is considering registering. */
  Type.Object({ kind: Type.Literal("call-back"), url: PeerUrlShape }),
  Type.Object({ kind: Type.Literal("join"), request: JoinRequestShape }),
]);
export type ManagedRequest = Static<typeof RequestShape>;

const LogEndShape = Type.Object({ index: Type.Integer(), term: Type.Integer() });
export type { LogEnd } from "../../member/ports";

export const HelloShape = Type.Object({
  /** Differs for each process. */
  incarnation: HexId,
  volumeId: VolumeId,
  name: NameShape,
  peerUrls: PeerUrlsShape,
  size: Type.Integer(),
  restoreSource: Type.Optional(RestoreSource),
  /** "used": the volume holds or held a member's data. */
  volume: oneOf("unknown", "empty", "used"),
  promise: Type.Optional(PromiseShape),
  founded: Type.Optional(FormationShape),
  /** The member on its volume, if that was removed from its cluster. */
  removed: Type.Optional(Type.Object({ clusterId: HexId, memberId: HexId })),
  /** The member whose log is on its volume. */
  memberId: Type.Optional(HexId),
  /** True while it is about to run the member on its volume. */
  isStarting: Type.Optional(Type.Boolean()),
  /** The fingerprint of its data, while that is an offline restore that waits to form a cluster. */
  restoredData: Type.Optional(Type.String({ maxLength: 256 })),
  /** True while it waits because its peers have the data of another cluster or history. */
  isForeign: Type.Optional(Type.Boolean()),
  /** Present while the sender is waiting and has a usable log. */
  idleLog: Type.Optional(Type.Object({ clusterId: HexId, end: LogEndShape })),
  /** True while it checks whether its member may be forced. */
  isForcing: Type.Optional(Type.Boolean()),
  /** Present while its member runs. */
  cluster: Type.Optional(
    Type.Object({
      id: HexId,
      isLeader: Type.Boolean(),
      /** True if the member is the only voter, and so needs no other vote to become the leader. */
      isAlone: Type.Boolean(),
      /** The first peer URL of each voter. */
      voterUrls: Type.Array(Type.String()),
      logEnd: LogEndShape,
      /** True if an election has shown that the member's log is a stale copy. */
      isOutdated: Type.Optional(Type.Boolean()),
      /** True while it has no leader, and may not know yet whether it is outdated. */
      isElecting: Type.Optional(Type.Boolean()),
      /** Absent up to release 0.8.0. */
      hasMasterKey: Type.Optional(Type.Boolean()),
      /** The id of the latest forced recovery that its data descends from, or "". */
      forkId: Type.String(),
      /** This concerns the `memberId` of the request. */
      isRemoved: Type.Boolean(),
    }),
  ),
});
export type Hello = Static<typeof HelloShape>;

/** Identifies a formation. It is also the cluster token, so ids never repeat with other volumes. */
export function tokenOf({ founders, restore }: Formation): string {
  const parts = [
    founders.map(({ volumeId, name, peerUrls }) => [volumeId, name, peerUrls]),
    restore?.source,
    restore?.point,
  ];
  return createHash("sha256").update(JSON.stringify(parts)).digest("hex");
}

export function isSameFormation(a: Formation | undefined, b: Formation): boolean {
  return a !== undefined && tokenOf(a) === tokenOf(b);
}

/** The ids and first log entries of the founder with this volume. */
export function foundingFor(formation: Formation, volumeId: string): Founding {
  const { name } = formation.founders.find((founder) => founder.volumeId === volumeId)!;
  return foundCluster(name, formation.founders, tokenOf(formation));
}

/** The backup series that a cluster descends from. `backup/chain.ts` orders series by it. */
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { Type } from "@sinclair/typebox";
import { MemberSchema } from "../proto/gen/etcd/rpc_pb";
import { jsonCodec, type JsonOf, optional } from "./database/codecs";
import { clusterFates, declareRecords, declareValue } from "./database/kinds";

/** Older ancestors are forgotten. They are still found through the manifests of the newer ones. */
export const ancestorsMax = 64;

export const AncestorShape = Type.Object({
  series: Type.String(),
  /**
   * The log index at which that series ended when its successor started. Absent until the successor has listed the
   * destination.
   */
  endIndex: optional(Type.Integer({ minimum: 0 })),
  /** When that series' lease was last renewed before its successor's first backup. See `backup/series-lease.ts`. */
  renewedAtMs: optional(Type.Number()),
});
export type Ancestor = JsonOf<typeof AncestorShape>;

export const RestoredShape = Type.Object({
  source: Type.String(),
  series: Type.String(),
  backup: Type.String(),
  /** The revision and the time of the restored point. */
  revision: Type.Integer(),
  time: Type.String(),
  /** The revision at which the new cluster started. */
  newRevision: Type.Integer(),
});

/** From the manifest of the old cluster's last backup. */
export const LastRecipientsShape = Type.Object({
  recipients: Type.Array(Type.String()),
  recipientChanges: Type.Integer(),
  takenAtMs: Type.Integer(),
  replacedRecipients: optional(Type.Array(Type.Number())),
});
export type LastRecipients = JsonOf<typeof LastRecipientsShape>;

const StartsShape = Type.Array(Type.Object({ revision: Type.Integer(), atMs: Type.Number() }));

const LineageShape = Type.Object({
  /** Nearest first. Each destination has its own series, so a cluster can have several parents. */
  ancestors: Type.Array(AncestorShape),
  /** Present if the cluster was created by `--restore-from`. */
  restored: optional(RestoredShape),
  /** Set if the cluster was created from a snapshot or a copied directory, so that the original may still exist. */
  isCopy: optional(Type.Boolean()),
  /** The backup destinations that belong to another cluster. */
  foreignDestinations: optional(Type.Array(Type.String())),
  lastRecipients: optional(LastRecipientsShape),
  /** The first revision and the time of each restore. The history lacks what was written between a backup and that time. */
  starts: optional(StartsShape),
  /** All of `starts` are forced recoveries, which keep the data. Releases up to 0.6.0 do not write this. */
  isOnlyForced: optional(Type.Boolean()),
});
export type Lineage = JsonOf<typeof LineageShape>;

/** Not a named record: writing one raises a counter, which would differ on a member restored by an older release. */
export const lineageKind = declareValue({
  name: "lineage",
  codec: jsonCodec(LineageShape),
  // Each member writes it during its own offline restore, and older releases do not write it.
  scope: "local",
  ...clusterFates,
});

/** The name of the only record of `startsKind`. */
export const startsName = "all";

/** A replicated copy of `starts`, which members that join later also have. */
export const startsKind = declareRecords({
  id: "starts",
  isHashedAsUnknown: true,
  codec: jsonCodec(StartsShape),
  ...clusterFates,
});

/** Encodes the time of a forced recovery as the member name in a removal entry, which older releases ignore. */
export function forcedContext(atMs: number): Uint8Array {
  return toBinary(MemberSchema, create(MemberSchema, { name: `forcedAtMs=${Math.floor(atMs)}` }));
}

/** The time that {@link forcedContext} has encoded. Undefined for any other removal. */
export function forcedAtMsOf(context: Uint8Array): number | undefined {
  const time = /^forcedAtMs=(\d+)$/.exec(fromBinary(MemberSchema, context).name)?.[1];
  return time === undefined ? undefined : Number(time);
}

/** Adds a forced recovery to `starts`, because it may have lost writes. Undefined for any other removal. */
export function afterRemoval(
  before: Lineage | undefined,
  context: Uint8Array,
  revision: number,
): Lineage | undefined {
  const atMs = forcedAtMsOf(context);
  if (atMs === undefined) return undefined;
  const earlier = before?.starts?.filter((one) => one.revision !== revision).slice(-ancestorsMax) ?? [];
  return {
    ...(before ?? { ancestors: [], isOnlyForced: true }),
    starts: [...earlier, { revision, atMs }],
  };
}

/** Lists each series once, at its first position, with the highest known end. */
export function mergeAncestors(ancestors: readonly Ancestor[]): Ancestor[] {
  return [...Map.groupBy(ancestors, ({ series }) => series)].slice(0, ancestorsMax).map(([series, same]) => {
    const ends = same.flatMap(({ endIndex }) => endIndex ?? []);
    const renewals = same.flatMap(({ renewedAtMs }) => renewedAtMs ?? []);
    return {
      series,
      ...(ends.length > 0 && { endIndex: Math.max(...ends) }),
      ...(renewals.length > 0 && { renewedAtMs: Math.max(...renewals) }),
    };
  });
}

export function restoredText(restored: JsonOf<typeof RestoredShape>): string {
  const { source, series, revision, time, newRevision } = restored;
  return `restored revision ${revision} of ${time} from ${source} (series ${series}); the new revision is ${newRevision}`;
}

/**
 * Declares for each table what members must agree on. The form leaves out whatever may differ between healthy members.
 * Changing it needs a new feature level.
 */
import { fromBinary } from "@bufbuild/protobuf";
import { emptyBytes } from "../../base/bytes";
import { newestLevel } from "../../base/feature-level";
import type { Revision } from "../../base/ids";
import { idempotencyRetentionMs } from "../../base/limits";
import { rowChecksum, settingChecksum } from "../../base/row-sum";
import { MemberSchema } from "../../proto/gen/etcd/rpc_pb";
import { authStateKind, initialAuthState } from "../auth/auth-table";
import { writerBlockKind } from "../history/writers";
import { revisionOfResult } from "../idempotency/result-codec";
import { decodeResultRow } from "../idempotency/result-rows";
import { storedKinds } from "../stored-kinds";
import { labelOf, type Scope } from "./kinds";
import type * as schema from "./schema";
import type { Sealer } from "./sealer";
import type { SettingRows, StoredSetting } from "./setting-rows";

type TableName = (typeof schema)[keyof typeof schema]["_"]["name"];

/** A new table does not compile until it is listed here and in {@link rowHashers}. */
const tableScopes: Record<TableName, Scope | "by-kind"> = {
  alarms: "replicated",
  kept_results: "replicated",
  leases: "replicated",
  members: "replicated",
  // Only the revision and the compacted revision. The other columns describe the member's own file.
  position: "replicated",
  revisions: "replicated",
  settings: "by-kind",
  time_marks: "replicated",
};

/** Returns the names of the tables and kinds that members compare at the given feature level. */
export function replicatedParts(level: number = newestLevel): string[] {
  return [
    ...Object.entries(tableScopes).flatMap(([table, scope]) => (scope === "replicated" ? [table] : [])),
    ...storedKinds
      .knownAt(level)
      .filter((kind) => kind.scope === "replicated" && !("isHashedAsUnknown" in kind))
      .map(labelOf),
  ];
}

export interface HashContext {
  readonly compactedRevision: Revision;
  /** See `comparedFromKind`. */
  readonly comparedFrom: Revision;
  readonly timeMs: number;
  readonly sealer: Sealer;
  readonly settings: Pick<SettingRows, "decode">;
}

/** Returns undefined for a row that is not compared. */
type RowHasher = (row: never, context: HashContext) => readonly [part: string, hash: number] | undefined;

export type RowTable = Exclude<TableName, "position" | "revisions">;

export const rowHashers: Record<RowTable, RowHasher> = {
  alarms: (row: { alarm: Uint8Array }) => ["alarms", rowChecksum(row.alarm, 0)],

  members(row: { member: Uint8Array; removed: number }) {
    const { ID, name, peerURLs, clientURLs, isLearner } = fromBinary(MemberSchema, row.member);
    // Each founder takes the order of the URLs, and the names until they are published, from its own flags.
    const fields = [String(ID), isLearner, peerURLs.toSorted(), clientURLs, clientURLs.length > 0 && name];
    return ["members", rowChecksum(Buffer.from(JSON.stringify(fields)), row.removed)];
  },

  kept_results(
    row: { key: Uint8Array; time_ms: number; request_hash: Uint8Array; result: Uint8Array; checksum: number },
    { comparedFrom, timeMs, sealer },
  ) {
    // Expired results of the same time are removed in row order, which re-encryption changes.
    if (row.time_ms + idempotencyRetentionMs <= timeMs) return undefined;
    const { 3: result, 4: checksum } = decodeResultRow(
      [row.key, row.time_ms, row.request_hash, row.result, row.checksum],
      sealer,
    );
    return revisionOfResult(result) < comparedFrom ? undefined : ["kept_results", checksum];
  },

  leases: (row: { id: Uint8Array; granted_ttl_seconds: number; remaining_ttl_seconds: number }) => [
    "leases",
    rowChecksum(row.id, row.granted_ttl_seconds, row.remaining_ttl_seconds),
  ],

  settings(row: StoredSetting, { settings }) {
    const { name, value } = settings.decode(row);
    const kind = storedKinds.kindOf(name);
    // Each member thins the blocks of writers at its own pace, so writers are hashed with the key versions instead.
    if (kind?.scope !== "replicated" || kind === writerBlockKind) return undefined;
    // An import stores the initial state, which means the same as no row.
    if (kind === authStateKind && value === authStateKind.codec.encode(initialAuthState)) return undefined;
    return [labelOf(kind), settingChecksum(name, value)];
  },

  time_marks: (row: { revision: number; time_ms: number }, { compactedRevision, comparedFrom }) =>
    row.revision < Math.max(compactedRevision, comparedFrom)
      ? undefined
      : ["time_marks", rowChecksum(emptyBytes, row.revision, row.time_ms)],
};

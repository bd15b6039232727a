/**
 * The replicated status of each restore of a snapshot into the running cluster. `member/restore/README.md` describes
 * the steps.
 */
import { Type } from "@sinclair/typebox";
import type { Command } from "../../proto/gen/keelson/command_pb";
import { jsonCodec, type JsonOf } from "../database/codecs";
import { declareRecords } from "../database/kinds";
import type { RecordReader } from "../database/named-records";
import { type Migration, resetSourceId } from "../migration";
import { standbySourceId } from "../standby/record";

const RestoreShape = Type.Object({
  id: Type.String(),
  /** Hex id of the member that serves the snapshot's database to the others and proposes the restore. */
  coordinator: Type.String(),
  /** A human-readable description of where the snapshot came from. */
  source: Type.String(),
  snapshotRevision: Type.Number(),
  /** Size and SHA-256 of the staged file, which is the snapshot as a state database. */
  bytes: Type.Number(),
  sha256: Type.String(),
  /** The fingerprints of the data keys that the staged file needs. Absent if it is not encrypted. */
  dataKeys: Type.Optional(Type.Array(Type.String())),
  /** Whether users, roles and the auth-enabled setting are restored too. */
  withUsers: Type.Boolean(),
  /** Authentication stays enabled although the snapshot has it disabled (`--secure`). From feature level 6. */
  keepsAuth: Type.Optional(Type.Literal(true)),
  /** Locks and elections stay as they are in the running cluster. From feature level 10. */
  keepsLocks: Type.Optional(Type.Literal(true)),
  /**
   * The staged file is empty, and the store returns to revision 1 for a migration from the cluster with the hex id
   * `source`. The store was saved at `step` and `revision`. From feature level 7.
   */
  reset: Type.Optional(Type.Object({ source: Type.String(), step: Type.Number(), revision: Type.Number() })),
  /** Set once the restore's log entry is applied and has replaced the store. */
  done: Type.Optional(
    Type.Object({
      index: Type.Number(),
      revisionBefore: Type.Number(),
      revision: Type.Number(),
      atMs: Type.Number(),
    }),
  ),
  /** Set once the finished restore is confirmed as final. Members then delete their copy of the previous state. */
  confirmed: Type.Optional(Type.Literal(true)),
  /** Set once no member's log contains the restore entry, so the staged file can be deleted. */
  released: Type.Optional(Type.Literal(true)),
});
export type Restore = JsonOf<typeof RestoreShape>;

/** The name of a record is the id of the restore. */
export const restoreKind = declareRecords({
  id: "restore",
  codec: jsonCodec(RestoreShape),
  restore: "from-cluster",
  // The records refer to files of the old cluster.
  rebase: "drop",
  export: "keep",
});

export interface StoredRestore {
  readonly restore: Restore;
  /** The version of the restore's named record, for compare-and-swap updates. */
  readonly version: number;
}

export function storedRestores(records: Pick<RecordReader, "list">): StoredRestore[] {
  return records.list(restoreKind).map(({ value, version }) => ({ restore: value, version }));
}

export function storedRestore(records: Pick<RecordReader, "list">, id: string): StoredRestore | undefined {
  return storedRestores(records).find(({ restore }) => restore.id === id);
}

interface RestoredState {
  readonly namedRecords: Pick<RecordReader, "list">;
  readonly migration: Pick<Migration, "status">;
  readonly store: { readonly revision: number };
}

/**
 * Returns the pending restore that a "restore" command refers to. Undefined if it was abandoned or is done, if the
 * cluster is a standby, or if it is a reset and the store may have accepted a write since it was saved.
 */
export function dueRestore(state: RestoredState, { operation }: Command): Restore | undefined {
  const restore =
    operation.case === "restore" ? storedRestore(state.namedRecords, operation.value.id)?.restore : undefined;
  if (restore?.done !== undefined || state.migration.status().source === standbySourceId) return undefined;
  return restore?.reset === undefined || isAsSaved(state, restore.reset) ? restore : undefined;
}

export function isAsSaved(
  { migration, store }: RestoredState,
  saved: NonNullable<Restore["reset"]>,
): boolean {
  const { source, step } = migration.status();
  return source === resetSourceId && step === saved.step && store.revision === saved.revision;
}

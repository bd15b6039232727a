/**
 * The replicated status of each restore of a snapshot into the running cluster. `member/restore/README.md` describes
 * the steps.
 */
import type { LogIndex, Revision } from "../../base/ids";
import type { Command } from "../../proto/gen/keelson/command_pb";
import type { RecordTable } from "../database/named-records";

export const restoreKind = "restore";

export interface Restore {
  readonly id: string;
  /** Hex id of the member that serves the snapshot's database to the others and proposes the restore. */
  readonly coordinator: string;
  /** A human-readable description of where the snapshot came from. */
  readonly source: string;
  readonly snapshotRevision: Revision;
  /** Size and SHA-256 of the staged file, which is the snapshot as a state database. */
  readonly bytes: number;
  readonly sha256: string;
  /** Whether users, roles and the auth-enabled setting are restored too. */
  readonly withUsers: boolean;
  /** Set once the restore's log entry is applied and has replaced the store. */
  readonly done?: {
    readonly index: LogIndex;
    readonly revisionBefore: Revision;
    readonly revision: Revision;
    readonly atMs: number;
  };
  /** Set once the finished restore is confirmed as final. Members then delete their copy of the previous state. */
  readonly confirmed?: true;
  /** Set once no member's log contains the restore entry, so the staged file can be deleted. */
  readonly released?: true;
}

export interface StoredRestore {
  readonly restore: Restore;
  /** The version of the restore's record in the `RecordTable`, for compare-and-swap updates. */
  readonly version: number;
}

export function storedRestores(records: Pick<RecordTable, "list">): StoredRestore[] {
  return records
    .list(restoreKind)
    .map(({ value, version }) => ({ restore: JSON.parse(value) as Restore, version }));
}

export function storedRestore(records: Pick<RecordTable, "list">, id: string): StoredRestore | undefined {
  return storedRestores(records).find(({ restore }) => restore.id === id);
}

/** Returns the pending restore that a "restore" command refers to. Undefined if it was abandoned or is done. */
export function dueRestore(records: Pick<RecordTable, "list">, { operation }: Command): Restore | undefined {
  const restore =
    operation.case === "restore" ? storedRestore(records, operation.value.id)?.restore : undefined;
  return restore?.done === undefined ? restore : undefined;
}

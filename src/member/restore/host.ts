/** What a restore needs from its member, and how it writes its named record. */
import type { LogIndex } from "../../base/ids";
import { type Restore, restoreKind } from "../../state/restore/restores";
import type { StateMachine } from "../../state/state-machine";
import type { MemberOptions } from "../options";
import { changeRecord, type RecordWriter } from "../requests/change-record";
import type { Author } from "../requests/envelopes";
import type { PeerCalls } from "../requests/peer-calls";
import type { FromMember } from "../parts";

export interface RestoreHost
  extends RecordWriter, FromMember<"id" | "view" | "stopping" | "pause" | "linearizable"> {
  readonly options: Pick<MemberOptions, "dataDirectory" | "quotaBytes">;
  readonly state: Pick<
    StateMachine,
    "appliedIndex" | "featureLevel" | "cluster" | "onRecordChange" | "standby" | "namedRecords"
  >;
  readonly log: { readonly firstIndex: LogIndex };
  randomId(): bigint;
}

export type RestoreCalls = Pick<PeerCalls, "answer" | "call">;
export type RestoreCaller = Author["caller"];

const thisMember: RestoreCaller = { kind: "member", user: "" };

/** Writes the record of a restore if it still has the version `ifVersion`. Resolves with the new version. */
export function saveRestore(
  member: RecordWriter,
  restore: Restore,
  ifVersion: number,
  caller = thisMember,
): Promise<number> {
  const record = { kind: restoreKind, name: restore.id, value: restore };
  return changeRecord(member, record, caller, ifVersion);
}

/** Deletes the record of a restore if it still has the version `ifVersion`. */
export async function deleteRestore(member: RecordWriter, id: string, ifVersion: number): Promise<void> {
  await changeRecord(member, { kind: restoreKind, name: id }, thisMember, ifVersion);
}

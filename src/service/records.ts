/** Reads and writes named records: replicated values outside the key space (`state/database/named-records.ts`). */
import type { Call } from "../api/call";
import type { MemberWith } from "../member/member";
import { changeRecord } from "../member/requests/change-record";
import type { RecordKind } from "../state/database/kinds";
import type { NamedRecord } from "../state/database/named-records";

/** Identifies who writes or deletes a named record. While authentication is on, only root and this member may do so. */
type Changer = Pick<Call, "caller">;

/** The read methods do not check permissions. The services that call them must do that. */
export class RecordService {
  constructor(private readonly member: MemberWith<"requests" | "state">) {}

  /** Lists the named records of one kind, sorted by name. Reads local state, so it needs no leader but may be stale. */
  local<Value>(kind: RecordKind<Value>): NamedRecord<Value>[] {
    return this.member.state.namedRecords.list(kind);
  }

  async get<Value>(kind: RecordKind<Value>, name: string): Promise<NamedRecord<Value> | undefined> {
    await this.member.linearizable();
    return this.member.state.namedRecords.get(kind, name);
  }

  /**
   * Writes a named record and resolves with its new version. If `ifVersion` is given, the record must currently
   * have that version; 0 means that it must not exist. Rejects with `recordChanged`, `recordTooLarge` or
   * `tooManyRecords`.
   */
  put<Value>(
    kind: RecordKind<Value>,
    name: string,
    value: NoInfer<Value>,
    call: Changer,
    ifVersion?: number,
  ): Promise<number> {
    return changeRecord(this.member, { kind, name, value }, call.caller, ifVersion);
  }

  /** Deleting a record that does not exist is no error, unless `ifVersion` expects one. */
  async delete(kind: RecordKind<unknown>, name: string, call: Changer, ifVersion?: number): Promise<void> {
    await changeRecord(this.member, { kind, name }, call.caller, ifVersion);
  }

  /** Calls `listener` soon after records may have changed. The returned function removes it. */
  onChange(listener: () => void): () => void {
    return this.member.state.onRecordChange(() => queueMicrotask(listener));
  }
}

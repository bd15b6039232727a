/**
 * The service for provisional puts. Such a put is rolled back unless it is confirmed in time (`state/safeguards/rollbacks.ts`).
 */
import { create } from "@bufbuild/protobuf";
import type { Call } from "../../api/call";
import { emptyBytes, fromBinaryString } from "../../base/bytes";
import type { Revision } from "../../base/ids";
import { plural } from "../../base/text/format";
import { plainLine } from "../../values/visible";
import type { MemberWith } from "../../member/member";
import type { PutRequest } from "../../proto/gen/etcd/rpc_pb";
import { EndRollbackSchema, PutWithRollbackSchema } from "../../proto/gen/keelson/command_pb";
import type { Rollback as StoredRollback } from "../../state/safeguards/rollback-records";
import { checkPut } from "../../state/txn/validate";
import { refusalOfRead } from "../auth/permissions";

export interface Rollback extends StoredRollback {
  /** The time until the rollback is due. Unlike `untilMs`, it is not affected by clock jumps. */
  readonly leftMs: number;
}

export const rollbackSecondsDefault = 300;
export const rollbackSecondsMax = 86_400;

/** The preview's warning for a write that cancels the pending rollbacks of these keys (binary strings). */
export function canceledRollbacksWarnings([first, ...others]: readonly string[]): string[] {
  if (first === undefined) return [];
  const more = others.length === 0 ? "" : ` and of ${plural(others.length, "other key")}`;
  return [
    `This cancels the pending rollback of ${plainLine(fromBinaryString(first), 80)}${more}, so the last confirmed state will not be restored.`,
  ];
}

export class RollbackService {
  constructor(private readonly member: MemberWith<"requests" | "state" | "time">) {}

  /**
   * Puts a key. The put is rolled back after `seconds` unless it is confirmed. If `ifModRevision` is set, the key must
   * have that mod revision; 0 means that the key must not exist. Can throw `keyChanged`, `tooManyRecords`
   * or any error of a normal put.
   */
  async put(
    put: PutRequest,
    options: { readonly ifModRevision?: bigint; readonly seconds: number },
    call: Call,
  ): Promise<{ revision: Revision }> {
    checkPut(put);
    const value = create(PutWithRollbackSchema, { put, ...options });
    return this.member.write({ case: "putWithRollback", value }, "put", call);
  }

  /** Lists pending rollbacks from local state, earliest deadline first. Omits keys that the caller may not read. */
  list(call: Call): Rollback[] {
    const { rollbacks } = this.member.state;
    const mayRead = ({ key }: StoredRollback) =>
      refusalOfRead(this.member, call, fromBinaryString(key), emptyBytes) === undefined;
    // If the previous version's lease has expired, the rollback deletes the key instead of restoring that version.
    const hasLostLease = (one: StoredRollback) => {
      const lease = rollbacks.leaseOf(one);
      return lease !== 0n && this.member.state.leases.info(lease) === undefined;
    };
    return rollbacks
      .list()
      .filter((one) => rollbacks.applies(one) && mayRead(one))
      .map((one) => ({
        ...one,
        previousRevision: hasLostLease(one) ? 0 : one.previousRevision,
        leftMs: Math.max(0, Math.round(this.member.rollbackLeftMs(one))),
      }))
      .sort((a, b) => a.untilMs - b.untilMs);
  }

  /** Confirms or rolls back the pending put that was made at `revision`. Resolves with the store's revision. */
  async end(revision: bigint, how: "keep" | "roll-back", call: Call): Promise<Revision> {
    const value = create(EndRollbackSchema, { revision, keep: how === "keep" });
    return (await this.member.write({ case: "endRollback", value }, "record", call)).revision;
  }
}

/**
 * Manages protected prefixes, in which range deletes need a confirmation (`state/safeguards/protected-prefixes.ts`).
 * Prefixes are returned as binary strings.
 */
import type { Call } from "../../api/call";
import { PlainCall } from "../../api/plain-call";
import { toBinaryString } from "../../base/bytes";
import { refuse } from "../../base/errors";
import type { MemberWith } from "../../member/member";
import { keyRange } from "../../state/mvcc/key-range";
import {
  confirmationOf,
  confirmedBy,
  protectedIn,
  protectedKind,
} from "../../state/safeguards/protected-prefixes";
import { checkRoot } from "../auth/permissions";
import { RecordService } from "../records";

export { confirmationOf, confirmedBy };

/** Returns a copy of the call that is allowed to delete ranges in these protected prefixes. */
export function confirming(call: Call, prefixes: readonly string[]): Call {
  const confirmed = new PlainCall(call.caller, call.idempotency, {
    remote: call.remote,
    userAgent: call.userAgent,
    trace: call.trace,
    confirm: confirmationOf(prefixes),
  });
  call.onCancel(() => confirmed.cancel());
  return confirmed;
}

export class ProtectionService {
  readonly #records: RecordService;

  constructor(private readonly member: MemberWith<"requests" | "state">) {
    this.#records = new RecordService(member);
  }

  /** Lists the protected prefixes from local state. */
  list(call: Call): string[] {
    checkRoot(this.member, call);
    return this.#records.local(protectedKind).map(({ name }) => name);
  }

  /** The protected prefixes that a client must name in `keelson-confirm` to delete this range. */
  covering(key: Uint8Array, rangeEnd: Uint8Array): string[] {
    return protectedIn(this.member.state.namedRecords, keyRange(key, rangeEnd));
  }

  async protect(prefix: Uint8Array, call: Call): Promise<void> {
    if (prefix.length === 0) throw refuse("emptyKey");
    await this.#records.put(protectedKind, toBinaryString(prefix), "", call);
  }

  /** Removes the protection of a prefix. Returns false if it was not protected. */
  async unprotect(prefix: Uint8Array, call: Call): Promise<boolean> {
    const record = await this.#records.get(protectedKind, toBinaryString(prefix));
    checkRoot(this.member, call);
    if (record !== undefined) await this.#records.delete(protectedKind, record.name, call);
    return record !== undefined;
  }
}

/** The results of applying log entries. */
import type { RefusalName } from "../base/errors";
import type { LeaseId, LogIndex, MemberId, Revision } from "../base/ids";
import type { QuotaBreach } from "../base/domain/quota";
import type { AlarmMember, TxnResponse } from "../proto/gen/etcd/rpc_pb";
import type { AuthChange } from "../proto/gen/keelson/command_pb";
import type { MoveBatch } from "../proto/gen/keelson/move_pb";
import type { RevisionChanges } from "./mvcc/changes";

/**
 * The result of a command. `revision` goes into the response header. The `previous` fields hold encoded
 * `mvccpb.KeyValue` messages. A refused command has changed nothing.
 */
export type ApplyResult =
  | {
      readonly kind: "refused";
      readonly name: RefusalName;
      readonly revision: Revision;
      /** Appended to the error message. */
      readonly detail?: string;
      /** Present for `quotaExceeded`. */
      readonly breach?: QuotaBreach;
    }
  | {
      readonly kind: "put";
      readonly revision: Revision;
      /** The key's version after the put: 1 if the put created the key. */
      readonly version: number;
      readonly previous: Uint8Array | undefined;
    }
  | {
      readonly kind: "delete-range";
      readonly revision: Revision;
      readonly deleted: number;
      /** The deleted key-values, in key order. Empty unless the request set `prev_kv` and the result is awaited. */
      readonly previous: readonly Uint8Array[];
      /** The key-values exceed what this member builds, so no client may get this result. */
      readonly isIncomplete?: true;
    }
  /**
   * The headers in the response have only the revision. The service adds the other fields. If the result is not awaited,
   * ranges are empty and previous key-values are missing.
   */
  | {
      readonly kind: "txn";
      readonly revision: Revision;
      readonly response: TxnResponse;
      readonly isIncomplete?: true;
    }
  /**
   * An idempotent command of an older feature level was applied, but its response exceeds the limit and was dropped.
   * `keptBytes` is what older releases count for it among the stored idempotent results.
   */
  | { readonly kind: "oversized"; readonly revision: Revision; readonly keptBytes: number }
  | { readonly kind: "compaction"; readonly revision: Revision; readonly compactedRevision: Revision }
  | {
      readonly kind: "lease-grant";
      readonly revision: Revision;
      readonly id: LeaseId;
      readonly ttlSeconds: number;
      /** Set when the request was a retry with the same idempotency key. The stored result is returned again. */
      readonly repeated?: true;
    }
  /**
   * A leader proposes a revoke when a lease expires. If that revoke enters the log in a later term, it is stale: the
   * lease is kept, and `ignored` is true.
   */
  | {
      readonly kind: "lease-revoke";
      readonly revision: Revision;
      readonly id: LeaseId;
      readonly ignored: boolean;
      readonly deleted: number;
      /** Set when the request was a retry with the same idempotency key. The stored result is returned again. */
      readonly repeated?: true;
    }
  | { readonly kind: "lease-checkpoint"; readonly revision: Revision }
  | { readonly kind: "alarm"; readonly revision: Revision; readonly alarms: readonly AlarmMember[] }
  | { readonly kind: "publish"; readonly revision: Revision; readonly memberId: MemberId }
  | { readonly kind: "member-update"; readonly revision: Revision; readonly memberId: MemberId }
  | { readonly kind: "cluster-version"; readonly revision: Revision; readonly version: string }
  /** A successful request to change users, roles or permissions, or to enable or disable authentication. */
  | { readonly kind: "auth"; readonly revision: Revision; readonly change: AuthChange["change"] }
  /** A user has logged in. `token` is empty if the entry changed the stored tokens. */
  | {
      readonly kind: "login";
      readonly revision: Revision;
      readonly index: LogIndex;
      readonly user: string;
      readonly token: string;
    }
  /** A named record was changed. `version` is its new version, or 0 if it was deleted. */
  | { readonly kind: "record"; readonly revision: Revision; readonly version: number }
  /** One step of a migration (`state/migration.ts`). `batch` is the imported data, which may span many revisions. */
  | { readonly kind: "migration"; readonly revision: Revision; readonly batch: MoveBatch | undefined }
  | { readonly kind: "configuration"; readonly revision: Revision }
  /** The empty entry with which a leader opens its term. */
  | { readonly kind: "nothing"; readonly revision: Revision };

export function refusedByQuota(breach: QuotaBreach, revision: Revision): ApplyResult {
  return { kind: "refused", name: "quotaExceeded", revision, breach };
}

export type AuthResult = Extract<ApplyResult, { kind: "auth" | "login" }>;

/**
 * The result of `apply` and `resume`. `pending` means that the entry is only partly applied: call `resume` until it is
 * done, and do not apply other entries or commit the database meanwhile. `changes` is undefined if the entry created no
 * revision.
 */
export type Applied =
  | { readonly pending: true }
  | { readonly pending: false; readonly result: ApplyResult; readonly changes: RevisionChanges | undefined };

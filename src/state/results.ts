/** The results of applying log entries. */
import type { RefusalName } from "../errors";
import type { LeaseId, MemberId, Revision } from "../ids";
import type { AlarmMember, TxnResponse } from "../proto/gen/etcd/rpc_pb";
import type { AuthChange } from "../proto/gen/keelson/command_pb";
import type { MoveBatch } from "../proto/gen/keelson/move_pb";
import type { RevisionChanges } from "./mvcc/changes";

/**
 * The result of a command. `revision` goes into the header of the response. Records are encoded
 * mvccpb.KeyValue messages. A refused command has changed nothing.
 */
export type ApplyResult =
  | {
      readonly kind: "refused";
      readonly name: RefusalName;
      readonly revision: Revision;
      /** Appended to the error message. */
      readonly detail?: string;
    }
  | {
      readonly kind: "put";
      readonly revision: Revision;
      /** The key's version now, 1 when it was created. */
      readonly version: number;
      readonly previous: Uint8Array | undefined;
    }
  | {
      readonly kind: "delete-range";
      readonly revision: Revision;
      readonly deleted: number;
      /** In key order; empty unless asked for. */
      readonly previous: readonly Uint8Array[];
    }
  /** The headers in the response have only the revision. The service adds the other fields. */
  | { readonly kind: "txn"; readonly revision: Revision; readonly response: TxnResponse }
  | { readonly kind: "compaction"; readonly revision: Revision; readonly compactedRevision: Revision }
  | {
      readonly kind: "lease-grant";
      readonly revision: Revision;
      readonly id: LeaseId;
      readonly ttlSeconds: number;
      /**
       * Set when this is the stored result of an earlier request with the same idempotency key. Nothing has
       * changed now.
       */
      readonly repeated?: true;
    }
  /**
   * `ignored` is true when a leader of another term decided that the lease had expired. The lease then stays.
   */
  | {
      readonly kind: "lease-revoke";
      readonly revision: Revision;
      readonly id: LeaseId;
      readonly ignored: boolean;
      readonly deleted: number;
      /** Set when this is the stored result of an earlier request with the same idempotency key. */
      readonly repeated?: true;
    }
  | { readonly kind: "lease-checkpoint"; readonly revision: Revision }
  | { readonly kind: "alarm"; readonly revision: Revision; readonly alarms: readonly AlarmMember[] }
  | { readonly kind: "publish"; readonly revision: Revision; readonly memberId: MemberId }
  | { readonly kind: "member-update"; readonly revision: Revision; readonly memberId: MemberId }
  | { readonly kind: "cluster-version"; readonly revision: Revision; readonly version: string }
  /** A successful request to change users, roles or permissions, or to enable or disable authentication. */
  | { readonly kind: "auth"; readonly revision: Revision; readonly change: AuthChange["change"] }
  /** A user has logged in and got a token. */
  | { readonly kind: "login"; readonly revision: Revision; readonly user: string; readonly token: string }
  /** A named record was changed. `version` is the one that it has now, 0 after a deletion. */
  | { readonly kind: "record"; readonly revision: Revision; readonly version: number }
  /** One step of a migration (`move-in.ts`). `batch` is the imported data, which may span many revisions. */
  | { readonly kind: "move"; readonly revision: Revision; readonly batch: MoveBatch | undefined }
  | { readonly kind: "configuration"; readonly revision: Revision }
  /** The empty entry with which a leader opens its term. */
  | { readonly kind: "nothing"; readonly revision: Revision };

export type AuthResult = Extract<ApplyResult, { kind: "auth" | "login" }>;

/**
 * What `apply` and `resume` return. While `pending` is true, call `resume`. Until it is false, nothing else
 * may be applied or committed. `changes` is undefined when there is no new revision.
 */
export type Applied =
  | { readonly pending: true }
  | { readonly pending: false; readonly result: ApplyResult; readonly changes: RevisionChanges | undefined };

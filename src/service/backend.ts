/** What the lock, election and watch services need from a member. */
import type { StoreError } from "../base/errors";
import type {
  DeleteRangeRequestSchema,
  DeleteRangeResponseSchema,
  LeaseGrantRequestSchema,
  LeaseGrantResponseSchema,
  RangeRequestSchema,
  RangeResponseSchema,
  TxnRequestSchema,
  TxnResponseSchema,
  WatchCreateRequest,
} from "../proto/gen/etcd/rpc_pb";
import type { Call, UnaryHandler } from "../api/call";
import type { Caller } from "../api/caller";
import type { QuotaLimiter } from "../member/quotas/limiter";
import type { WatchHub } from "../watch/hub";
import type { WatchedRange } from "../watch/stream";
import type { HeldCalls } from "./auth/held-calls";

/** What a member offers for watches. */
export interface WatchBackend {
  readonly hub: WatchHub;
  /** The member's monotonic clock. */
  monotonicMs(): number;
  /** True once the member is stopping. */
  readonly stopping: boolean;
  /**
   * Calls `listener` when the member stops, or immediately if it is already stopping. Returns a function that removes
   * the listener.
   */
  onStop(listener: () => void): () => void;
  /** Returns an error if the caller may not watch this range. A backend without this method allows every watch. */
  refusal?(request: WatchCreateRequest, call: Call): StoreError | undefined;
  /** Ends waiting calls whose login is revoked. Absent in backends without authentication. */
  readonly heldCalls?: Pick<HeldCalls, "hold"> | undefined;
  /** Absent in backends without quotas. */
  readonly quotas?: Pick<QuotaLimiter, "watches" | "isWatchLimited" | "refusalOfWatch">;
  /** Counts a watch that begins in the history against the request rate. Undefined for other watches. */
  reserveCatchUp?(
    request: WatchCreateRequest,
    call: Call,
  ): ReturnType<QuotaLimiter["reserveCatchUp"]> | undefined;
  pause?(durationMs: number): Promise<void>;
  /** Calls `listener` when permissions may have changed. Absent in backends without authentication. */
  onAuthChange?(listener: () => void): void;
  /** True while authentication is enabled. */
  readonly requiresLogin?: boolean;
  /** Checks the permissions of an open watch again. Returns an error if `caller` may no longer read `range`. */
  refusalNow?(range: WatchedRange, caller: Caller): StoreError | undefined;
}

/**
 * The KV and lease operations on which locks and elections are built. They have the types of the methods of
 * `KvService` and `LeaseService`.
 */
export interface KvBackend {
  range: UnaryHandler<typeof RangeRequestSchema, typeof RangeResponseSchema>;
  deleteRange: UnaryHandler<typeof DeleteRangeRequestSchema, typeof DeleteRangeResponseSchema>;
  txn: UnaryHandler<typeof TxnRequestSchema, typeof TxnResponseSchema>;
  leaseGrant: UnaryHandler<typeof LeaseGrantRequestSchema, typeof LeaseGrantResponseSchema>;
  discardLease(id: bigint): Promise<void>;
}

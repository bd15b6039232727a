/** Limits that more than one file uses. Where etcd has a flag for a limit, that flag overrides it. */

/** The largest request that is accepted (etcd's --max-request-bytes). */
export const requestBytesMaxDefault = 1_572_864;
/** A gRPC message may be larger than the request limit by this much, for the fields around the request. */
export const grpcOverheadBytes = 524_288;
/** The longest time that work may block the event loop before it yields. */
export const sliceBudgetMs = 10;
/**
 * Proposals are refused when more than this many committed entries wait to be applied. etcd's limit is 5,000. Keelson
 * needs a higher limit for the same load, because one fsync can commit a large burst of entries.
 */
export const committedUnappliedMax = 20_000;
/** The largest lease TTL in seconds. */
export const leaseTtlSecondsMax = 9_000_000_000;
/** The quota when --quota-backend-bytes is 0. */
export const quotaBytesDefault = 2 * 1024 ** 3;
/** The open SQLite transaction is committed early, ahead of the periodic commit, once it holds this many bytes. */
export const applyCommitBytes = 1024 ** 2;
/** Space reserved on the data disk and on the log disk, so that a member can still restart when they are full. */
export const startReserveBytes = 4 * 1024 ** 2;
/**
 * While the disk is too full for a SQLite commit, the uncommitted rows wait in memory. Once they exceed this size, the
 * member stops applying entries.
 */
export const waitingCommitBytesMax = 16 * 1024 ** 2;
/** With less free disk space than this, proposals are refused. Deletes and compactions are still accepted. */
export const diskReserveBytes = 64 * 1024 ** 2;
/** How many bytes of the newest log entries consensus loads at startup, and keeps in memory for a lagging follower. */
export const logTailBytesMax = 4 * 1024 ** 2;
/** Proposals are refused while the total size of the uncommitted entries exceeds this. */
export const uncommittedBytesMax = 256 * 1024 ** 2;
/**
 * Limits for replication to one follower. `appendBytesMax` applies to a single append message. The `inflight` limits
 * apply to all unacknowledged append messages together.
 */
export const appendBytesMax = 1024 ** 2;
export const inflightBytesMax = 32 * 1024 ** 2;
export const inflightMessagesMax = 256;
/**
 * The minimum rate of a snapshot download, which applies even if it delays clients. At this rate, 1 GB takes a minute.
 */
export const snapshotBytesPerSecondMin = 16 * 1024 ** 2;
/** The leader reads old log entries for lagging followers in pieces of this size, unless the log grows faster. */
export const catchUpPieceBytes = 256 * 1024;
/**
 * A snapshot is read, sent and written in small pieces, so that no single step delays a put for long. Fast links use
 * `snapshotPieceBytesMax`.
 */
export const snapshotPieceBytes = 128 * 1024;
export const snapshotPieceBytesMax = 1024 ** 2;
/** An interrupted download of a snapshot can be resumed for this long. */
export const snapshotResumeMs = 300_000;
/**
 * Limits for the unanswered proposals that a follower has forwarded to the leader. Above the limits, new proposals wait
 * on the follower. Otherwise the connection's send queue could overflow and drop them.
 */
export const forwardedBytesMax = 32 * 1024 ** 2;
export const forwardedBatchesMax = 4_096;
/**
 * When a follower has requested no piece of its snapshot for this long, it is
 * assumed to have stopped the transfer.
 */
export const snapshotSilenceMs = 5_000;
/** The longest delay before retrying a failed snapshot copy or installation. The delay starts at 1 s and doubles. */
export const snapshotRetryMsMax = 60_000;
/**
 * When a snapshot replaces the state, reads that have already begun may continue
 * on the old state for this long.
 */
export const retiredStateMs = 60_000;

/** How long the result of an idempotent write is kept, by the leader's clock as recorded in log entries. */
export const idempotencyRetentionMs = 15 * 60_000;
/** When the stored results of idempotent writes total this many bytes, writes with a new idempotency key are refused. */
export const storedResultsBytesMax = 256 * 1024 ** 2;
/**
 * Limits for one transaction or range delete (`state/txn/txn-cost.ts`): the size of its response, the same if all members
 * store it under an idempotency key, and the data that it scans. They decide how commands are applied, so they can only
 * be changed with a new feature level.
 */
export const txnResponseBytesMax = 256 * 1024 ** 2;
export const storedResponseBytesMax = 16 * 1024 ** 2;
export const txnScanBytesMax = 2 * 1024 ** 3;

/** The limits that follow from the member's memory limit. */
export function memoryLimitsOf(memoryBytes: number) {
  const quarterBytes = Math.min(2 * 1024 ** 3, Math.floor(memoryBytes / 4));
  return {
    /** The largest response of a single range, if no other large range is being read. */
    loneRangeBytesMax: Math.floor(memoryBytes / 2),
    /**
     * The largest response to a transaction or range delete that this member builds. That takes up to about six times its
     * size. Members differ in it, so it must never decide the effect of a command.
     */
    builtTxnBytesMax: Math.floor(memoryBytes / 10),
    /**
     * A memory limit for responses, summed over all clients. It applies separately to the large ranges that are being
     * built, and to all responses that clients have not read yet (`byte-budget.ts`).
     */
    unreadRangeBytesMax: quarterBytes,
    /** Received gRPC requests that have not been answered. Processing one takes about four times its size. */
    grpcRequestBytesMax: Math.min(256 * 1024 ** 2, Math.floor(memoryBytes / 16)),
    /** The same for the JSON gateway, whose requests take about six times their size. */
    gatewayRequestBytesMax: Math.min(128 * 1024 ** 2, Math.floor(memoryBytes / 32)),
    watchersBytesMax: Math.floor(memoryBytes / 4),
    /** The memory that the running requests of REST and the console reserve together (`api/memory-needs.ts`). */
    requestMemoryBytesMax: quarterBytes,
    /** The memory of watch events that are being sent. It applies separately to REST, and to gRPC with the gateway. */
    eventMemoryBytesMax: Math.floor(quarterBytes / 2),
    recordCacheBytesMax: Math.min(64 * 1024 ** 2, Math.floor(memoryBytes / 32)),
    /** The console's plans that wait for their confirmation. */
    storedPlanBytesMax: Math.min(256 * 1024 ** 2, Math.floor(memoryBytes / 8)),
    /** The console's previews, notices and refused forms, which it keeps for the next request. */
    storedPageBytesMax: Math.min(64 * 1024 ** 2, Math.floor(memoryBytes / 32)),
    /** The buffers of requests that wait for a reservation. This limits their number to half of `openRequestsMax`. */
    requestQueueBytesMax: Math.min(128 * 1024 ** 2, Math.floor(memoryBytes / 16)),
    /** The limit for open REST requests. Watches and lock requests are each counted separately. */
    openRequestsMax: Math.min(4_096, Math.floor(memoryBytes / (256 * 1024))),
  };
}

export const {
  loneRangeBytesMax,
  builtTxnBytesMax,
  unreadRangeBytesMax,
  grpcRequestBytesMax,
  gatewayRequestBytesMax,
  watchersBytesMax,
  requestMemoryBytesMax,
  eventMemoryBytesMax,
  recordCacheBytesMax,
  storedPlanBytesMax,
  storedPageBytesMax,
  requestQueueBytesMax,
  openRequestsMax,
} = memoryLimitsOf(process.constrainedMemory());
/**
 * How many large range reads may be queued before further ones are refused. The same limit applies to queued chunks of
 * streamed ranges. The limit is high because five Kubernetes API servers that start together send several hundred large
 * reads.
 */
export const waitingRangesMax = 2_000;
/** A request that has waited this long for memory is refused. It is less than the time allowed for its body. */
export const requestWaitSecondsMax = 60;

/** The maximum length of an identity provider's token. Proxies commonly limit a header to 8 KiB. */
export const tokenCharactersMax = 16 * 1024;

/** Limits that more than one file uses. Where etcd has a flag for a limit, that flag overrides it. */

/** The largest request that is accepted (etcd's --max-request-bytes). */
export const requestBytesMaxDefault = 1_572_864;
/** A gRPC message may be larger than the request limit by this much, for the fields around the request. */
export const grpcOverheadBytes = 524_288;
/** The longest time that work may block the event loop before it yields. */
export const sliceBudgetMs = 10;
/**
 * Proposals are refused when more committed entries than this wait to be applied. etcd's limit is 5,000. Here
 * a whole group commit is committed at once, so the same load gives a larger number.
 */
export const committedUnappliedMax = 20_000;
/** The largest lease TTL in seconds. */
export const leaseTtlSecondsMax = 9_000_000_000;
/** The quota when --quota-backend-bytes is 0. */
export const quotaBytesDefault = 2 * 1024 ** 3;
/** An open SQLite transaction with this many bytes of rows is committed before its interval has passed. */
export const applyCommitBytes = 1024 ** 2;
/** Space reserved on the data disk and on the log disk, so that a member can still restart when they are full. */
export const startReserveBytes = 4 * 1024 ** 2;
/**
 * While the disk has no space for a commit, applied rows wait in memory. Above this many bytes no more
 * entries are applied.
 */
export const waitingCommitBytesMax = 16 * 1024 ** 2;
/** Proposals stop when less than this is free on the disk. Deletes and compactions are still accepted. */
export const diskReserveBytes = 64 * 1024 ** 2;
/**
 * Bytes of the newest log entries that recovery loads and consensus keeps in memory. Kept small: entries held
 * for 0.1 s survive the garbage collector's quick passes and then take memory until its next full one.
 */
export const logTailBytesMax = 4 * 1024 ** 2;
/** Proposals are refused while entries of more than this many bytes wait to be committed. */
export const uncommittedBytesMax = 256 * 1024 ** 2;
/**
 * Bytes of one append message to a follower. The next two limit all append messages
 * sent to it and not answered yet.
 */
export const appendBytesMax = 1024 ** 2;
export const inflightBytesMax = 32 * 1024 ** 2;
export const inflightMessagesMax = 256;
/** Rate limit for sending a snapshot to one follower, in bytes per second: 1 GB takes a minute. */
export const snapshotBytesPerSecond = 16 * 1024 ** 2;
/**
 * Rate limit for older log entries that the leader reads from disk for followers that are behind, in bytes
 * per second. They are read in pieces of `catchUpPieceBytes`.
 */
export const catchUpBytesPerSecond = 16 * 1024 ** 2;
export const catchUpPieceBytes = 256 * 1024;
/** A snapshot is read, sent and written in pieces of at most this size, so that no piece delays a put for long. */
export const snapshotPieceBytes = 128 * 1024;
/**
 * Limits for proposals that a follower has sent to the leader and that are not answered yet. Further ones
 * wait on the follower, because a full connection drops messages.
 */
export const forwardedBytesMax = 32 * 1024 ** 2;
export const forwardedBatchesMax = 4_096;
/**
 * When a follower has requested no piece of its snapshot for this long, it is
 * assumed to have stopped the transfer.
 */
export const snapshotSilenceMs = 5_000;
/**
 * Failed copies and installations of snapshots are retried after one second, then after
 * growing delays up to this one.
 */
export const snapshotRetryMsMax = 60_000;
/**
 * When a snapshot replaces the state, reads that have already begun may continue
 * on the old state for this long.
 */
export const retiredStateMs = 60_000;

/** How long the result of an idempotent write is kept, by the leader's clock as recorded in log entries. */
export const idempotencyKeptMs = 15 * 60_000;
/**
 * Limit for each of two totals over all clients: bytes of ranges that are being put together, and bytes of
 * range answers that clients have not read yet. Above it, further large ranges are refused. At most a quarter
 * of the memory that this process may use.
 */
export const unreadRangeBytesMax = Math.min(2 * 1024 ** 3, Math.floor(process.constrainedMemory() / 4));
/**
 * How many large ranges, and parts of streamed ranges, may wait for their turn. Further ones are refused.
 * Five Kubernetes API servers that start at the same time send some hundreds.
 */
export const waitingRangesMax = 2_000;

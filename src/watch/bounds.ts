/** The limits of the watch hub. A scan is one read of history, shared by unsynced watchers. */

/** The most revisions that one scan of history reads for unsynced watchers, and so the most in one response. */
export const scanRevisionsMax = 1_000;
/**
 * The most bytes that one scan of history reads, and that it sends to one watcher. A revision is never split,
 * so the last one may exceed the limit.
 */
export const scanBytesMax = 1024 ** 2;
/** The most unsynced watchers that are served from one scan of history. */
export const scanWatchersMax = 512;
/**
 * A scan of history compares each watcher with each change. This limits the number of comparisons, so that a
 * scan takes a few milliseconds at most.
 */
export const scanComparisonsMax = 200_000;
/** When more events than this wait for the next flush, they are sent at once. */
export const pendingEventsMax = 1_000;
/** When the events that wait for the next flush hold more bytes than this, they are sent at once. */
export const pendingBytesMax = 256 * 1024;
/**
 * Number of recent revisions kept in memory. Watchers that are only a little late are served from them,
 * without a read of the database.
 */
export const tailRevisionsMax = 16_384;
/**
 * Bytes of the recent revisions kept in memory: their records, and the previous values that watchers asked
 * for.
 */
export const tailBytesMax = 8 * 1024 ** 2;
/**
 * For watchers that asked for fragments, a response is split when its events exceed --max-request-bytes by this
 * much, as in etcd.
 */
export const fragmentOverheadBytes = 512 * 1024;
export const fragmentBytesDefault = 1_572_864 + fragmentOverheadBytes;
/** Time between two periodic progress notifications of a stream. */
export const progressIntervalMsDefault = 600_000;

/** How much one call of {@link WatchHub.work} may do. */
export interface WorkBudget {
  /** Revisions read from history in one shared scan. */
  readonly revisionsMax: number;
  /** Bytes of records read from history in one shared scan. */
  readonly bytesMax: number;
  /** Number of watchers that one scan may serve. */
  readonly watchersMax: number;
}

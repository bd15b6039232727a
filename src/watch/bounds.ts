/** The limits of the watch hub. A scan is one read of history, shared by unsynced watchers. */

/** Limit on the revisions that one scan of history reads. This also limits the revisions in one response. */
export const scanRevisionsMax = 1_000;
/**
 * Limit on the bytes that one scan of history reads, and on the bytes it sends to one watcher. A revision is never
 * split, so a scan's last revision may exceed the limit.
 */
export const scanBytesMax = 1024 ** 2;
/**
 * The scan limit for watchers that request `prev_kv`. Previous values roughly double the size of events, and events
 * beyond `scanBytesMax` would be dropped and read again.
 */
export const scanWithPreviousBytesMax = 0.45 * scanBytesMax;
/** Limit on the number of unsynced watchers that one scan of history serves. */
export const scanWatchersMax = 512;
/**
 * A scan of history compares each watcher with each change. This limit on watchers × changes keeps a scan within a few
 * milliseconds.
 */
export const scanComparisonsMax = 200_000;
/**
 * A search of the key index that may not pay off can take this share of the time of the scans that it could replace
 * (`history-reader.ts`). Times are measured in scanned rows.
 */
export const searchShare = 1 / 8;
/** A group starts with an index search if its estimated cost is at most this many rows. Otherwise it starts with a scan. */
export const firstSearchRowsMax = 1_000;
/** No search starts that is estimated to take longer, about 30 steps, because its watcher keeps its turn meanwhile. */
export const searchRowsMax = 32_000;
/** A row that a search reads costs this many scanned rows more than the same row in a scan. */
export const searchedRowExtraCost = 2;
/** Limit on the bytes of windows that are kept for other watchers. They are counted as for `tailBytesMax`. */
export const cachedWindowsBytesMax = 8 * 1024 ** 2;
/** Fixed overhead charged for each cached window, so that empty windows cannot fill the cache without limit. */
export const windowOverheadBytes = 4 * 1024;
/** If more than this many events are pending, the hub flushes them early. */
export const pendingEventsMax = 1_000;
/** If the pending events total more than this many bytes, the hub flushes them early. */
export const pendingBytesMax = 256 * 1024;
/**
 * Limits for delivering one revision while it is published (`large-revision.ts`): its events and their bytes, summed
 * over all groups of watchers, and the bytes of previous values that are read for it.
 */
export const liveEventsMax = 50_000;
export const liveBytesMax = 64 * 1024 ** 2;
export const liveLoadedBytesMax = 4 * 1024 ** 2;
/** How many changes of one revision are turned into events in one step, for a watcher that is behind. */
export const stepChangesMax = 10_000;
/** How many watchers of closed streams are removed in one step. */
export const stepRemovalsMax = 2_000;
/** Limit on the watchers of one stream. A progress request or a change of permissions visits them all in one step. */
export const streamWatchersMax = 100_000;
/** Estimates the memory of a watcher with a range of its own. The range is stored twice: it also names the group. */
export const watcherBytes = (rangeBytes: number): number => 1024 + 2 * rangeBytes;
/** Events are joined into one chunk up to this size. Above it, responses share the events and copy nothing. */
export const joinedBytesMax = 4 * 1024 ** 2;
/**
 * Events are not joined if their average size exceeds this, because copying them would cost more than separate chunks.
 */
export const joinedEventBytesMax = 2 * 1024;
/** The number of recent revisions kept in memory, so that slightly lagging watchers need no database read. */
export const tailRevisionsMax = 16_384;
/** Limit on the bytes of recent revisions in memory. Counts their key-values and any loaded `prev_kv` values. */
export const tailBytesMax = 8 * 1024 ** 2;
/** While writes are paced (`pacing.ts`), this many bytes of events are published per turn of the event loop. */
export const pacedTurnBytes = 16 * 1024;
/**
 * A backlog of entries yields to watchers for at most this long. Writers on other members do not wait for this one, so
 * one expensive watcher could otherwise make it fall behind the cluster.
 */
export const pacedMsMax = 100;
/**
 * A lower limit than `pacedMsMax`, for a watcher that must read its events from the database. Its catch-up can take
 * seconds, and the higher limit would delay all other clients throughout.
 */
export const farBehindPacedMsMax = 10;
/** Pacing ends at most this many bytes of events after the client has stopped reading. */
export const pacingCreditBytesMax = 1024 ** 2;
/** If a watcher asked for fragments, its responses are split at --max-request-bytes plus this overhead, as in etcd. */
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
  /** No further watcher is served once the scan has sent this many bytes. */
  readonly sentBytesMax: number;
}

/**
 * The budget while several flows of the fair scheduler compete for time. A step then takes about a millisecond,
 * including sending its responses.
 */
export const contendedBudget: WorkBudget = {
  revisionsMax: 256,
  bytesMax: 128 * 1024,
  watchersMax: 64,
  sentBytesMax: 512 * 1024,
};
/**
 * While flows compete, one flush sends at most this many responses. The remaining watchers fall behind, and catch up
 * within their own flow's share of time. If a group has several watchers, every `responseBytes` bytes of a response
 * count as one more response.
 */
export const contendedResponsesMax = 256;
export const responseBytes = 8 * 1024;

/**
 * The watch hub of a member: it sends events to watchers. `README.md` draws how events flow, `rules.md` lists
 * what clients can rely on.
 */
import { assert } from "../base/assert";
import type { Revision } from "../base/ids";
import type { WatchCreateRequest } from "../proto/gen/etcd/rpc_pb";
import type { RevisionChanges } from "../state/mvcc/changes";
import type { History } from "../state/mvcc/history";
import { fragmentBytesDefault, progressIntervalMsDefault, type WorkBudget } from "./bounds";
import { CatchUp } from "./catch-up";
import { CatchUpQueue } from "./catch-up-queue";
import { automaticId, type CreateDecision, decideCreate } from "./create-decision";
import { GroupIndex } from "./group-index";
import { groupsWatching } from "./large-revision";
import { LiveDelivery } from "./live-delivery";
import { Pacing } from "./pacing";
import { isOwedProgressDue, ProgressNotifier } from "./progress";
import { WatcherRegistry } from "./registry";
import { noWatcher, Responder } from "./responder";
import type { RevisionEvents } from "./revision-events";
import { Revisions } from "./revisions";
import { type StreamHub, WatchStream, type WatchSink } from "./stream";

export interface WatchHubOptions {
  /** The stored revisions. The hub reads them to let watchers catch up, and to find previous values (`prev_kv`). */
  readonly history: History;
  /** Returns an encoded etcdserverpb.ResponseHeader with `revision` and the current cluster id, member id and term. */
  readonly header: (revision: Revision) => Uint8Array;
  /**
   * Called when {@link WatchHub.work} has something to do. It is not called again until `work` has returned false.
   * It must only schedule a call of `work`, and must not call the hub synchronously.
   */
  readonly wake?: () => void;
  /**
   * The size at which a response is split into fragments, if the watcher asked for fragments. As in etcd, it is
   * --max-request-bytes plus 512 KiB.
   */
  readonly fragmentBytes?: number;
  /** Time between periodic progress notifications (etcd's --watch-progress-notify-interval). */
  readonly progressIntervalMs?: number;
  /**
   * Returns a random number in [0, 1). The hub uses it to delay each stream's progress notifications by up to a
   * tenth of `progressIntervalMs`, so that streams do not all send at the same time.
   */
  readonly jitter?: () => number;
  /** A watcher is canceled if one revision takes more memory than this, with the previous values that it asks for. */
  readonly revisionBytesMax?: number;
  /** The memory that all watchers may take; see {@link WatchHub.hasCapacity}. */
  readonly watchersBytesMax?: number;
  /** Decides which stream catches up next. Without it, {@link WatchHub.work} serves the streams round robin. */
  readonly scheduler?: CatchUpScheduler;
}

export interface CatchUpScheduler {
  /** How many responses one flush may send. The watchers beyond that fall behind. */
  readonly liveResponsesMax: number;
  /**
   * Called when a stream has become runnable. The scheduler must not call {@link WatchHub.work} synchronously. It
   * should schedule such calls for the stream for as long as {@link WatchHub.isRunnable} returns true.
   */
  runnable(stream: WatchStream): void;
}

/** Counters and gauges for metrics. */
interface WatchStats {
  readonly streams: number;
  readonly watchers: number;
  /** Watchers that are behind and wait for a read of history. */
  readonly catchingUp: number;
  /** Streams whose client does not keep up. */
  readonly paused: number;
  /** The number of events sent to clients since the start. */
  readonly eventsSent: number;
  /** Events that wait for {@link WatchHub.flush}. */
  readonly eventsPending: number;
  /** The number of recent revisions that are cached in memory for watchers that are slightly behind. */
  readonly revisionsInMemory: number;
}

/**
 * All watchers of a member. Deterministic: no clock, no timer, no socket. Times are passed as arguments.
 *
 * The hub coordinates its components. It flushes the pending events before any other response, so that
 * no response overtakes them. It always does so through {@link flush}, which `TimedWatchHub` overrides.
 */
export class WatchHub implements StreamHub {
  readonly pacing: Pacing;
  readonly #revisions: Revisions;
  readonly #groups: GroupIndex;
  readonly #queue: CatchUpQueue;
  readonly #responder: Responder;
  readonly #progress: ProgressNotifier;
  readonly #registry: WatcherRegistry;
  readonly #live: LiveDelivery;
  readonly #catchUp: CatchUp;

  readonly #hasScheduler: boolean;
  readonly #wakeMember: () => void;
  /** True while the member keeps calling {@link work}. Set when the hub calls `wake`; cleared when no work is left. */
  #awake = false;

  constructor(options: WatchHubOptions) {
    const { scheduler } = options;
    this.#hasScheduler = scheduler !== undefined;
    this.#wakeMember = options.wake ?? (() => {});
    this.#revisions = new Revisions(options.history);
    this.pacing = new Pacing(this.#revisions.tail);
    this.#groups = new GroupIndex();
    this.#queue = new CatchUpQueue((stream) => scheduler?.runnable(stream));
    this.#responder = new Responder(
      this.#revisions,
      options.header,
      options.fragmentBytes ?? fragmentBytesDefault,
    );
    const parts = {
      revisions: this.#revisions,
      pacing: this.pacing,
      groups: this.#groups,
      queue: this.#queue,
      responder: this.#responder,
    };
    this.#progress = new ProgressNotifier({
      ...parts,
      intervalMs: options.progressIntervalMs ?? progressIntervalMsDefault,
      jitter: options.jitter ?? (() => 0),
    });
    this.#registry = new WatcherRegistry({
      ...parts,
      progress: this.#progress,
      watchersBytesMax: options.watchersBytesMax ?? Infinity,
    });
    this.#live = new LiveDelivery({ ...parts, scheduler });
    this.#catchUp = new CatchUp({
      ...parts,
      registry: this.#registry,
      hub: this,
      revisionBytesMax: options.revisionBytesMax ?? Infinity,
    });
  }

  /** The newest revision that was published. */
  get revision(): Revision {
    return this.#revisions.current;
  }

  /** True while {@link work} has something to do. */
  get hasWork(): boolean {
    return (this.#queue.runnable.size > 0 && !this.#hasScheduler) || this.#registry.hasClosing;
  }

  /** True if the stream has watchers that are behind, and its client is reading. */
  isRunnable(stream: WatchStream): boolean {
    return this.#queue.runnable.has(stream);
  }

  /** The bytes of events that were sent to watchers that were behind. */
  get caughtUpBytes(): number {
    return this.#catchUp.sentBytes;
  }

  /** Counters and gauges. Goes through all streams, so it is too slow for frequent calls. */
  get stats(): WatchStats {
    let catchingUp = 0;
    let paused = 0;
    for (const stream of this.#registry.streams) {
      catchingUp += stream.unsynced.size;
      if (stream.paused) paused++;
    }
    return {
      streams: this.#registry.streams.size,
      watchers: this.#registry.watcherCount,
      catchingUp,
      paused,
      eventsSent: this.#responder.eventsSent,
      eventsPending: this.#live.pendingEvents,
      revisionsInMemory: this.#revisions.tail.size,
    };
  }

  // --- Methods that the member calls -----------------------------------------------------------------------------

  /** Whether {@link flush} has anything to send. */
  get hasUnflushed(): boolean {
    return this.#live.hasUnflushed;
  }

  /** The same as in {@link stats}, without visiting the streams. */
  get eventsSent(): number {
    return this.#responder.eventsSent;
  }

  /** Queues the changes of one revision for the next {@link flush}. Revisions must be published in order. */
  publish(source: RevisionChanges): void {
    assert(
      source.revision > this.revision,
      () => `revision ${source.revision} was published out of order, after revision ${this.revision}`,
    );
    this.#revisions.moveTo(source.revision);
    if (this.#registry.watcherCount === 0) return;
    const entry = this.#revisions.eventsOf(source);
    if (!this.#live.offer(entry)) this.#deliverLater(entry);
    this.#revisions.keepRecent(entry);
    if (this.#live.isFull) this.flush();
  }

  /**
   * Flushes earlier revisions, then marks this revision's watchers as unsynced, so that they receive it by catching up.
   */
  #deliverLater(entry: RevisionEvents): void {
    const { revision, changes } = entry;
    this.flush();
    for (const group of groupsWatching(this.#groups.all(), changes))
      for (const watcher of group.synced)
        if (watcher.floor <= revision) this.#queue.fallBehind(watcher, revision);
    this.#revisions.keepLarge(entry);
    this.#wake();
  }

  /** Advances the hub to `revision` without events. Used for revisions that changed no key. */
  advance(revision: Revision): void {
    assert(
      revision >= this.revision,
      () => `cannot advance to revision ${revision}, which is before the current revision ${this.revision}`,
    );
    this.#revisions.moveTo(revision);
  }

  /** Sends what was published since the last flush: call it once after each batch of applied entries. */
  flush(): void {
    this.#live.flush();
  }

  /**
   * Returns a runnable stream that would lose deferred events, or their previous values, to a compaction at `revision`.
   * Pass the stream to {@link work} before compacting.
   */
  deferredUpTo(revision: Revision): WatchStream | undefined {
    return this.#queue.deferredUpTo(revision);
  }

  /**
   * Called after a compaction at `revision`. Watchers that still need older events will be canceled. If a watcher's
   * stream is paused by backpressure, the cancellation waits until the stream resumes.
   */
  compacted(revision: Revision): void {
    assert(
      revision <= this.revision,
      `compaction revision ${revision} is beyond the current revision ${this.revision}`,
    );
    this.#live.forbidDeferringPending();
    this.#wake();
  }

  /** Called after a migration has reset the store. No watcher can continue, because `history` reuses its revisions. */
  restart(history: History): void {
    for (const stream of this.#registry.streams)
      for (const id of stream.watchers.keys())
        this.cancelWatcher(stream, id, "keelson: the store was reset for a migration; read the keys again");
    this.#revisions.moveTo(history.revision);
    this.reset(history);
  }

  /** Called after a snapshot has replaced the state. Each watcher resumes at its next revision in the new `history`. */
  reset(history: History): void {
    assert(
      history.revision >= this.revision,
      `snapshot at revision ${history.revision} is older than the watchers' revision ${this.revision}`,
    );
    this.#live.forbidDeferringPending();
    this.flush();
    const reached = this.revision + 1;
    this.#revisions.replaceHistory(history);
    this.#catchUp.abandonUnfinished();
    for (const group of this.#groups.all()) {
      for (const watcher of group.synced) {
        const next = Math.max(watcher.floor, reached);
        if (next <= this.revision) this.#queue.fallBehind(watcher, next);
      }
    }
    this.#wake();
  }

  /**
   * Does one step of catching up: reads a range of history, and sends it to the unsynced watchers that need it.
   * Returns true if there is more to do. The caller should then let other work run, and call this again.
   * With a scheduler, a step without `stream` only removes the watchers of closed streams.
   */
  work(budget: Partial<WorkBudget> = {}, stream?: WatchStream): boolean {
    this.flush();
    this.#registry.removeClosed();
    if (stream !== undefined) this.#catchUp.step(budget, this.isRunnable(stream) ? [stream] : []);
    else if (!this.#hasScheduler) this.#catchUp.step(budget, this.#queue.runnable);
    this.#awake = this.hasWork;
    return this.#awake;
  }

  /** Periodic work: frees memory, and sends the progress notifications that are due at this monotonic time. */
  tick(nowMs: number): void {
    // The tail caches recent revisions for watchers that are behind. If no watcher is behind, free its memory.
    if (this.#revisions.holdsMemory && !this.hasUnflushed && this.stats.catchingUp === 0)
      this.#revisions.freeMemory();
    if (nowMs < this.#progress.dueAtMs) return;
    this.flush();
    this.#progress.sendDue(nowMs);
  }

  /** Opens a stream. Its periodic progress notifications are timed from `nowMs`, a monotonic time. */
  openStream(sink: WatchSink, nowMs: number): WatchStream {
    const stream = new WatchStream(this, sink);
    this.#registry.openStream(stream, nowMs);
    return stream;
  }

  /** Whether one more watcher stays within the limits of its stream and of the member. */
  hasCapacity(stream: WatchStream, { key, rangeEnd }: WatchCreateRequest): boolean {
    return this.#registry.hasCapacity(stream, key.length + rangeEnd.length);
  }

  // --- StreamHub: methods that streams call ---------------------------------------------------------------------

  createWatcher(stream: WatchStream, request: WatchCreateRequest): CreateDecision["kind"] {
    this.flush();
    const decision = decideCreate(request, {
      isIdInUse: stream.watchers.has(request.watchId),
      compactedRevision: this.#revisions.compacted,
    });
    if (decision.kind === "refused") {
      this.rejectWatcher(stream, decision.reason);
      return decision.kind;
    }
    const id = request.watchId === automaticId ? stream.assignId() : request.watchId;
    this.#responder.answer(stream, id, { created: true });
    if (decision.kind === "compacted") this.#responder.sendCompacted(stream, id);
    else if (!this.#registry.add(stream, id, decision.settings).synced) this.#wake();
    return decision.kind;
  }

  rejectWatcher(stream: WatchStream, reason: string): void {
    this.flush();
    this.#responder.answer(stream, noWatcher, { created: true, canceled: true, reason });
  }

  cancelWatcher(stream: WatchStream, watchId: bigint, reason = ""): void {
    const watcher = stream.watchers.get(watchId);
    if (watcher === undefined) return;
    this.flush();
    this.#registry.remove(watcher, reason);
    this.#responder.answer(stream, watchId, { canceled: true, reason });
    if (isOwedProgressDue(stream)) this.answerProgress(stream);
  }

  answerProgress(stream: WatchStream): void {
    this.flush();
    this.#progress.answerRequest(stream);
  }

  streamPaused(stream: WatchStream): void {
    this.#queue.suspend(stream);
  }

  streamResumed(stream: WatchStream): void {
    if (stream.unsynced.size === 0) return;
    this.#queue.resume(stream);
    this.#wake();
  }

  closeStream(stream: WatchStream): void {
    this.#registry.closeStream(stream);
    this.#wake();
  }

  #wake(): void {
    if (this.#awake || !this.hasWork) return;
    this.#awake = true;
    this.#wakeMember();
  }
}

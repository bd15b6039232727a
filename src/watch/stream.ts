/** One Watch stream of a client, its watchers, and the groups that they share with watchers of other streams. */
import type { Revision } from "../base/ids";
import type { CreateDecision } from "./create-decision";
import type { WatchCreateRequest } from "../proto/gen/etcd/rpc_pb";
import { EncodedMessage } from "../proto/encoded-message";
import { endOfKeys } from "./interval-index";
import type { Interest } from "./interest";

/** The key range [low, high), as binary strings. If `high` is undefined, the range has no upper bound. */
export interface WatchedRange {
  readonly low: string;
  readonly high: string | undefined;
}

/** Receives the responses of one stream. */
export interface WatchSink {
  /**
   * Accepts an encoded WatchResponse, even under backpressure. Returns false if the client reads too slowly. The hub
   * then sends nothing on this stream until {@link WatchStream.drained} is called.
   */
  send(message: EncodedMessage): boolean;
  /**
   * Asked before events of this size are sent. If it returns false, the hub leaves them in the history, and pauses the
   * stream as for a slow client.
   */
  hasMemoryFor?(bytes: number): boolean;
  /** True if the client, not the member, limits delivery right now. By default, every pause is blamed on the client. */
  waitsForClient?(): boolean;
  /** Called after a watcher that starts at `key` was added (`sign` 1) or removed (-1), for whatever reason. */
  watchersChanged?(key: string, sign: 1 | -1): void;
  /** Called when the server cancels a watcher for a reason other than a compaction. It must not call the hub. */
  watcherFailed?(reason: string): void;
}

/** The hub methods that a stream calls. A closed stream no longer calls them. */
export interface StreamHub {
  /** Starts a watcher. Sends the `created` response before any of the watcher's events. */
  createWatcher(stream: WatchStream, request: WatchCreateRequest): CreateDecision["kind"];
  /** Refuses a create request. Sends a single response with `created`, `canceled` and `cancel_reason` set. */
  rejectWatcher(stream: WatchStream, reason: string): void;
  /** Ends a watcher and sends the `canceled` response. `reason` is given only when the server initiates this. */
  cancelWatcher(stream: WatchStream, watchId: bigint, reason?: string): void;
  /** Sends one progress response for the whole stream, but only if every watcher has been sent all its events. */
  answerProgress(stream: WatchStream): void;
  /** Backpressure has begun. Each watcher of this stream becomes unsynced when it next has an event to send. */
  streamPaused(stream: WatchStream): void;
  /** Backpressure has ended, so the stream's unsynced watchers can be served again. */
  streamResumed(stream: WatchStream): void;
  /** Forgets a stream and its watchers. */
  closeStream(stream: WatchStream): void;
}

/**
 * Handles the client's requests on one watch stream. While the stream is {@link paused}, the RPC handler must not read
 * further requests. This limits `#outbox` to one batch of events and the response to one request.
 */
export class WatchStream {
  readonly watchers = new Map<bigint, Watcher>();
  /** Watchers that have fallen behind and must catch up from history, in the order in which they will be served. */
  readonly unsynced = new Set<Watcher>();
  /**
   * Set when the stream resumes with unsynced watchers, and cleared when one of them is served. While it is set, synced
   * watchers are sent no events. Otherwise they could fill the connection again and starve the unsynced watchers.
   */
  catchUpFirst = false;
  /** True from when the scheduler defers events of this stream until all its watchers have caught up. */
  isDeferred = false;
  /** A progress request arrived while {@link isDeferred}. */
  owesProgress = false;
  /** Watchers with periodic progress notifications. */
  readonly notified = new Set<Watcher>();
  nextProgressAtMs = 0;
  closed = false;
  /** Whose share of the member's memory the watchers use. It must not change while the stream has watchers. */
  client = "";
  /** The client that most recently created a watcher. Catching up is charged to it. */
  owner: { readonly caller: { readonly user: string }; readonly remote?: string | undefined } | undefined;

  readonly #hub: StreamHub;
  readonly #sink: WatchSink;
  #paused = false;
  #outbox: EncodedMessage[] = [];
  #nextId = 0n;

  constructor(hub: StreamHub, sink: WatchSink) {
    this.#hub = hub;
    this.#sink = sink;
  }

  /** True while the client does not keep up. */
  get paused(): boolean {
    return this.#paused;
  }

  get waitsForClient(): boolean {
    return this.closed || (this.#sink.waitsForClient?.() ?? this.#paused);
  }

  /** Number of messages that wait because the client does not keep up. */
  get queued(): number {
    return this.#outbox.length;
  }

  /** Starts a watcher, or answers with the reason why it is refused. */
  create(request: WatchCreateRequest): CreateDecision["kind"] {
    return this.closed ? "refused" : this.#hub.createWatcher(this, request);
  }

  /** Refuses a create request; see {@link StreamHub.rejectWatcher}. */
  reject(reason: string): void {
    if (!this.closed) this.#hub.rejectWatcher(this, reason);
  }

  /** Cancels one watcher and sends the `canceled` response. An unknown id gets no response. */
  cancel(watchId: bigint, reason?: string): void {
    if (!this.closed) this.#hub.cancelWatcher(this, watchId, reason);
  }

  /**
   * Calls `reasonOf` with each watcher's key range. If it returns a string, the watcher is canceled with that
   * `cancel_reason`.
   */
  cancelWhere(reasonOf: (range: WatchedRange) => string | undefined): void {
    for (const [watchId, { group }] of this.watchers) {
      const { start, end } = group.interest;
      const reason = reasonOf({ low: start, high: end === endOfKeys ? undefined : (end ?? `${start}\0`) });
      if (reason !== undefined) this.cancel(watchId, reason);
    }
  }

  /** Sends a progress response if all events up to now were sent; otherwise nothing. */
  requestProgress(): void {
    if (!this.closed) this.#hub.answerProgress(this);
  }

  /** Call this when backpressure ends. Sends the queued messages and resumes the stream. */
  drained(): void {
    if (this.closed || !this.#paused) return;
    this.#paused = false;
    const waiting = this.#outbox;
    let sent = 0;
    while (sent < waiting.length && !this.#paused) this.#pass(waiting[sent++]!);
    this.#outbox = waiting.slice(sent);
    if (!this.#paused) this.#hub.streamResumed(this);
  }

  /** Ends every watcher of the stream without a response. */
  close(): void {
    if (this.closed) return;
    // The hub removes many watchers in steps. Until then, the pause keeps events away from them.
    this.closed = this.#paused = true;
    this.#outbox = [];
    this.#hub.closeStream(this);
  }

  /** Whether events of `bytes` may be sent now. If the sink has no memory for them, the stream is paused. */
  accepts(bytes: number): boolean {
    if (!this.#paused && this.#sink.hasMemoryFor?.(bytes) === false) this.#pause();
    return !this.#paused;
  }

  /** Sends a message, or queues it while the client does not keep up. */
  send(message: EncodedMessage): void {
    if (this.#paused) this.#outbox.push(message);
    else this.#pass(message);
  }

  addWatcher(watcher: Watcher): void {
    this.watchers.set(watcher.id, watcher);
    this.#sink.watchersChanged?.(watcher.group.interest.start, 1);
  }

  removeWatcher({ id, group }: Watcher, reason: string): void {
    if (reason !== "") this.#sink.watcherFailed?.(reason);
    if (this.watchers.delete(id)) this.#sink.watchersChanged?.(group.interest.start, -1);
  }

  /** Returns the next automatic watch id. Counts up from 0 and skips ids that are in use. */
  assignId(): bigint {
    while (this.watchers.has(this.#nextId)) this.#nextId++;
    return this.#nextId++;
  }

  #pass(message: EncodedMessage): void {
    if (!this.#sink.send(message)) this.#pause();
  }

  #pause(): void {
    this.#paused = true;
    this.#hub.streamPaused(this);
  }
}

/** An encoded event that waits to be sent by `WatchHub.flush`. */
export interface PendingEvent {
  readonly revision: Revision;
  readonly bytes: Uint8Array;
}

/** All watchers with the same key range, filters and `prev_kv` option. Their events are matched and encoded once. */
export class Group {
  /** Number of watchers, including unsynced ones. */
  members = 0;
  /**
   * Watchers that have all events so far and get new ones as they are applied. A watcher is only added while
   * `pending` is empty.
   */
  readonly synced = new Set<Watcher>();
  pending: PendingEvent[] = [];
  /** While this watcher is behind, the group's next `creditBytes` bytes of events are paced (`pacing.ts`). */
  pacedFor: Watcher | undefined;
  creditBytes = 0;

  constructor(
    readonly name: string,
    readonly interest: Interest,
  ) {}
}

export class Watcher {
  /** The watch id as an array index. Undefined if the id is negative or large. */
  readonly smallId: number | undefined;
  /** The revision to continue from. Valid only while the watcher is unsynced. */
  next: Revision;
  synced = false;
  /** True when no event was sent since the last periodic progress notification. */
  quiet = true;

  constructor(
    readonly id: bigint,
    readonly idField: Uint8Array,
    readonly stream: WatchStream,
    readonly group: Group,
    /** Events below this revision are never sent. */
    readonly floor: Revision,
    /** The start revision that the client asked for, or 0. No progress notification is sent for a lower revision. */
    readonly startRevision: Revision,
    /** The hub's revision when the watcher was created. */
    readonly createdAt: Revision,
    readonly fragment: boolean,
    readonly progressNotify: boolean,
  ) {
    this.smallId = id >= 0n && id < 256n ? Number(id) : undefined;
    this.next = floor;
  }
}

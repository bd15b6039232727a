/** Delivers new revisions to synced watchers. Their events wait in each group until the next flush. */
import { ChurnMap } from "../base/churn-map";
import type { Revision } from "../base/ids";
import { EncodedMessage } from "../proto/encoded-message";
import { isDamage } from "../state/database/damage";
import { pendingBytesMax, pendingEventsMax, responseBytes } from "./bounds";
import type { CatchUpQueue } from "./catch-up-queue";
import type { GroupIndex } from "./group-index";
import { wantsType } from "./interest";
import { isTooLargeForLive } from "./large-revision";
import type { Pacing } from "./pacing";
import { bytesIn, payloadOf, type Responder } from "./responder";
import type { RevisionEvents } from "./revision-events";
import type { Group, PendingEvent, Watcher, WatchStream } from "./stream";
import { responsePrefix } from "./wire";

interface LiveParts {
  readonly groups: Pick<GroupIndex, "ofSingleKey" | "hasRanges" | "visitRanges">;
  readonly queue: Pick<CatchUpQueue, "fallBehind" | "defer">;
  readonly responder: Responder;
  readonly pacing: Pick<Pacing, "published">;
  readonly scheduler: { readonly liveResponsesMax: number } | undefined;
}

export class LiveDelivery {
  readonly #groups: LiveParts["groups"];
  readonly #queue: LiveParts["queue"];
  readonly #responder: LiveParts["responder"];
  readonly #pacing: LiveParts["pacing"];
  readonly #scheduler: LiveParts["scheduler"];

  /** Watcher groups with events that wait for the next {@link flush}. */
  #dirty: Group[] = [];
  #pendingEvents = 0;
  #pendingBytes = 0;
  /** Caches encoded response headers by revision. Each flush clears the cache, because the term may have changed. */
  readonly #flushHeaders = new ChurnMap<Revision, Uint8Array>();
  /** False if the pending events can no longer be read from history, so that the next flush must send them all. */
  #mayDefer = true;

  constructor(parts: LiveParts) {
    this.#groups = parts.groups;
    this.#queue = parts.queue;
    this.#responder = parts.responder;
    this.#pacing = parts.pacing;
    this.#scheduler = parts.scheduler;
  }

  get hasUnflushed(): boolean {
    return this.#dirty.length > 0;
  }

  get pendingEvents(): number {
    return this.#pendingEvents;
  }

  /** True if so much is pending that the flush should not wait for the end of the batch. */
  get isFull(): boolean {
    return this.#pendingEvents > pendingEventsMax || this.#pendingBytes > pendingBytesMax;
  }

  /**
   * Adds the events of a revision to the next flush. Returns false, and adds none, if the revision cannot be delivered
   * live. The caller must then flush at once, and let the revision's watchers fall behind.
   */
  offer(entry: RevisionEvents): boolean {
    try {
      if (this.#addAll(entry)) return true;
    } catch (error) {
      // If a previous value is damaged, catching up cancels only the watchers that need it.
      if (!isDamage(error)) throw error;
    }
    this.#takeBack(entry.revision);
    return false;
  }

  /** Prevents the next flush from deferring the pending events, which may no longer be in the stored history. */
  forbidDeferringPending(): void {
    this.#mayDefer = !this.hasUnflushed;
  }

  /** Sends the pending events. Groups that exceed the scheduler's limit fall behind instead. */
  flush(): void {
    if (this.#dirty.length === 0) return;
    const dirty = this.#dirty;
    this.#dirty = [];
    this.#flushHeaders.clear();
    this.#pendingEvents = 0;
    this.#pendingBytes = 0;
    let responsesLeft = (this.#mayDefer ? this.#scheduler?.liveResponsesMax : undefined) ?? Infinity;
    this.#mayDefer = true;
    for (const group of dirty) {
      const { pending } = group;
      const responses = responsesLeft === Infinity ? 0 : responsesOf(group);
      group.pending = [];
      if (responses > responsesLeft) this.#deferGroup(group, pending);
      else {
        responsesLeft -= responses;
        this.#deliverToGroup(group, pending);
      }
    }
  }

  /** Stops and returns false if the revision is too much work for one step. */
  #addAll(entry: RevisionEvents): boolean {
    const [events, bytes, entryBytes] = [this.#pendingEvents, this.#pendingBytes, entry.bytes];
    for (let index = 0; index < entry.changes.length; index++) {
      if (
        index > 0 &&
        isTooLargeForLive(this.#pendingEvents - events, this.#pendingBytes - bytes, entry.bytes - entryBytes)
      )
        return false;
      const { key } = entry.changes[index]!;
      const exact = this.#groups.ofSingleKey(key);
      if (exact !== undefined) for (const group of exact) this.#add(group, entry, index);
      if (this.#groups.hasRanges) this.#groups.visitRanges(key, (group) => this.#add(group, entry, index));
    }
    return true;
  }

  #add(group: Group, entry: RevisionEvents, index: number): void {
    const change = entry.changes[index]!;
    if (!wantsType(group.interest, change)) return;
    this.#pacing.published(group, change);
    if (group.synced.size === 0) return;
    const bytes = entry.event(index, group.interest.previous);
    if (group.pending.length === 0) this.#dirty.push(group);
    group.pending.push({ revision: entry.revision, bytes });
    this.#pendingEvents++;
    this.#pendingBytes += bytes.length;
  }

  #takeBack(revision: Revision): void {
    for (const { pending } of this.#dirty) while (pending.at(-1)?.revision === revision) pending.pop();
    this.#dirty = this.#dirty.filter(({ pending }) => pending.length > 0);
    // The earlier events need not be counted again, because a flush follows.
    this.#pendingEvents = this.#pendingBytes = 0;
  }

  /** Marks the group's watchers as unsynced instead of sending them `pending`. */
  #deferGroup(group: Group, pending: readonly PendingEvent[]): void {
    for (const watcher of group.synced) {
      const wanted = pending.find(({ revision }) => revision >= watcher.floor);
      if (wanted !== undefined) this.#queue.defer(watcher, wanted.revision);
    }
  }

  #deliverToGroup(group: Group, pending: readonly PendingEvent[]): void {
    const first = pending[0]!.revision;
    const { revision } = pending[pending.length - 1]!;
    const header = this.#headerAt(revision);
    const { chunks, bytes } = payloadOf(pending, group.synced.size > 1);
    // Watchers with the same watch id get identical responses, so they share one message object. This is common: ids
    // count from 0 in each stream.
    const shared: (EncodedMessage | undefined)[] = [];
    for (const watcher of group.synced) {
      if (watcher.floor > first) {
        if (watcher.floor <= revision) this.#deliverFromFloor(watcher, header, pending);
      } else if (!takesLiveEvents(watcher.stream, bytes)) {
        this.#queue.fallBehind(watcher, first);
      } else if (this.#responder.needsFragments(watcher, bytes)) {
        this.#responder.sendEvents(watcher, header, pending);
      } else {
        const { smallId } = watcher;
        let message = smallId === undefined ? undefined : shared[smallId];
        if (message === undefined) {
          message = new EncodedMessage([responsePrefix(header, watcher.idField), ...chunks]);
          if (smallId !== undefined) shared[smallId] = message;
        }
        this.#responder.sendShared(watcher, message, pending.length);
      }
    }
  }

  /** Serves a watcher that starts in the middle of the pending events, and so cannot share a response. */
  #deliverFromFloor(watcher: Watcher, header: Uint8Array, pending: readonly PendingEvent[]): void {
    const wanted = pending.filter((event) => event.revision >= watcher.floor);
    if (takesLiveEvents(watcher.stream, bytesIn(wanted))) this.#responder.sendEvents(watcher, header, wanted);
    else this.#queue.fallBehind(watcher, wanted[0]!.revision);
  }

  #headerAt(revision: Revision): Uint8Array {
    let header = this.#flushHeaders.get(revision);
    if (header === undefined) {
      header = this.#responder.headerAt(revision);
      this.#flushHeaders.set(revision, header);
    }
    return header;
  }
}

function takesLiveEvents(stream: WatchStream, bytes: number): boolean {
  return !stream.catchUpFirst && stream.accepts(bytes);
}

/** The number of responses that a group's pending events count as, for the limit `liveResponsesMax`. */
function responsesOf({ synced, pending }: Group): number {
  return synced.size <= 1 ? synced.size : synced.size * (1 + bytesIn(pending) / responseBytes);
}

/**
 * Moves watchers between the states synced and unsynced, and keeps the order in which the unsynced ones are served.
 * A stream is runnable if it has unsynced watchers and is not paused by backpressure.
 */
import { assert } from "../base/assert";
import type { Revision } from "../base/ids";
import type { ScanWindow } from "./collect";
import type { Watcher, WatchStream } from "./stream";

export class CatchUpQueue {
  /** The first stream is served next. */
  readonly #runnable = new Set<WatchStream>();
  /** The watchers that are behind because the scheduler deferred their events. */
  readonly #deferred = new Set<Watcher>();
  readonly #onRunnable: (stream: WatchStream) => void;

  constructor(onRunnable: (stream: WatchStream) => void) {
    this.#onRunnable = onRunnable;
  }

  get runnable(): ReadonlySet<WatchStream> {
    return this.#runnable;
  }

  markSynced(watcher: Watcher): void {
    assert(watcher.group.pending.length === 0, "a watcher joined a group that has pending events");
    this.#leaveUnsynced(watcher);
    watcher.synced = true;
    watcher.group.synced.add(watcher);
  }

  /** Marks a watcher as unsynced. It must catch up from revision `next`. */
  fallBehind(watcher: Watcher, next: Revision): void {
    const { stream } = watcher;
    watcher.group.synced.delete(watcher);
    watcher.synced = false;
    watcher.next = next;
    stream.unsynced.add(watcher);
    if (!stream.paused) this.#markRunnable(stream);
  }

  /** Marks a watcher as unsynced because a flush reached the scheduler's limit, not because its client is slow. */
  defer(watcher: Watcher, next: Revision): void {
    watcher.stream.isDeferred = true;
    this.#deferred.add(watcher);
    this.fallBehind(watcher, next);
  }

  /** Returns a runnable stream with a deferred watcher that needs `revision` or an older one. */
  deferredUpTo(revision: Revision): WatchStream | undefined {
    return this.#deferred.values().find(({ next, stream }) => next <= revision && this.#runnable.has(stream))
      ?.stream;
  }

  /** Removes a canceled watcher from the synced and unsynced sets. */
  forget(watcher: Watcher): void {
    this.#leaveUnsynced(watcher);
    watcher.group.synced.delete(watcher);
    watcher.synced = false;
  }

  /** Takes a stream that is paused or closed out of the queue. */
  suspend(stream: WatchStream): void {
    this.#runnable.delete(stream);
  }

  /** Requeues a stream after a pause. Its unsynced watchers take priority over live events (W27). */
  resume(stream: WatchStream): void {
    stream.catchUpFirst = true;
    this.#markRunnable(stream);
  }

  /**
   * Returns the unsynced watcher of `streams` whose turn it is, and moves it and its stream to the back (round robin).
   * A watcher is skipped if `cancelIfLost` returns true for it.
   */
  nextLead(streams: Iterable<WatchStream>, cancelIfLost: (watcher: Watcher) => boolean): Watcher | undefined {
    for (const stream of streams) {
      this.#runnable.delete(stream);
      for (const watcher of stream.unsynced) {
        if (cancelIfLost(watcher)) {
          if (stream.paused) break;
          continue;
        }
        stream.unsynced.delete(watcher);
        stream.unsynced.add(watcher);
        this.#runnable.add(stream);
        return watcher;
      }
    }
    return undefined;
  }

  /**
   * Returns `lead` and other watchers that can be served from the history just read for `lead`. A watcher qualifies if
   * the window has its changes, and its next revision is in [lead.next, window.next). The search is bounded, so it may
   * miss some.
   */
  gather(lead: Watcher, { next, onlyFor }: ScanWindow, watchersMax: number): Watcher[] {
    const fed = [lead];
    const fedMax = Math.min(watchersMax, onlyFor?.members ?? Infinity);
    let checksLeft = watchersMax * 4;
    for (const stream of this.#runnable) {
      for (const watcher of stream.unsynced) {
        if (fed.length >= fedMax || checksLeft-- <= 0) return fed;
        if (watcher === lead || (onlyFor !== undefined && watcher.group !== onlyFor)) continue;
        if (watcher.next >= lead.next && watcher.next < next) fed.push(watcher);
      }
    }
    return fed;
  }

  #markRunnable(stream: WatchStream): void {
    if (this.#runnable.has(stream)) return;
    this.#runnable.add(stream);
    this.#onRunnable(stream);
  }

  #leaveUnsynced(watcher: Watcher): void {
    const { stream } = watcher;
    stream.unsynced.delete(watcher);
    this.#deferred.delete(watcher);
    if (stream.unsynced.size > 0) return;
    stream.catchUpFirst = stream.isDeferred = false;
    this.#runnable.delete(stream);
  }
}

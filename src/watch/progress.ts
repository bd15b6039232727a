/**
 * Sends progress notifications, on request and periodically (W19 to W21). A notification promises that all events up to
 * its revision were sent, so the caller must flush the pending events first.
 */
import { noWatcher, type Responder } from "./responder";
import type { Revisions } from "./revisions";
import type { Watcher, WatchStream } from "./stream";

interface ProgressParts {
  readonly revisions: Pick<Revisions, "current">;
  readonly responder: Pick<Responder, "answer">;
  readonly intervalMs: number;
  /** Returns a random number in [0, 1). */
  readonly jitter: () => number;
}

export class ProgressNotifier {
  readonly #revisions: ProgressParts["revisions"];
  readonly #responder: ProgressParts["responder"];
  readonly #intervalMs: ProgressParts["intervalMs"];
  readonly #jitter: ProgressParts["jitter"];

  /** Streams with at least one watcher that asked for periodic progress notifications. */
  readonly #notified = new Set<WatchStream>();
  #dueAtMs = Infinity;

  constructor(parts: ProgressParts) {
    this.#revisions = parts.revisions;
    this.#responder = parts.responder;
    this.#intervalMs = parts.intervalMs;
    this.#jitter = parts.jitter;
  }

  /** No periodic notification is due before this monotonic time. */
  get dueAtMs(): number {
    return this.#dueAtMs;
  }

  startPeriod(stream: WatchStream, nowMs: number): void {
    stream.nextProgressAtMs = nowMs + this.#intervalMs * (1 + this.#jitter() / 10);
  }

  subscribe(watcher: Watcher): void {
    const { stream } = watcher;
    stream.notified.add(watcher);
    this.#notified.add(stream);
    this.#dueAtMs = Math.min(this.#dueAtMs, stream.nextProgressAtMs);
  }

  unsubscribe(watcher: Watcher): void {
    const { stream } = watcher;
    if (stream.notified.delete(watcher) && stream.notified.size === 0) this.#notified.delete(stream);
  }

  forgetStream(stream: WatchStream): void {
    this.#notified.delete(stream);
  }

  sendDue(nowMs: number): void {
    let dueAtMs = Infinity;
    for (const stream of this.#notified) {
      if (nowMs >= stream.nextProgressAtMs) {
        this.startPeriod(stream, nowMs);
        this.#notifyQuietWatchers(stream);
      }
      dueAtMs = Math.min(dueAtMs, stream.nextProgressAtMs);
    }
    this.#dueAtMs = dueAtMs;
  }

  answerRequest(stream: WatchStream): void {
    // A deferred stream is behind only because of the scheduler, and its client may not ask again. So remember the
    // request, and answer it once the stream has caught up.
    stream.owesProgress = stream.isDeferred;
    if (stream.watchers.size === 0) return;
    for (const watcher of stream.watchers.values()) if (!this.#isCurrent(watcher)) return;
    this.#responder.answer(stream, noWatcher, {});
  }

  #notifyQuietWatchers(stream: WatchStream): void {
    for (const watcher of stream.notified) {
      if (watcher.quiet && !stream.paused && this.#isCurrent(watcher)) {
        this.#responder.answer(stream, watcher.id, {});
      }
      watcher.quiet = true;
    }
  }

  /**
   * Whether a progress notification may be sent for this watcher. The watcher must be synced, and its start
   * revision must not be in the future.
   */
  #isCurrent(watcher: Watcher): boolean {
    return watcher.synced && watcher.startRevision <= this.#revisions.current;
  }
}

/** True if the stream asked for progress while its events were deferred, and has since caught up. */
export function isOwedProgressDue(stream: WatchStream): boolean {
  return stream.owesProgress && !stream.isDeferred;
}

/** Adds and removes streams and watchers in all parts of the hub, and accounts for their memory. It sends nothing. */
import { ByteBudget } from "../base/byte-budget";
import { stepRemovalsMax, streamWatchersMax, watcherBytes } from "./bounds";
import type { CatchUpQueue } from "./catch-up-queue";
import type { WatcherSettings } from "./create-decision";
import type { GroupIndex } from "./group-index";
import type { Interest } from "./interest";
import type { ProgressNotifier } from "./progress";
import type { Revisions } from "./revisions";
import { Watcher, type WatchStream } from "./stream";
import { watchIdField } from "./wire";

interface RegistryParts {
  readonly revisions: Pick<Revisions, "current" | "restartTail">;
  readonly groups: Pick<GroupIndex, "join" | "leave">;
  readonly queue: Pick<CatchUpQueue, "markSynced" | "fallBehind" | "forget" | "suspend">;
  readonly progress: Pick<ProgressNotifier, "startPeriod" | "subscribe" | "unsubscribe" | "forgetStream">;
  readonly watchersBytesMax: number;
}

export class WatcherRegistry {
  readonly #revisions: RegistryParts["revisions"];
  readonly #groups: RegistryParts["groups"];
  readonly #queue: RegistryParts["queue"];
  readonly #progress: RegistryParts["progress"];

  readonly #streams = new Set<WatchStream>();
  /** The watchers of closed streams that have not been removed yet. */
  readonly #closing = new Set<Iterator<Watcher>>();
  readonly #memory: ByteBudget;
  #watcherCount = 0;

  constructor(parts: RegistryParts) {
    this.#revisions = parts.revisions;
    this.#groups = parts.groups;
    this.#queue = parts.queue;
    this.#progress = parts.progress;
    this.#memory = new ByteBudget(parts.watchersBytesMax);
  }

  get streams(): ReadonlySet<WatchStream> {
    return this.#streams;
  }

  get watcherCount(): number {
    return this.#watcherCount;
  }

  /** True while {@link removeClosed} has something to do. */
  get hasClosing(): boolean {
    return this.#closing.size > 0;
  }

  hasCapacity(stream: WatchStream, rangeBytes: number): boolean {
    return (
      stream.watchers.size < streamWatchersMax && this.#memory.admits(stream.client, watcherBytes(rangeBytes))
    );
  }

  /** Adds a watcher. It is unsynced if its start revision has already been published. */
  add(stream: WatchStream, id: bigint, settings: WatcherSettings): Watcher {
    const { interest, startRevision } = settings;
    const { current } = this.#revisions;
    const floor = startRevision === 0 ? current + 1 : startRevision;
    const watcher = new Watcher(
      id,
      watchIdField(id),
      stream,
      this.#groups.join(interest),
      floor,
      startRevision,
      current,
      settings.fragment,
      settings.progressNotify,
    );
    stream.addWatcher(watcher);
    this.#memory.add(stream.client, bytesOf(interest));
    // The tail lacks the revisions that were published while there was no watcher.
    if (this.#watcherCount++ === 0) this.#revisions.restartTail();
    if (watcher.progressNotify) this.#progress.subscribe(watcher);
    if (floor > current) this.#queue.markSynced(watcher);
    else this.#queue.fallBehind(watcher, floor);
    return watcher;
  }

  remove(watcher: Watcher, reason = ""): void {
    const { stream, group } = watcher;
    stream.removeWatcher(watcher, reason);
    this.#memory.add(stream.client, -bytesOf(group.interest));
    this.#progress.unsubscribe(watcher);
    this.#queue.forget(watcher);
    if (group.pacedFor === watcher) group.pacedFor = undefined;
    if (--this.#watcherCount === 0) this.#revisions.restartTail();
    this.#groups.leave(group);
  }

  openStream(stream: WatchStream, nowMs: number): void {
    this.#progress.startPeriod(stream, nowMs);
    this.#streams.add(stream);
  }

  closeStream(stream: WatchStream): void {
    this.#streams.delete(stream);
    this.#queue.suspend(stream);
    this.#progress.forgetStream(stream);
    // A disconnect can close many streams at once. If removals are already queued, leave this stream to a later step
    // too.
    const isWaiting = this.hasClosing;
    this.#closing.add(stream.watchers.values());
    if (!isWaiting) this.removeClosed();
  }

  /** Removes watchers of closed streams, as many as fit into one step. */
  removeClosed(): void {
    let removals = 0;
    for (const watchers of this.#closing) {
      for (let next = watchers.next(); !next.done; next = watchers.next()) {
        this.remove(next.value);
        if (++removals === stepRemovalsMax) return;
      }
      this.#closing.delete(watchers);
    }
  }
}

function bytesOf({ start, end = "" }: Interest): number {
  return watcherBytes(start.length + end.length);
}

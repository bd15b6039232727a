/**
 * Keeps writes from outrunning a watcher that is behind although its client reads. Every stage of delivery moves a
 * limited number of bytes per turn of the event loop, so the member limits the bytes that it publishes per turn too.
 */
import type { Change } from "../state/mvcc/changes";
import { farBehindPacedMsMax, pacedMsMax, pacedTurnBytes, pacingCreditBytesMax } from "./bounds";
import type { Group, Watcher, WatchStream } from "./stream";
import type { Tail } from "./tail";

export class Pacing {
  /** Bytes published for lagging watchers. Each event-loop turn that applying yields subtracts `pacedTurnBytes`. */
  #owedBytes = 0;
  /** The group and the change that last added to `#owedBytes`. */
  #group: Group | undefined;
  #change: Change | undefined;

  constructor(private readonly tail: Pick<Tail, "from">) {}

  /** How long a backlog of entries may yield to the watcher that is being paced for. */
  get backlogMsMax(): number {
    return (this.#group?.pacedFor?.next ?? 0) < this.tail.from ? farBehindPacedMsMax : pacedMsMax;
  }

  /** True if the member should let a turn pass before it applies the next entry. */
  get isDue(): boolean {
    return this.#owedBytes >= pacedTurnBytes;
  }

  /**
   * Records that a lagging watcher was sent `bytes`, and grants it that much pacing credit. Writes slow down for a
   * watcher only while it has credit. Replays of old revisions and deferred fan-outs earn none, so that they cannot
   * slow down other tenants.
   */
  served(watcher: Watcher, bytes: number): void {
    if (watcher.next <= watcher.createdAt + 1 || watcher.stream.isDeferred) return;
    const { group } = watcher;
    const current = group.pacedFor;
    // A slower client with the same range must not displace one that reads and is further ahead.
    if (current?.synced === false && current.next > watcher.next && !current.stream.waitsForClient) return;
    group.pacedFor = watcher;
    group.creditBytes = Math.min(pacingCreditBytesMax, group.creditBytes + bytes);
  }

  /** Called for each new change, with each group that watches it. */
  published(group: Group, change: Change): void {
    if (group.creditBytes <= 0 || group.pacedFor?.synced !== false) return;
    const bytes = (change.packed ?? change.record).length * (group.interest.previous ? 2 : 1);
    group.creditBytes -= bytes;
    if (change === this.#change || group.pacedFor.stream.waitsForClient) return;
    this.#owedBytes += bytes;
    this.#group = group;
    this.#change = change;
  }

  /**
   * Call this while {@link isDue}. Returns the stream for which the member must let a turn pass. Cancels the remaining
   * turns if the next entry `isLate`, or if they would not help because the stream waits for its client.
   */
  takeTurn(isLate: boolean): WatchStream | undefined {
    const stream = this.#group?.pacedFor?.stream;
    const isUseful = !isLate && stream?.waitsForClient === false;
    this.#owedBytes = isUseful ? this.#owedBytes - pacedTurnBytes : 0;
    return isUseful ? stream : undefined;
  }
}

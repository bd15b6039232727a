/**
 * Serves unsynced watchers in bounded steps. Each step reads a window of revisions for one watcher, the lead, and sends
 * it to the other watchers that need the same revisions too (W27).
 */
import type { Revision } from "../base/ids";
import { EncodedMessage } from "../proto/encoded-message";
import { isDamage } from "../state/database/damage";
import {
  scanBytesMax,
  scanComparisonsMax,
  scanRevisionsMax,
  scanWatchersMax,
  scanWithPreviousBytesMax,
  type WorkBudget,
} from "./bounds";
import type { CatchUpQueue } from "./catch-up-queue";
import { collect, type Collected, type PartlyCollected, type ScanWindow } from "./collect";
import { revisionTooLarge } from "./large-revision";
import type { Pacing } from "./pacing";
import { isOwedProgressDue } from "./progress";
import type { WatcherRegistry } from "./registry";
import { bytesIn, payloadOf, type Responder } from "./responder";
import type { Revisions } from "./revisions";
import type { Group, StreamHub, Watcher, WatchStream } from "./stream";
import { responsePrefix } from "./wire";

interface CatchUpParts {
  readonly revisions: Pick<Revisions, "current" | "compacted" | "isLost" | "read" | "trimMemory">;
  readonly queue: Pick<CatchUpQueue, "nextLead" | "gather" | "markSynced">;
  readonly registry: Pick<WatcherRegistry, "remove">;
  readonly responder: Responder;
  readonly pacing: Pick<Pacing, "served">;
  /** These responses go through the hub, so that the member's metrics include them. */
  readonly hub: Pick<StreamHub, "cancelWatcher" | "answerProgress">;
  readonly revisionBytesMax: number;
}

type Read = ReturnType<Revisions["read"]>;

/** Work for one watcher that takes several steps: reading history, or collecting the events of a large revision. */
type Unfinished = { readonly lead: Watcher; readonly compactedRevision: Revision } & (
  { readonly read: Read } | { readonly window: ScanWindow; readonly collected: PartlyCollected }
);

/**
 * The events from one read of history. Watchers share them if they are in the same `Group` and need the same next
 * revision, `position`.
 */
interface SharedBatch extends Collected {
  readonly position: Revision;
  readonly bytes: number;
  /** The last response built from `events`, for watch id `id`. Other watchers with the same id reuse it. */
  message: EncodedMessage | undefined;
  id: bigint;
}

export class CatchUp {
  readonly #revisions: CatchUpParts["revisions"];
  readonly #queue: CatchUpParts["queue"];
  readonly #registry: CatchUpParts["registry"];
  readonly #responder: CatchUpParts["responder"];
  readonly #pacing: CatchUpParts["pacing"];
  readonly #hub: CatchUpParts["hub"];
  readonly #revisionBytesMax: CatchUpParts["revisionBytesMax"];

  /** Its watcher keeps its turn, so that the progress is not lost. */
  #unfinished: Unfinished | undefined;
  #sentBytes = 0;

  constructor(parts: CatchUpParts) {
    this.#revisions = parts.revisions;
    this.#queue = parts.queue;
    this.#registry = parts.registry;
    this.#responder = parts.responder;
    this.#pacing = parts.pacing;
    this.#hub = parts.hub;
    this.#revisionBytesMax = parts.revisionBytesMax;
  }

  /** The bytes of all events that the steps have sent. */
  get sentBytes(): number {
    return this.#sentBytes;
  }

  /** Drops the unfinished work, which is invalid once the history has been replaced. */
  abandonUnfinished(): void {
    this.#unfinished = undefined;
  }

  /** Continues the unfinished work, or else serves the next watcher of `streams`. No live events may be pending. */
  step(budget: Partial<WorkBudget>, streams: Iterable<WatchStream>): void {
    const unfinished = this.#unfinished;
    this.#unfinished = undefined;
    if (unfinished === undefined || !mayResume(unfinished, this.#revisions.compacted)) {
      const lead = this.#queue.nextLead(streams, this.#cancelIfLost);
      if (lead !== undefined) this.#readAndServe(lead, budget, this.#startRead(lead, budget));
    } else if ("read" in unfinished) {
      this.#readAndServe(unfinished.lead, budget, unfinished.read);
    } else {
      this.#serve(unfinished.lead, unfinished.window, budget, unfinished.collected);
    }
  }

  #startRead({ group, next }: Watcher, budget: Partial<WorkBudget>): Read {
    const bytesDefault = group.interest.previous ? scanWithPreviousBytesMax : scanBytesMax;
    const { revisionsMax = scanRevisionsMax, bytesMax = bytesDefault } = budget;
    return this.#revisions.read(group, next, { revisionsMax, bytesMax });
  }

  #readAndServe(lead: Watcher, budget: Partial<WorkBudget>, read: Read): void {
    let step: ReturnType<Read["next"]>;
    try {
      step = read.next();
    } catch (error) {
      return this.#cancelIfDamage(lead, error);
    }
    if (!step.done) this.#unfinished = { lead, compactedRevision: this.#revisions.compacted, read };
    else if (step.value === undefined) this.#cancelCompacted(lead);
    else this.#serve(lead, step.value, budget, undefined);
  }

  /** Serves watchers from `window` until the budget is spent, or until one of them needs a further step. */
  #serve(
    lead: Watcher,
    window: ScanWindow,
    budget: Partial<WorkBudget>,
    resumed: PartlyCollected | undefined,
  ): void {
    const compactedRevision = this.#revisions.compacted;
    const fed = this.#queue.gather(lead, window, watchersMaxFor(window, budget));
    const shared = new Map<Group, SharedBatch>();
    const untilBytes = this.#sentBytes + (budget.sentBytesMax ?? Infinity);
    for (const watcher of fed) {
      if (this.#sentBytes >= untilBytes) break;
      const collected = this.#feed(watcher, window, shared, watcher === lead ? resumed : undefined);
      this.#answerOwedProgress(watcher.stream);
      if (collected === undefined) continue;
      const exceedsMemory = watcher.group.interest.previous && collected.entry.bytes > this.#revisionBytesMax;
      if (exceedsMemory) this.#cancelTooLarge(watcher);
      else this.#unfinished = { lead: watcher, compactedRevision, window, collected };
      break;
    }
    this.#revisions.trimMemory();
  }

  /** Sends a watcher its events in `window`. If a revision needs further steps, returns the progress in it. */
  #feed(
    watcher: Watcher,
    window: ScanWindow,
    shared: Map<Group, SharedBatch>,
    resumed: PartlyCollected | undefined,
  ): PartlyCollected | undefined {
    const { stream, group } = watcher;
    // Sending to another watcher on the same stream may just have paused the stream.
    if (stream.paused) return;
    stream.catchUpFirst = false;
    const position = watcher.next;
    // Watchers with the same group and the same next revision need the same events, so collect them only once.
    let batch = shared.get(group);
    if (batch === undefined || batch.position !== position) {
      let found: Collected | PartlyCollected;
      try {
        found = collect(window, group.interest, position, resumed);
      } catch (error) {
        return this.#cancelIfDamage(watcher, error);
      }
      if ("entry" in found) return found;
      batch = { position, ...found, bytes: bytesIn(found.events), message: undefined, id: 0n };
      shared.set(group, batch);
    }
    if (batch.events.length > 0 && !stream.accepts(batch.bytes)) return;
    watcher.next = batch.next;
    if (watcher.next > this.#revisions.current) this.#queue.markSynced(watcher);
    if (batch.events.length > 0) this.#send(watcher, batch);
  }

  #send(watcher: Watcher, batch: SharedBatch): void {
    this.#sentBytes += batch.bytes;
    this.#pacing.served(watcher, batch.bytes);
    if (watcher.fragment) {
      this.#responder.sendEvents(watcher, this.#responder.headerAt(this.#revisions.current), batch.events);
      return;
    }
    if (batch.message === undefined || batch.id !== watcher.id) {
      const header = this.#responder.headerAt(this.#revisions.current);
      // If a response was already built for another watch id, reuse its encoded events. Only its first chunk differs.
      const payload = batch.message?.chunks.slice(1) ?? payloadOf(batch.events, true).chunks;
      batch.message = new EncodedMessage([responsePrefix(header, watcher.idField), ...payload]);
      batch.id = watcher.id;
    }
    this.#responder.sendShared(watcher, batch.message, batch.events.length);
  }

  readonly #cancelIfLost = (watcher: Watcher): boolean => {
    const isLost = this.#revisions.isLost(watcher.next);
    if (isLost) this.#cancelCompacted(watcher);
    return isLost;
  };

  /** A damaged row fails only the watcher that needs it, as it fails only a range that does. Rethrows other errors. */
  #cancelIfDamage(watcher: Watcher, error: unknown): undefined {
    if (!isDamage(error)) throw error;
    this.#hub.cancelWatcher(watcher.stream, watcher.id, `keelson: ${error.message}`);
  }

  #cancelCompacted(watcher: Watcher): void {
    this.#registry.remove(watcher);
    this.#responder.sendCompacted(watcher.stream, watcher.id);
    this.#answerOwedProgress(watcher.stream);
  }

  #cancelTooLarge(watcher: Watcher): void {
    this.#registry.remove(watcher, revisionTooLarge);
    this.#responder.answer(watcher.stream, watcher.id, { canceled: true, reason: revisionTooLarge });
    this.#answerOwedProgress(watcher.stream);
  }

  /** A stream has caught up once its last unsynced watcher is either synced or canceled (W19). */
  #answerOwedProgress(stream: WatchStream): void {
    if (isOwedProgressDue(stream)) this.#hub.answerProgress(stream);
  }
}

/** False if the watcher is gone, or if a compaction has since removed its events or their previous values. */
function mayResume(unfinished: Unfinished, compactedRevision: Revision): boolean {
  const { lead, compactedRevision: earlier } = unfinished;
  if (lead.stream.closed || !lead.stream.unsynced.has(lead)) return false;
  const isCompactedSince = compactedRevision !== earlier && compactedRevision >= lead.next;
  // A window that was already compacted as a whole is in memory, and has no previous values left to lose.
  const hadNothingToLose = "window" in unfinished && earlier >= unfinished.window.next;
  return !isCompactedSince || hadNothingToLose;
}

/** Each watcher is compared with each change, so a window with many changes serves fewer watchers in one step. */
function watchersMaxFor(window: ScanWindow, budget: Partial<WorkBudget>): number {
  let changes = 0;
  for (const entry of window.entries) changes += entry.changes.length;
  const share = Math.max(1, Math.floor(scanComparisonsMax / Math.max(1, changes)));
  return Math.min(budget.watchersMax ?? scanWatchersMax, share);
}

/** Collects the events that a watcher needs from one read of history. A large revision takes several steps. */
import type { Revision } from "../base/ids";
import { liveLoadedBytesMax, scanBytesMax, stepChangesMax } from "./bounds";
import type { RevisionEvents } from "./revision-events";
import { type Interest, wantsKey, wantsType } from "./interest";
import type { Group, PendingEvent } from "./stream";

/** The result of one read of history. It covers the revisions in [from, next). */
export interface ScanWindow {
  readonly from: Revision;
  readonly entries: readonly RevisionEvents[];
  readonly next: Revision;
  /** Set if `entries` has only the changes that this group watches. */
  readonly onlyFor?: Group;
}

export interface Collected {
  readonly events: readonly PendingEvent[];
  /** The first revision that `events` do not cover. */
  readonly next: Revision;
}

/** A revision whose events have been collected up to the change at `index`. */
export interface PartlyCollected {
  readonly entry: RevisionEvents;
  readonly index: number;
  readonly events: PendingEvent[];
}

/**
 * Returns the events in `window` that match `interest`, starting at revision `from`. Stops after `scanBytesMax` bytes
 * of events. `window` has a size limit too, but that limit does not count the previous values (`prev_kv`) added here.
 * If one step cannot finish the first revision with events, the result must be passed as `resumed` to the next step.
 */
export function collect(
  window: ScanWindow,
  interest: Interest,
  from: Revision,
  resumed?: PartlyCollected,
): Collected | PartlyCollected {
  const events = resumed?.events ?? [];
  let bytes = 0;
  for (const entry of window.entries) {
    if (entry.revision < (resumed?.entry.revision ?? from)) continue;
    if (bytes > scanBytesMax) return { events, next: entry.revision };
    const isResumed = entry === resumed?.entry;
    const first = isResumed ? resumed.index : 0;
    const [earlier, entryBytes] = [isResumed ? 0 : events.length, entry.bytes];
    for (let index = first; index < entry.changes.length; index++) {
      if (index - first >= stepChangesMax || entry.bytes - entryBytes > liveLoadedBytesMax)
        return earlier === 0
          ? { entry, index, events }
          : { events: events.slice(0, earlier), next: entry.revision };
      const change = entry.changes[index]!;
      if (!wantsKey(interest, change.key) || !wantsType(interest, change)) continue;
      const event = { revision: entry.revision, bytes: entry.event(index, interest.previous) };
      events.push(event);
      bytes += event.bytes.length;
    }
  }
  return { events, next: window.next };
}

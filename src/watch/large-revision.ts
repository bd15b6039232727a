/**
 * One revision can have a million changes, and each watcher may want all their previous values. The hub does not deliver
 * such a revision while it is published. Its watchers fall behind instead, and are served in steps.
 */
import type { Change } from "../state/mvcc/changes";
import { liveBytesMax, liveEventsMax, liveLoadedBytesMax } from "./bounds";
import { wantsKey } from "./interest";
import type { Group } from "./stream";

/** Whether the events queued for one revision, summed over all groups, are too much work for one step. */
export function isTooLargeForLive(events: number, bytes: number, loadedBytes: number): boolean {
  return events > liveEventsMax || bytes > liveBytesMax || loadedBytes > liveLoadedBytesMax;
}

/** Returns the groups that watch a changed key. The work does not grow with changes × groups. */
export function* groupsWatching(groups: Iterable<Group>, changes: readonly Change[]): Generator<Group> {
  const keys = changes.map(({ key }) => key).sort();
  for (const group of groups) {
    let low = 0;
    let high = keys.length;
    while (low < high) {
      const middle = (low + high) >> 1;
      if (keys[middle]! < group.interest.start) low = middle + 1;
      else high = middle;
    }
    if (low < keys.length && wantsKey(group.interest, keys[low]!)) yield group;
  }
}

export const revisionTooLarge =
  "keelson: the previous values of one revision do not fit into the member's memory: watch without prev_kv";

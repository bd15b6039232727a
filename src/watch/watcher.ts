/** One watcher, and the group of all watchers that want exactly the same events. */
import type { Revision } from "../base/ids";
import type { Change } from "../state/mvcc/changes";
import type { WatchStream } from "./stream";

/** What a watcher wants to see. */
export interface Interest {
  readonly start: string;
  /** The exclusive end of the key range. Undefined for a single key. */
  readonly end: string | undefined;
  readonly noPut: boolean;
  readonly noDelete: boolean;
  readonly previous: boolean;
}

/** Returns a map key. Two watchers share it only if they have the same key range, filters and `prev_kv` option. */
export function interestName(interest: Interest): string {
  const flags = (interest.noPut ? 1 : 0) | (interest.noDelete ? 2 : 0) | (interest.previous ? 4 : 0);
  const end = interest.end === undefined ? "" : `+${interest.end}`;
  return `${flags}:${interest.start.length}:${interest.start}${end}`;
}

export function wantsKey(interest: Interest, key: string): boolean {
  if (interest.end === undefined) return key === interest.start;
  return key >= interest.start && key < interest.end;
}

export function wantsType(interest: Interest, change: Change): boolean {
  return change.type === "put" ? !interest.noPut : !interest.noDelete;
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
    readonly fragment: boolean,
    readonly progressNotify: boolean,
  ) {
    this.smallId = id >= 0n && id < 256n ? Number(id) : undefined;
    this.next = floor;
  }
}

/** The keys and kinds of events that a watcher selects. */
import type { Change } from "../state/mvcc/changes";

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

/** How a leader sends entries to one follower: from memory, from storage, or as a snapshot. */
import type { LogIndex, Term } from "../base/ids";
import type { Core } from "./core";
import type { Leadership } from "./leadership";
import { entryBytes } from "./log";
import type { Progress } from "./progress";
import type { Entry } from "./types";

const noEntries: readonly Entry[] = [];

/**
 * Sends appends to a follower. Stops when everything is sent, when flow control pauses the follower, or when the next
 * entries must first be read from storage.
 */
export function flushAppends(core: Core, leadership: Leadership, follower: Progress): void {
  while (sendNext(core, leadership, follower, noEntries));
}

/**
 * Sends a follower the entries that were read from storage for it. An empty `block` means that they were
 * compacted, so the follower needs a snapshot.
 */
export function feedFollower(
  core: Core,
  leadership: Leadership,
  follower: Progress,
  block: readonly Entry[],
): void {
  follower.wantedLow = 0;
  if (block.length === 0) {
    needSnapshot(leadership, follower);
    return;
  }
  while (sendNext(core, leadership, follower, block));
}

/**
 * Sends at most one append. Its entries come from memory, or from `block`, which was read from storage. Returns true if
 * the caller should try to send another.
 */
function sendNext(core: Core, leadership: Leadership, follower: Progress, block: readonly Entry[]): boolean {
  const { log } = core;
  const { next } = follower;
  if (follower.state === "snapshot" || (follower.paused && !follower.appendDue)) return false;
  const nothingNew = next > log.lastIndex && follower.sentCommit >= log.commit;
  if (nothingNew && !follower.appendDue) return false;
  const previousIndex = next - 1;
  const previousTerm = termOf(core, follower, previousIndex, block);
  if (previousTerm === undefined) {
    if (previousIndex <= log.startIndex) needSnapshot(leadership, follower);
    else want(core, leadership, follower, previousIndex);
    return false;
  }
  // If flow control has paused the follower, send an empty append. A follower that missed earlier appends rejects it,
  // which tells the leader to resend them.
  const entries = follower.paused ? noEntries : entriesFrom(core, next, block);
  if (entries === undefined) {
    want(core, leadership, follower, next);
    return false;
  }
  core.sendNow.push({
    kind: "append",
    from: core.id,
    to: follower.id,
    term: core.term,
    previousIndex,
    previousTerm,
    entries,
    commit: log.commit,
  });
  let bytes = 0;
  for (const entry of entries) bytes += entryBytes(entry);
  const newest = entries[entries.length - 1];
  if (newest !== undefined) follower.learned = { index: newest.index, term: newest.term };
  follower.sent(newest?.index ?? previousIndex, bytes, log.commit);
  return bytes > 0;
}

function termOf(core: Core, follower: Progress, index: LogIndex, block: readonly Entry[]): Term | undefined {
  const { log } = core;
  if (index < log.startIndex) return undefined;
  const known = log.term(index);
  if (known !== undefined) return known;
  if (follower.learned.index === index) return follower.learned.term;
  const first = block[0];
  if (first === undefined) return undefined;
  const entry = block[index - first.index];
  if (entry !== undefined) follower.learned = { index, term: entry.term };
  return entry?.term;
}

/**
 * Returns as many entries as fit in one append, starting at index `low`. They come from memory or from `block`. Returns
 * undefined if neither has the entry at `low`.
 */
function entriesFrom(core: Core, low: LogIndex, block: readonly Entry[]): readonly Entry[] | undefined {
  const bytesMax = core.options.appendBytesMax;
  const inMemory = core.log.from(low, bytesMax);
  if (inMemory !== undefined) return inMemory;
  const first = block[0];
  if (first === undefined || low < first.index) return undefined;
  const begin = low - first.index;
  if (begin >= block.length) return undefined;
  let end = begin + 1;
  let bytes = entryBytes(block[begin]!);
  for (; end < block.length; end++) {
    bytes += entryBytes(block[end]!);
    if (bytes > bytesMax) break;
  }
  return block.slice(begin, end);
}

/** Asks storage for entries from `low` on, unless they were asked for already. */
function want(core: Core, leadership: Leadership, follower: Progress, low: LogIndex): void {
  if (follower.wantedLow === low) return;
  follower.wantedLow = low;
  const { log, options } = core;
  leadership.wanted.push({ low, high: log.tailFirst, bytesMax: options.appendBytesMax });
}

/** Requests a snapshot for the follower, but only if it was recently active, because snapshots are expensive. */
function needSnapshot(leadership: Leadership, follower: Progress): void {
  if (!follower.recentlyActive) return;
  follower.becomeSnapshot();
  if (leadership.snapshotAwaited) return;
  leadership.snapshotAwaited = true;
  leadership.snapshotWanted = true;
}

/**
 * Analyses the space used below a prefix. Walks the in-memory key index in steps, and does not read the database. The
 * result is not a consistent snapshot: keys may change during the walk.
 *
 * The index stores only the total size of a key's older versions, so each version is assumed to have the average size.
 */
import type { Revision } from "../../base/ids";
import type { KeyEntry } from "./key-entry";
import type { KeyIndex } from "./key-index";
import { prefixEndOf } from "./listing";
import { Usage } from "./usage";

const groupsMax = 30;
const keysMax = 10;
/** The analysis descends at most this many path segments ("/"-separated) below a prefix. */
const levelsMax = 6;

type Index = Pick<KeyIndex, "walk" | "countEntries">;

/** The parameters of an analysis. `prefix` is a binary string, with one character per byte. */
export interface SpaceAnalysisQuery {
  readonly prefix: string;
  /** Versions after this revision count as recent. */
  readonly since: Revision;
  /** The analysis estimates how much a compaction at this revision would free. */
  readonly compactAt: Revision;
}

/** The space used by all keys with a common prefix. */
export class Group extends Usage {
  /** The size of the stored versions that were written after `SpaceAnalysisQuery.since`. */
  recentBytes = 0;

  constructor(public prefix: string) {
    super();
  }
}

export interface RankedKey {
  readonly key: string;
  readonly exists: boolean;
  readonly bytes: number;
  readonly versions: number;
  readonly historyBytes: number;
  readonly recentVersions: number;
}

/** The main cause of growth: the longest prefix that accounts for more than half of the recently written bytes. */
export interface Cause {
  readonly prefix: string;
  bytes: number;
  /** How many of `bytes` belong to the current versions of new keys. The rest comes from updates and deletes. */
  newKeyBytes: number;
}

export interface Findings {
  readonly total: Group;
  /**
   * The prefixes that use the most space. Keys are grouped by the first path segment in which they differ: "/app/a/1"
   * and "/app/b/1" are in the groups "/app/a/" and "/app/b/".
   */
  readonly groups: readonly Group[];
  /** The total of all keys that are in none of `groups`. */
  readonly rest: Group;
  readonly largest: readonly RankedKey[];
  /** Keys ranked by their number of recent versions, then by their number of stored versions. */
  readonly mostChanged: readonly RankedKey[];
  readonly cause: Cause | undefined;
  readonly compactable: { readonly versions: number; readonly bytes: number };
}

/** The items with the highest scores, highest first. */
class Best<Item> {
  readonly items: Item[] = [];
  readonly #scores: number[] = [];
  /** The score that an item must exceed to be added. */
  bar = 0;

  constructor(readonly itemsMax: number) {}

  /** Adds an item. Returns the one that drops out of the list, if any. */
  add(item: Item, score: number): Item | undefined {
    if (score <= this.bar) return item;
    const at = this.#scores.findLastIndex((other) => other >= score) + 1;
    this.#scores.splice(at, 0, score);
    this.items.splice(at, 0, item);
    if (this.items.length <= this.itemsMax) return undefined;
    this.#scores.pop();
    this.bar = this.#scores.at(-1)!;
    return this.items.pop();
  }
}

export class SpaceAnalysis {
  readonly #index: Index;
  readonly #query: SpaceAnalysisQuery;
  readonly #high: string | undefined;
  readonly #level: string;
  #from: string;
  #group: Group | undefined;
  readonly #rest: Group;
  readonly #groups = new Best<Group>(groupsMax);
  readonly #largest = new Best<RankedKey>(keysMax);
  readonly #mostChanged = new Best<RankedKey>(keysMax);
  /**
   * `#path` and `#heaviest` count recently written bytes per prefix, and are indexed by the prefix's depth. `#path`
   * holds the prefixes of the last key counted: "", "a/" and "a/b/" for "a/b/c". `#heaviest` holds, for each depth, the
   * prefix with the most bytes so far.
   */
  readonly #path: Cause[];
  readonly #heaviest: Cause[] = [];
  readonly #compactable = { versions: 0, bytes: 0 };

  constructor(index: Index, query: SpaceAnalysisQuery) {
    this.#index = index;
    this.#query = query;
    this.#from = query.prefix;
    this.#high = prefixEndOf(query.prefix);
    this.#level = this.#joined(query.prefix);
    this.#rest = new Group(query.prefix);
    this.#path = [{ prefix: query.prefix, bytes: 0, newKeyBytes: 0 }];
  }

  /** Visits up to `visitsMax` more keys. Returns the findings, or undefined if keys remain to be visited. */
  next(visitsMax: number): Findings | undefined {
    let left = visitsMax;
    this.#index.walk(this.#from, this.#high, (key, entry) => {
      if (left-- > 0) this.#visit(key, entry);
      else this.#from = key;
      return left >= 0;
    });
    return left < 0 ? undefined : this.#findings();
  }

  #visit(key: string, entry: KeyEntry): void {
    const { since, compactAt } = this.#query;
    const { retained, bytes, live, main } = entry;
    const group = this.#groupOf(key);
    group.count(entry, 1);
    const meanBytes = retained === 1 ? 0 : entry.olderBytes / (retained - 1);
    const recent = retained - entry.retainedUpTo(since);
    if (recent > 0) {
      const recentBytes = bytes + Math.round((recent - 1) * meanBytes);
      group.recentBytes += recentBytes;
      this.#blame(key, recentBytes, entry.create > since ? bytes : 0);
    }
    const removed = entry.removedBy(compactAt);
    this.#compactable.versions += removed;
    this.#compactable.bytes +=
      !live && main < compactAt ? entry.olderBytes + bytes : Math.round(removed * meanBytes);
    if (live && bytes > this.#largest.bar) this.#largest.add(ranked(key, entry, recent), bytes);
    const changes = retained === 1 ? 0 : recent + 1 - 1 / retained;
    if (changes > this.#mostChanged.bar) this.#mostChanged.add(ranked(key, entry, recent), changes);
  }

  #groupOf(key: string): Group {
    if (this.#group !== undefined && key.startsWith(this.#group.prefix)) return this.#group;
    this.#closeGroup();
    // All keys shared the prefix `#level` when the walk began, but a key written since then may not.
    const child = key.startsWith(this.#level) ? childOf(this.#level, key) : undefined;
    return child === undefined ? this.#rest : (this.#group = new Group(child));
  }

  #closeGroup(): void {
    const group = this.#group;
    this.#group = undefined;
    const dropped = group && this.#groups.add(group, group.bytes + group.historyBytes);
    if (dropped !== undefined) addGroup(this.#rest, dropped);
  }

  #blame(key: string, bytes: number, newKeyBytes: number): void {
    const path = this.#path;
    while (!key.startsWith(path.at(-1)!.prefix)) path.pop();
    while (path.length <= levelsMax) {
      const prefix = childOf(path.at(-1)!.prefix, key);
      if (prefix === undefined) break;
      path.push({ prefix, bytes: 0, newKeyBytes: 0 });
    }
    for (let level = 0; level < path.length; level++) {
      const cause = path[level]!;
      cause.bytes += bytes;
      cause.newKeyBytes += newKeyBytes;
      if (cause.bytes > (this.#heaviest[level]?.bytes ?? 0)) this.#heaviest[level] = cause;
    }
  }

  /** Extends a prefix by the path segments that all its keys share: "a/" becomes "a/b/" if all are below "a/b/". */
  #joined(prefix: string): string {
    const count = (of: string) => this.#index.countEntries(of, prefixEndOf(of));
    let first = "";
    this.#index.walk(prefix, prefixEndOf(prefix), (key) => {
      first = key;
      return false;
    });
    const keys = count(prefix);
    let joined = prefix;
    for (let level = 0; level < levelsMax; level++) {
      const child = childOf(joined, first);
      if (child === undefined || count(child) < keys) break;
      joined = child;
    }
    return joined;
  }

  #findings(): Findings {
    this.#closeGroup();
    const total = new Group(this.#level);
    const groups = this.#groups.items;
    for (const group of groups) group.prefix = this.#joined(group.prefix);
    for (const group of [...groups, this.#rest]) addGroup(total, group);
    return {
      total,
      groups,
      rest: this.#rest,
      largest: this.#largest.items,
      mostChanged: this.#mostChanged.items,
      cause: this.#heaviest.findLast(({ bytes }) => 2 * bytes > total.recentBytes),
      compactable: this.#compactable,
    };
  }
}

/** Extends `prefix` by the key's next path segment: "a/" and "a/b/c" give "a/b/". Undefined if no "/" follows. */
function childOf(prefix: string, key: string): string | undefined {
  const at = key.indexOf("/", prefix.length);
  return at === -1 ? undefined : key.slice(0, at + 1);
}

function addGroup(sum: Group, group: Group): void {
  sum.add(group);
  sum.recentBytes += group.recentBytes;
}

function ranked(key: string, entry: KeyEntry, recentVersions: number): RankedKey {
  const usage = new Usage();
  usage.count(entry, 1);
  const { bytes, versions, historyBytes } = usage;
  return { key, exists: entry.live, bytes, versions, historyBytes, recentVersions };
}

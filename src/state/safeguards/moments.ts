/**
 * A moment is a named revision that stays readable after compaction. Creating one copies nothing. Instead, physical
 * compaction saves a copy of each version that a moment needs before removing it. Reads merge these copies with the
 * versions still in the store.
 *
 * The list of moments is replicated. The copies differ between members, because each compacts at its own pace.
 */
import { toBinaryString } from "../../base/bytes";
import { type RefusalName, refuse } from "../../base/errors";
import type { Revision } from "../../base/ids";
import type { NameMoment } from "../../proto/gen/keelson/command_pb";
import { open, seal } from "../../base/seal";
import type { MvccStore } from "../mvcc/store";
import type { RecordTable } from "../database/named-records";
import type { SettingsTable } from "../database/settings-table";

export const momentKind = "moment";
/** Each version saved for a moment is a row of the `settings` table, named `~moment:<moment id>:<key in hex>`. */
export const keptVersionPrefix = "~moment:";
/** Name prefix of the `settings` rows that store each moment's space usage. */
export const momentUsagePrefix = "moment:";
/** The number of moments is limited, because compaction may have to copy each removed version for every moment. */
export const momentsMax = 32;

const sliceKeys = 256;
const sliceBytes = 1024 ** 2;
/** Approximate overhead of SQLite per row or index entry. */
const rowOverheadBytes = 20;
const pageBytes = 4_096;

export interface Moment {
  readonly name: string;
  /** Unique id. A moment that reuses the name of a deleted one gets a new id. */
  readonly id: number;
  readonly revision: Revision;
  /** Only keys with this prefix belong to the moment. The string has one character per byte. */
  readonly prefix: string;
  readonly user: string;
  readonly namedAtMs: number;
  readonly untilMs: number;
}

interface Usage {
  readonly id: number;
  bytes: number;
  /** True if the moment was dropped because the saved versions exceeded their size limit. */
  lost: boolean;
}

interface MomentSlice {
  /** Encoded mvccpb.KeyValue messages, in key order. */
  readonly records: Uint8Array[];
  /** The key at which the next slice begins; undefined at the end. */
  readonly next: string | undefined;
}

export class Moments {
  /** Limit for the size of the saved versions of all moments together. */
  bytesMax = Infinity;
  readonly #records: RecordTable;
  readonly #settings: SettingsTable;
  readonly #store: MvccStore;
  readonly #usage = new Map<number, Usage>();
  readonly #unsaved = new Set<Usage>();
  #parsed: { readonly version: number; readonly moments: readonly Moment[] } | undefined;

  constructor(records: RecordTable, settings: SettingsTable, store: MvccStore) {
    this.#records = records;
    this.#settings = settings;
    this.#store = store;
  }

  /** Reads each moment's space usage from the `settings` table. That table must be loaded first. */
  load(): void {
    for (const row of this.#settings.valuesOf(momentUsagePrefix)) {
      const usage = JSON.parse(row) as Usage;
      this.#usage.set(usage.id, usage);
    }
  }

  list(): readonly Moment[] {
    const { version } = this.#records;
    if (this.#parsed?.version !== version) {
      const moments = this.#records.list(momentKind).map(({ value }) => JSON.parse(value) as Moment);
      this.#parsed = { version, moments };
    }
    return this.#parsed.moments;
  }

  usageOf({ id }: Moment): Readonly<Usage> {
    return this.#usage.get(id) ?? { id, bytes: 0, lost: false };
  }

  /** Creates a moment, or returns the reason for refusing the request. */
  name(request: NameMoment, user: string, nowMs: number): RefusalName | undefined {
    const { name } = request;
    const records = this.#records;
    const revision = request.revision > 0n ? Number(request.revision) : this.#store.revision;
    if (records.get(momentKind, name) !== undefined) return "momentExists";
    if (revision > this.#store.revision) return "futureRev";
    if (revision < this.#store.compactedRevision) return "compacted";
    if (records.count(momentKind) >= momentsMax) return "tooManyRecords";
    const prefix = toBinaryString(request.prefix);
    const moment: Moment = {
      name,
      id: records.version + 1,
      revision,
      prefix,
      user,
      namedAtMs: nowMs,
      untilMs: Number(request.untilMs),
    };
    const value = JSON.stringify(moment);
    return records.refusalOf(momentKind, name, value) ?? void records.put(momentKind, name, value);
  }

  /**
   * Called before physical compaction removes a version of `key`. That version was current during revisions [from, to).
   * Saves a copy for each moment that needs the version, and returns the number of copies.
   */
  keep(key: string, sequence: number, from: Revision, to: Revision): number {
    let copies = 0;
    let value: string | undefined;
    for (const { id, revision, prefix } of this.list()) {
      if (revision < from || revision >= to || !key.startsWith(prefix)) continue;
      const usage = this.#usage.get(id) ?? { id, bytes: 0, lost: false };
      if (usage.lost) continue;
      this.#usage.set(id, usage);
      this.#unsaved.add(usage);
      const name = rowsOf(id) + hexOf(key);
      value ??= seal(this.#store.rows.read(sequence)).toBase64();
      const bytes = storedBytes(name, value);
      if (!this.#makeRoom(usage, bytes)) continue;
      this.#settings.bulk.set(name, value);
      usage.bytes += bytes;
      copies++;
    }
    return copies;
  }

  /**
   * Makes room for `bytes` more bytes in the moment `growing`. Drops the largest moments until the total fits within
   * `bytesMax`. Returns false if `growing` itself was dropped.
   */
  #makeRoom(growing: Usage, bytes: number): boolean {
    const sizeOf = (usage: Usage) => usage.bytes + (usage === growing ? bytes : 0);
    while (!growing.lost) {
      let total = 0;
      let largest = growing;
      for (const usage of this.#usage.values()) {
        if (usage.lost) continue;
        total += sizeOf(usage);
        if (sizeOf(usage) > sizeOf(largest)) largest = usage;
      }
      if (total <= this.bytesMax) return true;
      largest.lost = true;
      this.#unsaved.add(largest);
    }
    return false;
  }

  /** Writes each changed `Usage` to the `settings` table. Call this before each database commit. */
  save(): void {
    if (this.#unsaved.size === 0) return;
    for (const usage of this.#unsaved)
      this.#settings.set(momentUsagePrefix + usage.id, JSON.stringify(usage));
    this.#unsaved.clear();
  }

  /** True if saved versions remain of a moment that was deleted, or was dropped to stay within `bytesMax`. */
  get hasLeftovers(): boolean {
    return this.#usage.size > 0 && this.#leftover() !== undefined;
  }

  #leftover(): Usage | undefined {
    return this.#usage.values().find(({ id, lost, bytes }) => (lost && bytes > 0) || !this.#exists(id));
  }

  #exists(id: number): boolean {
    return this.list().some((moment) => moment.id === id);
  }

  /** Removes up to `rowsMax` saved versions of a moment that was deleted, or was dropped to stay within `bytesMax`. */
  removeLeftovers(rowsMax: number): void {
    const usage = this.#leftover();
    if (usage === undefined) return;
    const { bulk } = this.#settings;
    const rows = bulk.page(rowsOf(usage.id), "", rowsMax);
    for (const { name, value } of rows) {
      bulk.remove(name);
      usage.bytes -= storedBytes(name, value);
    }
    this.#unsaved.add(usage);
    if (rows.length > 0) return;
    usage.bytes = 0;
    if (this.#exists(usage.id)) return;
    this.#unsaved.delete(usage);
    this.#usage.delete(usage.id);
    this.#settings.remove(momentUsagePrefix + usage.id);
  }

  /**
   * Reads the first keys of the moment in [low, high), up to a size limit. The range must lie within the moment's
   * prefix. Compaction may run between calls. Throws the refusals `momentNotFound` and `momentLost`.
   */
  read(moment: Moment, low: string, high: string | undefined): MomentSlice {
    if (!this.#exists(moment.id)) throw refuse("momentNotFound");
    if (this.usageOf(moment).lost) throw refuse("momentLost");
    const { index, rows } = this.#store;
    const prefix = rowsOf(moment.id);
    // Keys come from two sources: the key index and the saved versions. Each scan has a size limit. A scan that hits
    // its limit lowers `end` to the key where it stopped, because the merged list is complete only below that key.
    let end = high;
    const found: [key: string, source: string | number][] = [];
    let visits = 0;
    index.walk(low, end, (key, entry) => {
      if (visits++ === sliceKeys) {
        end = key;
        return false;
      }
      const sequence = entry.sequenceAt(moment.revision);
      if (sequence > 0) found.push([key, sequence]);
      return true;
    });
    for (const { name, value } of this.#settings.bulk.page(
      prefix,
      hexOf(low),
      sliceKeys,
      end && hexOf(end),
    )) {
      const key = Buffer.from(name.slice(prefix.length), "hex").toString("latin1");
      found.push([key, value]);
      end = `${key}\0`;
    }
    const records: Uint8Array[] = [];
    let bytes = 0;
    for (const [key, source] of found.sort(([a], [b]) => (a < b ? -1 : 1))) {
      if (end !== undefined && key >= end) break;
      if (bytes >= sliceBytes) return { records, next: key };
      const record =
        typeof source === "number" ? rows.readSome([source], 0)[0]! : open(Uint8Array.fromBase64(source));
      records.push(record);
      bytes += record.length;
    }
    return { records, next: end === high ? undefined : end };
  }
}

function rowsOf(id: number): string {
  return `${keptVersionPrefix}${id}:`;
}

/** Encodes a key for a row name. Hex preserves the sort order of the bytes. */
function hexOf(key: string): string {
  return Buffer.from(key, "latin1").toString("hex");
}

/**
 * Estimates the disk space of a `settings` row. SQLite also stores the row's name in an index. The size of that index
 * entry is doubled, because index pages may be half empty.
 */
function storedBytes(name: string, value: string): number {
  const rowBytes = name.length + value.length + rowOverheadBytes;
  const restBytes = (rowBytes % pageBytes) + (rowBytes < pageBytes ? 0 : pageBytes / 8);
  // The space at a page's end that is too small for another row is wasted. Each row is charged a share of that space.
  const pages = Math.floor(rowBytes / pageBytes) + 1 / Math.max(1, Math.floor(pageBytes / restBytes));
  return Math.ceil(pages * pageBytes) + 2 * (name.length + rowOverheadBytes);
}

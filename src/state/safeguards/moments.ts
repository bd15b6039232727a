/**
 * A moment is a named revision that stays readable after compaction. Creating one copies nothing. Instead, physical
 * compaction saves a copy of each version that a moment needs before removing it. Reads merge these copies with the
 * versions still in the store.
 *
 * The list of moments is replicated. The copies differ between members, because each compacts at its own pace.
 */
import { type Static, Type } from "@sinclair/typebox";
import { toBinaryString } from "../../base/bytes";
import { type RefusalName, refuse } from "../../base/errors";
import type { Revision } from "../../base/ids";
import type { NameMoment } from "../../proto/gen/keelson/command_pb";
import { openPlain, sealOverheadBytes, sealPlain } from "../../base/crypto/seal";
import type { MvccStore } from "../mvcc/store";
import { bytesCodec, fieldsOf, jsonCodec, type JsonOf, numberCodec } from "../database/codecs";
import { declareBulk, declareMap, declareRecords } from "../database/kinds";
import type { NamedRecords } from "../database/named-records";
import type { SettingsTable, StoredBulk, StoredMap } from "../database/settings-table";

/** The number of moments is limited, because compaction may have to copy each removed version for every moment. */
const momentsMax = 32;

const sliceKeys = 256;
const sliceBytes = 1024 ** 2;
/** Approximate overhead of SQLite per row or index entry. */
const rowOverheadBytes = 20;
const pageBytes = 4_096;

const MomentShape = Type.Object({
  name: Type.String(),
  /** Unique id. A moment that reuses the name of a deleted one gets a new id. */
  id: Type.Number(),
  revision: Type.Number(),
  /** Only keys with this prefix belong to the moment. The string has one character per byte. */
  prefix: Type.String(),
  user: Type.String(),
  namedAtMs: Type.Number(),
  untilMs: Type.Number(),
});
export type Moment = JsonOf<typeof MomentShape>;

const UsageShape = Type.Object({
  id: Type.Number(),
  bytes: Type.Number(),
  /** True if the moment was dropped because the saved versions exceeded their size limit. */
  lost: Type.Boolean(),
});
type Usage = Static<typeof UsageShape>;

interface VersionKey {
  /** The id of the moment. */
  readonly id: number;
  readonly key: string;
}

const momentFates = { restore: "drop", rebase: "keep", export: "keep-unless-compacted" } as const;

export const momentKind = declareRecords({ id: "moment", codec: jsonCodec(MomentShape), ...momentFates });

/** The space that each moment uses, by its id. */
export const momentUsageKind = declareMap({
  prefix: "moment:",
  key: numberCodec,
  codec: jsonCodec(UsageShape),
  scope: "local",
  ...momentFates,
});

/** The sealed key versions that compaction has saved for moments. */
export const momentVersionKind = declareBulk<VersionKey, Uint8Array>({
  prefix: "~moment:",
  key: {
    encode: ({ id, key }) => versionsOf(id) + hexOf(key),
    decode(text) {
      const [id, hex] = fieldsOf(text, /^(\d+):([\da-f]*)$/);
      return { id: Number(id), key: toBinaryString(Uint8Array.fromHex(hex!)) };
    },
  },
  codec: bytesCodec,
  scope: "local",
  ...momentFates,
});

interface MomentSlice {
  /** Encoded mvccpb.KeyValue messages, in key order. */
  readonly records: Uint8Array[];
  /** The key at which the next slice begins; undefined at the end. */
  readonly next: string | undefined;
}

export class Moments {
  /** Limit for the size of the saved versions of all moments together. */
  bytesMax = Infinity;
  readonly #namedRecords: NamedRecords;
  readonly #storedUsage: StoredMap<number, Readonly<Usage>>;
  readonly #versions: StoredBulk<VersionKey, Uint8Array>;
  readonly #store: MvccStore;
  readonly #usage = new Map<number, Usage>();
  readonly #unsaved = new Set<Usage>();
  #parsed: { readonly version: number; readonly moments: readonly Moment[] } | undefined;

  constructor(namedRecords: NamedRecords, settings: SettingsTable, store: MvccStore) {
    this.#namedRecords = namedRecords;
    this.#storedUsage = settings.map(momentUsageKind);
    this.#versions = settings.bulk(momentVersionKind);
    this.#store = store;
  }

  /** Reads each moment's space usage from the `settings` table. That table must be loaded first. */
  load(): void {
    for (const usage of this.#storedUsage.values()) this.#usage.set(usage.id, { ...usage });
  }

  list(): readonly Moment[] {
    const { version } = this.#namedRecords;
    if (this.#parsed?.version !== version) {
      const moments = this.#namedRecords.list(momentKind).map(({ value }) => value);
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
    const namedRecords = this.#namedRecords;
    const revision = request.revision > 0n ? Number(request.revision) : this.#store.revision;
    if (namedRecords.get(momentKind, name) !== undefined) return "momentExists";
    if (revision > this.#store.revision) return "futureRev";
    if (revision < this.#store.compactedRevision) return "compacted";
    if (namedRecords.count(momentKind) >= momentsMax) return "tooManyRecords";
    const prefix = toBinaryString(request.prefix);
    const moment: Moment = {
      name,
      id: namedRecords.version + 1,
      revision,
      prefix,
      user,
      namedAtMs: nowMs,
      untilMs: Number(request.untilMs),
    };
    return (
      namedRecords.refusalOf(momentKind, name, moment) ?? void namedRecords.put(momentKind, name, moment)
    );
  }

  /**
   * Called before physical compaction removes a version of `key`. That version was current during revisions [from, to).
   * Saves a copy for each moment that needs the version, and returns the number of copies.
   */
  keep(key: string, sequence: number, from: Revision, to: Revision): number {
    let copies = 0;
    let sealed: Uint8Array | undefined;
    for (const { id, revision, prefix } of this.list()) {
      if (revision < from || revision >= to || !key.startsWith(prefix)) continue;
      const usage = this.#usage.get(id) ?? { id, bytes: 0, lost: false };
      if (usage.lost) continue;
      this.#usage.set(id, usage);
      this.#unsaved.add(usage);
      sealed ??= sealPlain(this.#store.rows.read(sequence));
      const bytes = storedBytes({ id, key }, sealed.length);
      if (!this.#freeSpace(usage, bytes)) continue;
      this.#versions.set({ id, key }, sealed);
      usage.bytes += bytes;
      copies++;
    }
    return copies;
  }

  /**
   * Frees space for `bytes` more bytes in the moment `growing`. Drops the largest moments until the total fits within
   * `bytesMax`. Returns false if `growing` itself was dropped.
   */
  #freeSpace(growing: Usage, bytes: number): boolean {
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

  /**
   * Predicts what `keep` does in a compaction at `target`, and yields after each slice of the key index. At least one of
   * the moments `atRisk` is dropped. Which one depends on the order in which their versions are removed.
   */
  *forecast(target: Revision): Generator<void, { retained: string[]; atRisk: string[]; bytes: number }> {
    const older = this.list()
      .filter((moment) => moment.revision < target && !this.usageOf(moment).lost)
      .map((moment) => ({ ...moment, bytes: 0 }))
      .sort((a, b) => b.revision - a.revision);
    for (let next: string | undefined = ""; next !== undefined && older.length > 0; yield) {
      const from: string = next;
      let visits = 0;
      next = undefined;
      this.#store.index.walkWithHistory(from, (key, entry) => {
        for (const moment of older) {
          const { id, revision, prefix } = moment;
          const sequence = key.startsWith(prefix) ? entry.sequenceAt(revision) : 0;
          if (sequence > 0 && sequence !== entry.sequenceAt(target))
            moment.bytes += storedBytes({ id, key }, entry.bytesAt(revision) + sealOverheadBytes);
        }
        if (++visits === sliceKeys) next = `${key}\0`;
        return next === undefined;
      });
    }
    for (const moment of older) moment.bytes += this.usageOf(moment).bytes;
    // A moment is dropped only while it is the largest, so no other one counts for more than its size.
    const total = (cap: number) => older.reduce((sum, { bytes }) => sum + Math.min(bytes, cap), 0);
    const [retained, atRisk]: [string[], string[]] = [[], []];
    for (const { name, bytes } of older) (total(bytes) > this.bytesMax ? atRisk : retained).push(name);
    return { retained, atRisk, bytes: total(Infinity) };
  }

  /** Writes each changed `Usage` to the `settings` table. Call this before each database commit. */
  save(): void {
    if (this.#unsaved.size === 0) return;
    for (const usage of this.#unsaved) this.#storedUsage.set(usage.id, usage);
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
    const rows = this.#versions.page(versionsOf(usage.id), "", rowsMax);
    for (const { key, value } of rows) {
      this.#versions.remove(key);
      usage.bytes -= storedBytes(key, value.length);
    }
    this.#unsaved.add(usage);
    if (rows.length > 0) return;
    usage.bytes = 0;
    if (this.#exists(usage.id)) return;
    this.#unsaved.delete(usage);
    this.#usage.delete(usage.id);
    this.#storedUsage.remove(usage.id);
  }

  /**
   * Reads the first keys of the moment in [low, high), up to a size limit. The range must lie within the moment's
   * prefix. Compaction may run between calls. Throws the refusals `momentNotFound` and `momentLost`.
   * "changed" leaves out the keys that have not been written since the moment.
   */
  read(moment: Moment, low: string, high: string | undefined, keys: "all" | "changed" = "all"): MomentSlice {
    if (!this.#exists(moment.id)) throw refuse("momentNotFound");
    if (this.usageOf(moment).lost) throw refuse("momentLost");
    const { index, rows } = this.#store;
    // Keys come from two sources: the key index and the saved versions. Each scan has a size limit. A scan that hits
    // its limit lowers `end` to the key where it stopped, because the merged list is complete only below that key.
    let end = high;
    const found: [key: string, source: Uint8Array | number][] = [];
    let visits = 0;
    const since = keys === "changed" ? moment.revision : -1;
    index.walkChanged(low, end, since, (key, entry) => {
      if (visits++ === sliceKeys) {
        end = key;
        return false;
      }
      const sequence = entry.sequenceAt(moment.revision);
      if (sequence > 0 && entry.main > since) found.push([key, sequence]);
      return true;
    });
    const saved = this.#versions.page(versionsOf(moment.id), hexOf(low), sliceKeys, end && hexOf(end));
    for (const {
      key: { key },
      value,
    } of saved) {
      found.push([key, value]);
      end = `${key}\0`;
    }
    const records: Uint8Array[] = [];
    let bytes = 0;
    for (const [key, source] of found.sort(([a], [b]) => (a < b ? -1 : 1))) {
      if (end !== undefined && key >= end) break;
      if (bytes >= sliceBytes) return { records, next: key };
      const record = typeof source === "number" ? rows.readOnce(source) : openPlain(source);
      records.push(record);
      bytes += record.length;
    }
    return { records, next: end === high ? undefined : end };
  }
}

/** How the encoded keys of a moment's saved versions begin. */
function versionsOf(id: number): string {
  return `${id}:`;
}

/** Encodes a key for a row name. Hex preserves the sort order of the bytes. */
function hexOf(key: string): string {
  return Buffer.from(key, "latin1").toString("hex");
}

/**
 * Estimates the disk space of a `settings` row. SQLite also stores the row's name in an index. The size of that index
 * entry is doubled, because index pages may be half empty.
 */
function storedBytes({ id, key }: VersionKey, sealedBytes: number): number {
  const nameBytes = momentVersionKind.prefix.length + versionsOf(id).length + 2 * key.length;
  const base64Bytes = 4 * Math.ceil(sealedBytes / 3);
  const rowBytes = nameBytes + base64Bytes + rowOverheadBytes;
  const restBytes = (rowBytes % pageBytes) + (rowBytes < pageBytes ? 0 : pageBytes / 8);
  // The space at a page's end that is too small for another row is wasted. Each row is charged a share of that space.
  const pages = Math.floor(rowBytes / pageBytes) + 1 / Math.max(1, Math.floor(pageBytes / restBytes));
  return Math.ceil(pages * pageBytes) + 2 * (nameBytes + rowOverheadBytes);
}

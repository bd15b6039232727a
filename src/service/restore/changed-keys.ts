/** Finds the keys that were written between two revisions, with their versions at both. */
import type { Revision } from "../../base/ids";
import type { KeyEntry } from "../../state/mvcc/key-entry";
import { type Bounds, Scan } from "../../state/mvcc/scans";
import type { MvccStore } from "../../state/mvcc/store";
import type { ChangedKey } from "../../storage/jobs/comparison";
import type { RevisionSet } from "./revision-set";

/** Later than any real revision, so an undo always treats a key with this `writtenAt` as modified. */
export const writtenLater = Number.MAX_SAFE_INTEGER;

const batchKeys = 512;
const batchBytes = 512 * 1024;

/** The revision of the key's last write or deletion up to `revision`. 0 if none is retained. */
function lastWriteOf(entry: KeyEntry | undefined, revision: Revision): Revision {
  const count = entry?.retainedUpTo(revision) ?? 0;
  return count === 0 ? 0 : entry!.mainOf(count - 1);
}

/** Describes a key whose earlier version is already known. `until` must be pinned. */
export function changedKey(store: MvccStore, key: string, old: Uint8Array, until: Revision): ChangedKey {
  return { key, old, now: store.record(key, until), writtenAt: lastWriteOf(store.index.find(key), until) };
}

/** The caller must pin `since`. */
export class ChangedKeys extends Scan {
  #batch: ChangedKey[] = [];
  #bytes = 0;

  constructor(
    bounds: Bounds,
    since: Revision,
    private readonly until: Revision,
    /** If set, finds only the keys that have a write in this set, with their versions just before it. */
    private readonly only?: RevisionSet,
  ) {
    super(bounds, since, since);
  }

  /** Returns the keys found so far, once they fill a batch or the scan is done. Otherwise returns none. */
  takeBatch(): ChangedKey[] {
    const batch = this.#batch;
    if (!this.done && batch.length < batchKeys && this.#bytes < batchBytes) return [];
    [this.#batch, this.#bytes] = [[], 0];
    return batch;
  }

  protected visit(store: MvccStore, key: string, entry: KeyEntry): boolean {
    const writtenAt = lastWriteOf(entry, this.until);
    let own = writtenAt;
    while (own > this.since && this.only?.has(own) === false) own = lastWriteOf(entry, own - 1);
    if (own <= this.since) return true;
    let before = this.only === undefined ? this.since : own;
    while (this.only?.has(before)) before = lastWriteOf(entry, before - 1);
    const [old, now] = [before, this.until].map((revision) => {
      const sequence = entry.sequenceAt(revision);
      return sequence === 0 ? undefined : this.read(store, sequence);
    });
    this.#batch.push({ key, old, now, writtenAt: own === writtenAt ? writtenAt : writtenLater });
    this.#bytes += key.length + (old?.length ?? 0) + (now?.length ?? 0);
    return true;
  }
}

/**
 * A deleted key stays in the key index, and so in memory, until it is compacted. Long keys count against a byte quota
 * until then. Short ones do not, because deleting them must free the quota at once.
 */
import type { Revision } from "../../base/ids";
import type { KeyEntry } from "../mvcc/key-entry";

const shortKeyBytesMax = 1024;

/** The bytes that a key counts for between its deletion and its compaction. */
export function bytesAfterDelete(key: string): number {
  return key.length > shortKeyBytesMax ? key.length : 0;
}

/**
 * The bytes that a key counts for now because it is deleted. The compacted revision decides, not the presence of the
 * entry: members remove entries at different times.
 */
export function deletedBytesOf(key: string, entry: KeyEntry | undefined, compacted: Revision): number {
  return entry === undefined || entry.live || entry.main <= compacted ? 0 : bytesAfterDelete(key);
}

/** The sum of {@link deletedBytesOf} for the keys of one prefix. */
export class DeletedKeyBytes {
  total = 0;
  readonly #byRevision = new Map<Revision, number>();

  /** `revision` is that of the deletion. `bytes` is negative when a key is created again. */
  add(revision: Revision, bytes: number): void {
    this.total += bytes;
    const sum = (this.#byRevision.get(revision) ?? 0) + bytes;
    if (sum === 0) this.#byRevision.delete(revision);
    else this.#byRevision.set(revision, sum);
  }

  addAll(other: DeletedKeyBytes): void {
    for (const [revision, bytes] of other.#byRevision) this.add(revision, bytes);
  }

  compacted(upTo: Revision): void {
    for (const [revision, bytes] of this.#byRevision) if (revision <= upTo) this.add(revision, -bytes);
  }
}

/**
 * The changes of one revision, and their encoded events. An event is encoded once, however many watchers get
 * it.
 */
import type { Revision } from "../ids";
import type { Change, RevisionChanges } from "../state/mvcc/changes";
import type { History } from "../state/mvcc/history";
import { eventField } from "./wire";

export class RevisionEvents {
  readonly revision: Revision;
  readonly changes: readonly Change[];
  /**
   * The cache of recent revisions (`Tail`) that holds this object. `grew` tells it the size of loaded previous
   * values.
   */
  keeper: { grew(revision: Revision, bytes: number): void } | undefined;
  #bytes = 0;
  readonly #history: History;
  readonly #plain: (Uint8Array | undefined)[] = [];
  readonly #withPrevious: (Uint8Array | undefined)[] = [];

  constructor(source: RevisionChanges, history: History) {
    this.revision = source.revision;
    this.changes = source.changes;
    this.#history = history;
    for (const change of source.changes) this.#bytes += change.record.length + 64;
  }

  /** Approximate memory: the records, the previous records read so far, and 64 bytes for each change. */
  get bytes(): number {
    return this.#bytes;
  }

  /**
   * The encoded `events` field of the change at `index`. With the previous value if asked for and not
   * compacted.
   */
  event(index: number, withPrevious: boolean): Uint8Array {
    const change = this.changes[index]!;
    // etcd omits `prev_kv` once the preceding revision is compacted. This is checked on every call, because an
    // event with `prev_kv` may have been cached before the compaction.
    if (withPrevious && !change.created && this.revision - 1 >= this.#history.compactedRevision) {
      return (this.#withPrevious[index] ??= this.#encodeWithPrevious(change));
    }
    return (this.#plain[index] ??= eventField(change.type, change.record, undefined));
  }

  /**
   * Encodes an event with `prev_kv`. The previous value counts as memory in use, because it may be far larger
   * than the change itself, as for a delete.
   */
  #encodeWithPrevious({ type, key, record }: Change): Uint8Array {
    const previous = this.#history.before(key, this.revision);
    if (previous !== undefined) {
      this.#bytes += previous.length;
      this.keeper?.grew(this.revision, previous.length);
    }
    return eventField(type, record, previous);
  }
}

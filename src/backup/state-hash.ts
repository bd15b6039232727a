/**
 * The leader records hashes of its live store in manifests and log segments, so that `verify.ts` can compare a restored
 * store with the original.
 */
import { type Static, Type } from "@sinclair/typebox";
import type { Revision } from "../base/ids";
import type { HashAnswer, SlicedHash } from "../state/mvcc/hash-kv";

/** etcd's HashKV. It applies to any store with this revision and this compacted revision. */
export const StateHashShape = Type.Object({
  revision: Type.Integer({ minimum: 0 }),
  compactRevision: Type.Integer({ minimum: -1 }),
  hash: Type.Integer(),
});
export type StateHash = Readonly<Static<typeof StateHashShape>>;

/** What hashing needs from the leader. */
export interface HashSource {
  readonly state: {
    readonly revision: Revision;
    readonly compactedRevision: Revision;
    readonly keys: { hashKV(revision: Revision): SlicedHash };
  };
  monotonicMs(): number;
  yield(): Promise<void>;
  isCurrent(): boolean;
}

const sliceRows = 1_000;
/** Archiving waits this long for a hash. A slower one is recorded in a later segment. */
const hashWaitMs = 100;
/** After a hash, the next one waits this many times its CPU time. So hashing takes about 1 % of the event loop. */
const pauseFactor = 100;

/**
 * Hashes the store at `revision`, and calls `sliced` with the duration of each slice. Returns undefined if that is no
 * longer possible, as after a compaction or a restore. A backup is valid without a hash.
 */
export async function hashState(
  source: HashSource,
  revision: Revision,
  sliced: (durationMs: number) => void = () => {},
): Promise<StateHash | undefined> {
  let run: SlicedHash | undefined;
  try {
    for (run = source.state.keys.hashKV(revision); source.isCurrent(); await source.yield()) {
      const startedAtMs = source.monotonicMs();
      const answer: HashAnswer | undefined = run.next(sliceRows);
      sliced(source.monotonicMs() - startedAtMs);
      if (answer !== undefined)
        return { revision, compactRevision: answer.compactRevision, hash: answer.hash };
    }
    return undefined;
  } catch {
    return undefined;
  } finally {
    run?.close();
  }
}

/** Supplies the archiver with hashes, as often as that is cheap. */
export class ArchiveHasher {
  /** The newest hash that no segment has yet. The archiver clears it. */
  unrecorded: StateHash | undefined;
  #newest: StateHash | undefined;
  #notBeforeMs = -Infinity;

  constructor(private readonly source: HashSource) {}

  /**
   * Starts hashing the current store, if it has changed and the pause after the last hash is over or `isUrgent` is set.
   * Resolves when the hash is done, or has taken `hashWaitMs`.
   */
  async update(isUrgent: boolean): Promise<void> {
    const { source } = this;
    const { revision, compactedRevision } = source.state;
    if (this.#newest?.revision === revision && this.#newest.compactRevision === compactedRevision) return;
    const startedAtMs = source.monotonicMs();
    if (this.#notBeforeMs === Infinity || (startedAtMs < this.#notBeforeMs && !isUrgent)) return;
    this.#notBeforeMs = Infinity;
    const slow = Promise.withResolvers<void>();
    let busyMs = 0;
    const done = hashState(source, revision, (durationMs) => {
      busyMs += durationMs;
      if (source.monotonicMs() - startedAtMs >= hashWaitMs) slow.resolve();
    }).then((hash) => {
      this.#notBeforeMs = startedAtMs + pauseFactor * busyMs;
      if (hash !== undefined) this.unrecorded = this.#newest = hash;
    });
    await Promise.race([done, slow.promise]);
  }
}

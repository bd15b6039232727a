/**
 * Writes recovered keys into a store that Kubernetes may be watching, for a restore or an undelete.
 *
 * Kubernetes assumes one object per revision: an interrupted watch resumes after the revision of its last event, and
 * misses any remaining events of that revision. So unrelated objects get separate transactions. A family
 * (`dependencies.ts`) shares one if it fits, because a controller would replace a dependent that arrives late.
 */
import { pacer } from "../../api/pacer";
import { toBinaryString } from "../../base/bytes";
import { mayBeVolumeKey } from "../../values/kubernetes/key-paths";
import { storedObjectOf } from "../../values/kubernetes/stored-object";
import {
  batchBytesMax,
  batchKeysMax,
  inBatches,
  type Many,
  senderOf,
  sizeOf,
  type Tally,
  type Write,
} from "../kv/batches";
import type { Dependencies, Dependency } from "./dependencies";
import type { Commit } from "./quota-space";

interface WriteBackParts {
  readonly dependencies: Dependencies;
  readonly commit: Commit;
  readonly tally: Tally;
  readonly onProgress?: (() => void) | undefined;
  /** If set, collects the writes that are too large for the store, instead of failing. */
  readonly oversized?: Write[] | undefined;
  /** Whether the store has a dependency that is not being restored. */
  readonly isPresent: (dependency: Dependency) => boolean | Promise<boolean>;
}

/** Writes restored keys in dependency order. All keys of type `string` are binary strings. */
export class WriteBack {
  /** Maps each object that was not written to the key of its missing dependency. These are not counted in the tally. */
  readonly withheld = new Map<string, string>();
  readonly #send: (batch: readonly Write[]) => Promise<void>;

  constructor(private readonly parts: WriteBackParts) {
    this.#send = senderOf(parts.commit, parts.tally, parts.onProgress, parts.oversized, {
      admits: ({ key }) => this.#admits(toBinaryString(key)),
      onSkip: ({ key }) => parts.dependencies.markSkipped(toBinaryString(key)),
    });
  }

  /**
   * Writes each object after its dependencies. `read` yields the writes for the given keys in that order, and may omit
   * those that it marks as skipped.
   */
  async writeObjects(keys: readonly string[], read: (keys: readonly string[]) => Many<Write>): Promise<void> {
    const { dependencies } = this.parts;
    const pace = pacer();
    // The dependencies of an encrypted object are unknown. To be safe, write those objects after the others, and volumes last.
    const [readable, encrypted, volumes]: [string[], string[], string[]] = [[], [], []];
    const familyByKey = new Map<string, readonly string[]>();
    for (const family of await dependencies.familiesOf(keys)) {
      const first = family[0]!;
      const phase = mayBeVolumeKey(first) ? volumes : dependencies.isEncrypted(first) ? encrypted : readable;
      for (const key of family) {
        phase.push(key);
        familyByKey.set(key, family);
        await pace();
      }
    }
    for (const phase of [readable, encrypted, volumes])
      if (phase.length > 0)
        for await (const round of roundsOf(read(phase), familyByKey)) await this.#sendConcurrently(round);
  }

  /** Writes deletes, and values that are not objects. Call this last, so that no object still refers to a deleted owner. */
  writeOthers(writes: Many<Write>): Promise<void> {
    return inBatches(writes, async (batch) => {
      if (!batch.some(mayDeleteObject)) return this.#send(batch);
      const separate = batch.filter(mayDeleteObject).map((write) => [write]);
      await this.#sendConcurrently([batch.filter((write) => !mayDeleteObject(write)), ...separate]);
    });
  }

  /** Concurrent transactions share an fsync. Waits for all of them before throwing, so that the tally is complete. */
  async #sendConcurrently(groups: readonly Write[][]): Promise<void> {
    const results = await Promise.allSettled(groups.map((group) => inBatches(group, this.#send)));
    for (const result of results) if (result.status === "rejected") throw result.reason;
  }

  async #admits(key: string): Promise<boolean> {
    const { dependencies, isPresent } = this.parts;
    for (const dependency of dependencies.of(key)) {
      if (dependencies.isRestored(dependency.key) || (await isPresent(dependency))) continue;
      this.withheld.set(key, dependency.key);
      dependencies.markSkipped(key);
      return false;
    }
    return true;
  }
}

/** Whether the dependency's current `value` has the expected UID and is not being deleted. */
export function isIntact({ key, uid }: Dependency, value: Uint8Array | undefined): boolean {
  const object = value && storedObjectOf(key, value);
  if (object === undefined) return false;
  // The UID of an encrypted object cannot be read, so assume that it matches.
  return object.isEncrypted || (object.uid === uid && !object.isTerminating);
}

/** A delete has no value to inspect. Every `--etcd-prefix` starts with a slash, so any such key may be an object. */
const mayDeleteObject = ({ key, value }: Write): boolean =>
  value === undefined && toBinaryString(key).startsWith("/");

/**
 * Divides the writes into rounds, which limits the values in memory. A round is a list of families. It ends between two
 * families once it has the size of a batch. Only a family that is larger than a batch can continue in the next round.
 */
async function* roundsOf(
  writes: Many<Write>,
  familyByKey: ReadonlyMap<string, readonly string[]>,
): AsyncGenerator<Write[][]> {
  let [round, keys, bytes]: [Write[][], number, number] = [[], 0, 0];
  let previous: readonly string[] | undefined;
  for await (const write of writes) {
    const family = familyByKey.get(toBinaryString(write.key));
    const startsFamily = family !== previous;
    previous = family;
    const batchesMax = startsFamily ? 1 : 2;
    if (keys >= batchesMax * batchKeysMax || bytes >= batchesMax * batchBytesMax) {
      yield round;
      [round, keys, bytes] = [[], 0, 0];
    }
    if (startsFamily || round.length === 0) round.push([]);
    round.at(-1)!.push(write);
    keys++;
    bytes += sizeOf(write);
  }
  if (round.length > 0) yield round;
}

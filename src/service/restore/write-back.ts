/**
 * Writes recovered keys into a store that Kubernetes may be watching, for both a restore and an undelete.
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
import type { Dependencies } from "./dependencies";
import type { Commit } from "./quota-space";

interface WriteBackParts {
  readonly dependencies: Dependencies;
  readonly commit: Commit;
  readonly tally: Tally;
  readonly onProgress?: () => void;
  /** If set, collects the writes that are too large for the store, instead of failing. */
  readonly oversized?: Write[] | undefined;
  /** Reads a key's present value. Without this, a skipped object always counts as missing. */
  readonly valueNow?: (key: string) => Promise<Uint8Array | undefined>;
}

/** Keys that are given as strings are binary strings. */
export class WriteBack {
  /** Maps each object that was not written to the skipped key that it needs. These are not counted in the tally. */
  readonly withheld = new Map<string, string>();
  /** For each skipped object, whether it is missing from the store. Undefined until a dependent asks. */
  readonly #skipped = new Map<string, Promise<boolean> | undefined>();
  readonly #send: (batch: readonly Write[]) => Promise<void>;

  constructor(private readonly parts: WriteBackParts) {
    this.#send = senderOf(parts.commit, parts.tally, parts.onProgress, parts.oversized, {
      admits: ({ key }) => this.#admits(toBinaryString(key)),
      onSkip: ({ key }) => this.markSkipped(toBinaryString(key)),
    });
  }

  /** Records that `key` is not written, so that the objects that need it are withheld. */
  markSkipped(key: string): void {
    if (this.parts.dependencies.has(key)) this.#skipped.set(key, undefined);
  }

  /** Writes each object after those that it needs. `read` yields the writes for the given keys in that order, and may omit some. */
  async writeObjects(keys: readonly string[], read: (keys: readonly string[]) => Many<Write>): Promise<void> {
    const pace = pacer();
    const [others, volumes]: [string[], string[]] = [[], []];
    const familyByKey = new Map<string, readonly string[]>();
    for (const family of await this.parts.dependencies.familiesOf(keys)) {
      // The claim of an encrypted volume is unknown, so a volume that is not in its claim's family waits for all claims.
      const phase = mayBeVolumeKey(family[0]!) ? volumes : others;
      for (const key of family) {
        phase.push(key);
        familyByKey.set(key, family);
        await pace();
      }
    }
    for (const phase of [others, volumes])
      if (phase.length > 0)
        for await (const round of roundsOf(read(phase), familyByKey)) await this.#sendConcurrently(round);
  }

  /** Writes deletes, and values that are not objects. Call this last: deleting an owner first would endanger its dependents. */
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
    if (this.#skipped.size === 0) return true;
    for (const needed of this.parts.dependencies.neededBy(key))
      if (await this.#isMissing(needed)) {
        this.withheld.set(key, needed);
        this.markSkipped(key);
        return false;
      }
    return true;
  }

  async #isMissing(key: string): Promise<boolean> {
    if (!this.#skipped.has(key)) return false;
    const isMissing = this.#skipped.get(key) ?? this.#isIntact(key).then((isIntact) => !isIntact);
    this.#skipped.set(key, isMissing);
    return isMissing;
  }

  /** An object that was skipped because of an update, such as a new status, still keeps its dependents alive. */
  async #isIntact(key: string): Promise<boolean> {
    const value = await this.parts.valueNow?.(key);
    const object = value && storedObjectOf(key, value);
    return object?.isTerminating === false && this.parts.dependencies.keyOf(object.uid) === key;
  }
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

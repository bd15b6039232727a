/** The writes of one run that concern Kubernetes objects, and how they depend on each other. Keys are binary strings. */
import { pacer } from "../../api/pacer";
import { toBinaryString } from "../../base/bytes";
import { mayBeClaimKey } from "../../values/kubernetes/key-paths";
import { needsPause, prefixesOf } from "../../values/kubernetes/pause-rules";
import { jointPhaseOf, phaseOf } from "../../values/kubernetes/write-order";
import {
  checkedKeysOf,
  describe,
  foldersToCheckOf,
  type Described,
  neededKeysOf,
  type ObjectChange,
  problemOf,
  tagsOf,
} from "../../values/kubernetes/write-rules";
import { singleWrites } from "../kv/batches";
import type { ReadableStore } from "./store";
import type { Step } from "./step";

export interface ObjectWrite extends Step {
  /** Two for a rename of an object, and otherwise one. */
  readonly changes: readonly ObjectChange[];
}

/** Writes that depend on each other, each after those that it needs. */
export type Family = readonly ObjectWrite[];

/** Every `--etcd-prefix` starts with a slash. */
export const mayBeObjectKey = (key: Uint8Array): boolean => key[0] === 0x2f;

/** Finds out which of the steps write or delete objects. */
export async function objectChangesOf(
  steps: readonly Step[],
  store: ReadableStore,
): Promise<Map<Step, ObjectChange[]>> {
  const parts = steps.flatMap((step) =>
    singleWrites([step])
      .filter(({ key }) => mayBeObjectKey(key))
      .map((part) => ({ step, key: toBinaryString(part.key), value: part.value, exists: part.base !== 0n })),
  );
  const replaced = parts.filter(
    ({ step, key, value, exists }) =>
      exists && step.skip !== "kept" && (value === undefined || mayBeClaimKey(key)),
  );
  const versions = await store.read(
    replaced.map(({ key }) => key),
    true,
  );
  const currentValues = new Map(replaced.map(({ key }, at) => [key, versions[at]?.value]));
  const changes = new Map<Step, ObjectChange[]>();
  for (const { step, key, value, exists } of parts) {
    const current = currentValues.get(key);
    const before = current && (await describe(key, current));
    const after = value && (step.described ?? (await describe(key, value)));
    if ((before?.object ?? after?.object) !== undefined)
      changes.getOrInsert(step, []).push({ key, exists, before, after });
  }
  return changes;
}

export class Dependencies {
  readonly #writes: ObjectWrite[] = [];
  /** The changes that have been written, or are still expected to be. */
  readonly #planned = new Map<string, ObjectChange>();
  readonly #pace = pacer();
  readonly #neighbors = { keyByUid: new Map<string, string>(), byTag: new Map<string, Described[]>() };
  readonly #listedFolders = new Set<string>();

  constructor(private readonly store: ReadableStore) {}

  /** Remembers the key of a possible owner, even if it is not written. */
  locate({ key, object }: Described): void {
    if (object?.isEncrypted === false) this.#neighbors.keyByUid.set(object.uid, key);
  }

  async add(write: ObjectWrite): Promise<void> {
    this.#writes.push(write);
    for (const change of write.changes) this.#planned.set(change.key, change);
    for (const folder of write.changes.flatMap(foldersToCheckOf)) {
      if (this.#listedFolders.has(folder)) continue;
      this.#listedFolders.add(folder);
      for await (const { key, value } of this.store.list(folder)) {
        const neighbor = await describe(key, value);
        for (const tag of tagsOf(neighbor)) this.#neighbors.byTag.getOrInsert(tag, []).push(neighbor);
        await this.#pace();
      }
    }
  }

  /** Call this for a write that is not applied. */
  drop({ changes = [] }: Partial<ObjectWrite>): void {
    for (const { key } of changes) this.#planned.delete(key);
  }

  /** Drops the writes that would do harm, and returns them with the reason. */
  async withhold<Item extends Step & Partial<ObjectWrite>>(
    batch: readonly Item[],
  ): Promise<Map<Item, string>> {
    const [withheld, stored] = [new Map<Item, string>(), new Map<string, Described | undefined>()];
    const stateOf = (key: string) =>
      this.#planned.has(key) ? this.#planned.get(key)!.after : stored.get(key);
    // Dropping a write can affect the others, so they are checked again.
    for (let count = -1; count < withheld.size;) {
      count = withheld.size;
      for (const write of batch) {
        if (write.changes === undefined || withheld.has(write)) continue;
        await this.#pace();
        const unknown = write.changes
          .flatMap((one) => checkedKeysOf(one, this.#neighbors))
          .filter((key) => !this.#planned.has(key) && !stored.has(key));
        for (const [at, version] of (await this.store.read(unknown, true)).entries())
          stored.set(unknown[at]!, version && (await describe(unknown[at]!, version.value)));
        const problem = write.changes.map((one) => problemOf(one, this.#neighbors, stateOf)).find(Boolean);
        if (problem === undefined) continue;
        withheld.set(write, problem);
        this.drop(write);
      }
    }
    return withheld;
  }

  /** The `--etcd-prefix` of each control plane whose controllers must be paused for the writes that remain. */
  async prefixesToPause(): Promise<Set<string>> {
    const prefixes = new Set<string>();
    for (const change of this.#planned.values()) {
      if (needsPause(change, this.#planned.size === 1))
        for (const prefix of prefixesOf(change)) prefixes.add(prefix);
      await this.#pace();
    }
    return prefixes;
  }

  /** Returns the families of each of the `phases`. Unless a dependency requires another order, that of {@link add} is kept. */
  async familiesByPhase(): Promise<(Family[] | undefined)[]> {
    const byPhase: (Family[] | undefined)[] = [];
    for (const family of await this.#families()) {
      const own = new Set<number>();
      for (const { changes } of family) {
        own.add(phaseOf(changes[0]!));
        await this.#pace();
      }
      (byPhase[jointPhaseOf(own)] ??= []).push(family);
    }
    return byPhase;
  }

  /** The connected components of the dependencies. In a cycle, one write precedes a write that it needs. */
  async #families(): Promise<Iterable<Family>> {
    const [groups, byKey] = [new DisjointSets<ObjectWrite>(), new Map<string, ObjectWrite>()];
    for (const write of this.#writes) {
      for (const { key } of write.changes) byKey.set(key, write);
      await this.#pace();
    }
    const [visited, ordered] = [new Set<ObjectWrite>(), [] as ObjectWrite[]];
    const visit = (write: ObjectWrite) => {
      visited.add(write);
      const keys = write.changes.flatMap((change) => neededKeysOf(change, this.#neighbors));
      return { write, needed: keys.flatMap((key) => byKey.get(key) ?? []) };
    };
    // A depth-first search with its own stack, because a chain of owners can have any length.
    for (const start of this.#writes)
      for (const path = visited.has(start) ? [] : [visit(start)]; path.length > 0; await this.#pace()) {
        const { write, needed } = path.at(-1)!;
        const next = needed.pop();
        if (next === undefined) {
          ordered.push(write);
          path.pop();
          continue;
        }
        groups.join(write, next);
        if (!visited.has(next)) path.push(visit(next));
      }
    const families = new Map<ObjectWrite, ObjectWrite[]>();
    for (const write of ordered) {
      families.getOrInsert(groups.rootOf(write), []).push(write);
      await this.#pace();
    }
    return families.values();
  }
}

class DisjointSets<Item> {
  readonly #parents = new Map<Item, Item>();

  rootOf(item: Item): Item {
    const path: Item[] = [];
    let root = item;
    for (; this.#parents.has(root); root = this.#parents.get(root)!) path.push(root);
    for (const one of path) this.#parents.set(one, root);
    return root;
  }

  join(one: Item, other: Item): void {
    const [merged, kept] = [this.rootOf(one), this.rootOf(other)];
    if (merged !== kept) this.#parents.set(merged, kept);
  }
}

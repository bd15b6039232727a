/**
 * Tracks the dependencies of restored Kubernetes objects: owners, and the claims of volumes. Kubernetes deletes an object
 * if its owners are missing, and can erase a volume if its claim is missing. Keys are binary strings.
 */
import { pacer } from "../../api/pacer";
import { mayBeVolumeKey } from "../../values/kubernetes/key-paths";
import { detailsOf } from "../../values/kubernetes/object-details";
import { storedObjectOf } from "../../values/kubernetes/stored-object";
import type { Described } from "../../values/kubernetes/undelete-rules";

export interface Dependency {
  readonly key: string;
  readonly uid: string;
}

interface Entry {
  readonly ownerUids: readonly string[];
  readonly claim: Dependency | undefined;
  readonly isEncrypted: boolean;
}

export class Dependencies {
  readonly #entries = new Map<string, Entry>();
  readonly #keyByUid = new Map<string, string>();
  readonly #skipped = new Set<string>();

  /** Records the dependencies of a key. Does nothing if its value is not a Kubernetes object. */
  add({ key, object, details }: Described): void {
    if (object === undefined) return;
    const { neededClaimKey, claimUid = "" } = details ?? {};
    this.#entries.set(key, {
      ownerUids: object.owners.map(({ uid }) => uid),
      claim: neededClaimKey === undefined ? undefined : { key: neededClaimKey, uid: claimUid },
      isEncrypted: object.isEncrypted,
    });
    if (!object.isEncrypted) this.#keyByUid.set(object.uid, key);
  }

  /** Like {@link add}, for a value that has not been decoded yet. */
  async addValue(key: string, value: Uint8Array): Promise<void> {
    const object = storedObjectOf(key, value);
    this.add({
      key,
      object,
      details: object && mayBeVolumeKey(key) ? await detailsOf(object, value) : undefined,
    });
  }

  has(key: string): boolean {
    return this.#entries.has(key);
  }

  isEncrypted(key: string): boolean {
    return this.#entries.get(key)?.isEncrypted === true;
  }

  markSkipped(key: string): void {
    if (this.has(key)) this.#skipped.add(key);
  }

  /** Whether the object has been written, or is still expected to be. */
  isRestored(key: string): boolean {
    return this.has(key) && !this.#skipped.has(key);
  }

  /** Returns the dependencies of `key`. Owners that were not added are omitted, because their keys are unknown. */
  of(key: string): Dependency[] {
    const { ownerUids = [], claim } = this.#entries.get(key) ?? {};
    const owners = ownerUids.flatMap((uid) => {
      const ownerKey = this.#keyByUid.get(uid);
      return ownerKey === undefined ? [] : { key: ownerKey, uid };
    });
    return claim === undefined ? owners : [...owners, claim];
  }

  /**
   * Divides `keys` into families, the connected components of their dependencies. Within a family, each key follows its
   * dependencies, except in a cycle of owners. Otherwise the order of `keys` is kept.
   */
  async familiesOf(keys: readonly string[]): Promise<string[][]> {
    const pace = pacer();
    const groups = new DisjointSets();
    const [all, visited] = [new Set<string>(), new Set<string>()];
    for (const key of keys) {
      all.add(key);
      await pace();
    }
    const ordered: string[] = [];
    const visit = (key: string) => {
      visited.add(key);
      return {
        key,
        needed: this.of(key)
          .map((one) => one.key)
          .filter((one) => all.has(one)),
      };
    };
    // A depth-first search with its own stack, because a chain of owners can have any length.
    for (const start of keys)
      for (const path = visited.has(start) ? [] : [visit(start)]; path.length > 0; await pace()) {
        const { key, needed } = path.at(-1)!;
        const next = needed.pop();
        if (next === undefined) {
          ordered.push(key);
          path.pop();
          continue;
        }
        groups.join(key, next);
        if (!visited.has(next)) path.push(visit(next));
      }
    const families = new Map<string, string[]>();
    for (const key of ordered) {
      families.getOrInsert(groups.rootOf(key), []).push(key);
      await pace();
    }
    return [...families.values()];
  }
}

class DisjointSets {
  readonly #parents = new Map<string, string>();

  rootOf(item: string): string {
    const path: string[] = [];
    let root = item;
    for (; this.#parents.has(root); root = this.#parents.get(root)!) path.push(root);
    for (const one of path) this.#parents.set(one, root);
    return root;
  }

  join(one: string, other: string): void {
    const [merged, kept] = [this.rootOf(one), this.rootOf(other)];
    if (merged !== kept) this.#parents.set(merged, kept);
  }
}

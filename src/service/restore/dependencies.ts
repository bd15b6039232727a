/**
 * Tracks what each recovered Kubernetes object needs in order to survive: its owners, and for a volume its claim.
 * Kubernetes deletes an object whose needs are missing, and may erase a volume's data. Keys are binary strings.
 */
import { pacer } from "../../api/pacer";
import type { Described } from "../../values/kubernetes/undelete-rules";

interface Needs {
  readonly ownerUids: readonly string[];
  readonly claimKey: string | undefined;
}

export class Dependencies {
  readonly #needs = new Map<string, Needs>();
  readonly #keyByUid = new Map<string, string>();

  /** Ignores a key that is not an object. */
  add({ key, object, details }: Described): void {
    if (object === undefined) return;
    this.#needs.set(key, {
      ownerUids: object.owners.map(({ uid }) => uid),
      claimKey: details?.neededClaimKey,
    });
    // The UID of an encrypted object is unknown.
    if (object.uid !== "") this.#keyByUid.set(object.uid, key);
  }

  has(key: string): boolean {
    return this.#needs.has(key);
  }

  keyOf(uid: string): string | undefined {
    return this.#keyByUid.get(uid);
  }

  /** The keys of the recovered objects that `key` needs. */
  neededBy(key: string): string[] {
    const { ownerUids = [], claimKey } = this.#needs.get(key) ?? {};
    return [...ownerUids.map((uid) => this.keyOf(uid)), claimKey].filter(
      (needed): needed is string => needed !== undefined && this.has(needed),
    );
  }

  /**
   * Divides `keys` into families, which are the groups that their needs connect. Within a family, each key follows
   * those that it needs, except in a cycle of owners. Otherwise the order of `keys` is kept.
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
      return { key, needed: this.neededBy(key).filter((one) => all.has(one)) };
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

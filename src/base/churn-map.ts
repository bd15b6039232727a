/**
 * A map for entries that come and go with every request.
 *
 * When JavaScriptCore rebuilds the hash table of a `Map` or `Set`, the old table keeps its entries and points to the
 * new one. Once one table is in the old generation, this chain keeps all later tables and their entries alive until
 * the next full garbage collection. This class breaks the chain by moving to a new `Map` after some deletions.
 * Only the JIT build and the npm package need this. It makes no measurable difference in the AOT build.
 */
export class ChurnMap<Key, Value> {
  #map = new Map<Key, Value>();
  #deletions = 0;

  get size(): number {
    return this.#map.size;
  }

  get(key: Key): Value | undefined {
    return this.#map.get(key);
  }

  set(key: Key, value: Value): void {
    // Waiting for more deletions than entries keeps the cost of copying constant per deletion.
    if (this.#deletions > 2 * this.#map.size + 16) {
      this.#map = this.#map.size === 0 ? new Map() : new Map(this.#map);
      this.#deletions = 0;
    }
    this.#map.set(key, value);
  }

  delete(key: Key): boolean {
    this.#deletions++;
    return this.#map.delete(key);
  }

  clear(): void {
    this.#map = new Map();
  }

  /** Visits the entries in insertion order. Entries deleted meanwhile are skipped; those added meanwhile may be missed. */
  *[Symbol.iterator](): Generator<[Key, Value], void> {
    for (const key of this.#map.keys()) if (this.#map.has(key)) yield [key, this.#map.get(key)!];
  }

  *values(): Generator<Value, void> {
    for (const [, value] of this) yield value;
  }
}

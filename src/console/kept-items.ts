/**
 * In-memory state that the console keeps between a user's requests. Items exist only on this member, so their ids
 * start with the member's prefix, and they are lost on restart.
 */
import { randomBytes } from "node:crypto";

interface Kept<Item> {
  readonly item: Item;
  readonly user: string | undefined;
  readonly bytes: number;
  readonly untilMs: number;
}

interface Limits {
  readonly itemsMax: number;
  readonly bytesMax: number;
  readonly keptMs: number;
}

export class KeptItems<Item> {
  readonly #kept = new Map<string, Kept<Item>>();

  constructor(
    private readonly ownPrefix: string,
    private readonly limits: Limits,
    private readonly onEvicted?: (id: string) => void,
  ) {}

  /** Returns the item's id, or undefined if it does not fit. `user` is undefined if the caller is not signed in. */
  keep(item: Item, bytes: number, user: string | undefined, nowMs: number): string | undefined {
    if (bytes > this.limits.bytesMax) return undefined;
    const id = `${this.ownPrefix}-${randomBytes(12).toString("base64url")}`;
    this.#kept.set(id, { item, user, bytes, untilMs: nowMs + this.limits.keptMs });
    for (const [other, { untilMs }] of this.#kept) if (untilMs < nowMs) this.#kept.delete(other);
    this.#evictAbove(this.limits.itemsMax, () => 1);
    this.#evictAbove(this.limits.bytesMax, (kept) => kept.bytes);
    return this.#kept.has(id) ? id : undefined;
  }

  find(id: string | undefined, nowMs: number): Kept<Item> | undefined {
    const kept = id === undefined ? undefined : this.#kept.get(id);
    return kept === undefined || kept.untilMs < nowMs ? undefined : kept;
  }

  delete(id: string): void {
    this.#kept.delete(id);
  }

  /** Evicts the oldest items of the user with the highest usage, so that one user cannot displace others' items. */
  #evictAbove(totalMax: number, sizeOf: (kept: Kept<Item>) => number): void {
    const sum = (entries: readonly [string, Kept<Item>][]) =>
      entries.reduce((total, [, kept]) => total + sizeOf(kept), 0);
    while (sum([...this.#kept]) > totalMax) {
      const byUser = [...Map.groupBy(this.#kept, ([, { user }]) => user).values()];
      const [largest] = byUser.sort((a, b) => sum(b) - sum(a));
      const [id] = largest![0]!;
      this.#kept.delete(id);
      this.onEvicted?.(id);
    }
  }
}

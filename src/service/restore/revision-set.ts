import type { Revision } from "../../base/ids";

const wordBits = 32;

/** A sparse bitmap of revisions. */
export class RevisionSet {
  readonly #words: Map<number, number>;

  constructor(words: Iterable<readonly [index: number, bits: number]> = []) {
    this.#words = new Map(words);
  }

  add(revision: Revision): void {
    const index = Math.floor(revision / wordBits);
    this.#words.set(index, (this.#words.get(index) ?? 0) | (1 << (revision % wordBits)));
  }

  has(revision: Revision): boolean {
    return ((this.#words.get(Math.floor(revision / wordBits)) ?? 0) & (1 << (revision % wordBits))) !== 0;
  }

  /** Serializes the set, in the form that the constructor accepts. */
  words(): [index: number, bits: number][] {
    return [...this.#words];
  }
}

/** Revisions that readers still need. */
import type { Revision } from "../../base/ids";

/** Until it is released, a pin keeps physical compaction from removing the rows visible at `revision`. */
export interface Pin {
  readonly revision: Revision;
  release(): void;
}

export class Pins {
  readonly #held = new Set<Pin>();

  hold(revision: Revision): Pin {
    const pin: Pin = { revision, release: () => void this.#held.delete(pin) };
    this.#held.add(pin);
    return pin;
  }

  get count(): number {
    return this.#held.size;
  }

  /** The oldest pinned revision, or Infinity if there are no pins. */
  get oldest(): Revision {
    let oldest = Infinity;
    for (const pin of this.#held) oldest = Math.min(oldest, pin.revision);
    return oldest;
  }
}

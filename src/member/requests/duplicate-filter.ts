/** Detects duplicate messages, using bounded memory. Each sender numbers its messages from 1. */
import type { MemberId } from "../../base/ids";

/**
 * The maximum number of gaps to remember. A gap is a skipped sequence number whose message may still arrive. Once a
 * gap is forgotten, its message is treated as a duplicate.
 */
const gapsMax = 4_096;
/**
 * How many incarnations (process runs) are remembered per sender. A duplicate could only get through if its sender
 * had restarted this many times since sending it. As a second guard, the transport drops messages from earlier
 * incarnations.
 */
const incarnationsMax = 64;

/** Tracks which sequence numbers have arrived from one incarnation (process run) of a sender. */
class Window {
  #highest = 0;
  readonly #gaps = new Set<number>();

  accept(sequence: number): boolean {
    if (sequence <= this.#highest) return this.#gaps.delete(sequence);
    for (let skipped = Math.max(this.#highest + 1, sequence - gapsMax); skipped < sequence; skipped++) {
      this.#gaps.add(skipped);
    }
    this.#highest = sequence;
    for (const oldest of this.#gaps) {
      if (this.#gaps.size <= gapsMax) break;
      this.#gaps.delete(oldest);
    }
    return true;
  }
}

/**
 * Accepts each sequence number only once per sender and incarnation (process run). Messages may arrive in any order.
 */
export class DuplicateFilter {
  /** The received numbers by sender and incarnation. The newest incarnation is last. */
  readonly #windows = new Map<MemberId, Map<bigint, Window>>();

  /** Returns false if the message is a duplicate, or so old that it may be one. */
  accept(from: MemberId, incarnation: bigint, sequence: number): boolean {
    let incarnations = this.#windows.get(from);
    if (incarnations === undefined) {
      incarnations = new Map();
      this.#windows.set(from, incarnations);
    }
    let window = incarnations.get(incarnation);
    if (window === undefined) {
      window = new Window();
      incarnations.set(incarnation, window);
      if (incarnations.size > incarnationsMax) incarnations.delete(incarnations.keys().next().value!);
    }
    return window.accept(sequence);
  }

  clear(): void {
    this.#windows.clear();
  }
}

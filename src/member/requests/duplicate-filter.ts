/** Detects messages that were received before, with limited memory. Senders number their messages from 1. */
import type { MemberId } from "../../ids";

/**
 * The most skipped sequence numbers that are remembered, because their messages may still arrive.
 * Older ones count as duplicates.
 */
const gapsMax = 4_096;
/**
 * The most process runs (incarnations) that are remembered for each sender. A duplicate could only be accepted
 * after this many restarts of its sender. The transport also drops messages of earlier runs.
 */
const incarnationsMax = 64;

/** The received sequence numbers of one process run of a sender. */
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

/** Accepts each sequence number at most once per process run of a sender, in whatever order messages arrive. */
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

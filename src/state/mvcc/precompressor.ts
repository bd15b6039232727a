/**
 * Compresses values in another thread while their entries are being written to the log. It is only a cache of results:
 * a value that it has missed is compressed when it is applied.
 */
import type { LogIndex } from "../../base/ids";
import type { Dictionary } from "../../base/compression/lz77";

export interface Precompressor {
  /** Queues a value that the entry at `index` may store. Offer values in the order in which they will be stored. */
  offer(index: LogIndex, value: Uint8Array, dictionary: Dictionary): void;
  /** Forgets the values of all entries up to `index`. */
  forget(index: LogIndex): void;
  /**
   * Returns the compressed value field for a record whose value is `value`, or undefined if it is not ready. Values
   * that were offered earlier than `value` are discarded. The result is valid until the next call of {@link offer}.
   */
  take(value: Uint8Array, dictionary: Dictionary): Uint8Array | "incompressible" | undefined;
  stop(): void;
}

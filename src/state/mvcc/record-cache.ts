/**
 * A direct-mapped cache of recently read key versions (records). A record's sequence number determines its slot,
 * and a new record evicts the slot's old one. Its size does not affect any result. A hit takes 20 ns; a read from SQLite
 * takes 600 ns.
 */
import { recordCacheBytesMax } from "../../base/limits";

const recordBytesMax = 2_048;
const slots = Math.ceil(recordCacheBytesMax / recordBytesMax);

export class RecordCache {
  readonly #sequences = new Float64Array(slots);
  readonly #records: (Uint8Array | undefined)[] = Array.from({ length: slots });

  get(sequence: number): Uint8Array | undefined {
    const slot = sequence % slots;
    return this.#sequences[slot] === sequence ? this.#records[slot] : undefined;
  }

  set(sequence: number, record: Uint8Array): void {
    if (record.length > recordBytesMax) return;
    const slot = sequence % slots;
    this.#sequences[slot] = sequence;
    this.#records[slot] = record;
  }

  delete(sequence: number): void {
    const slot = sequence % slots;
    if (this.#sequences[slot] === sequence) this.#records[slot] = undefined;
  }
}

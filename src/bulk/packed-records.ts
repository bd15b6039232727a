/** Stores many byte strings in few buffers. As separate objects, small keys would need ten times their size. */

const chunkBytesMax = 256 * 1024;
/** A longer record gets a chunk of its own, so that little space is wasted at the end of a shared chunk. */
const sharedRecordBytesMax = chunkBytesMax / 16;
/** A record's span is its chunk, its start in that chunk, and its length. */
const spanFields = 3;

/** The contents of a {@link PackedRecords}, in a form that can be sent to another thread. */
export interface PackedParts {
  readonly chunks: readonly ArrayBuffer[];
  readonly spans: Uint32Array<ArrayBuffer>;
  readonly length: number;
}

/** A list of records that can only grow. */
export class PackedRecords {
  readonly #chunks: ArrayBuffer[];
  #spans: Uint32Array<ArrayBuffer>;
  #length: number;
  #chunkBytes: number;
  /** The unused part of the chunk that takes the next short record. */
  #free = { chunk: 0, start: 0, bytes: 0 };

  constructor({ chunks, spans, length }: PackedParts = { chunks: [], spans: new Uint32Array(0), length: 0 }) {
    this.#chunks = [...chunks];
    this.#spans = spans;
    this.#length = length;
    this.#chunkBytes = chunks.reduce((sum, chunk) => sum + chunk.byteLength, 0);
  }

  get length(): number {
    return this.#length;
  }

  /** The memory that the records occupy. */
  get bytes(): number {
    return this.#chunkBytes + this.#spans.byteLength;
  }

  get parts(): PackedParts {
    return { chunks: this.#chunks, spans: this.#spans, length: this.#length };
  }

  /** Appends a record of `bytes` zeros, and returns it for the caller to fill. `bytes` must be positive. */
  append(bytes: number): Uint8Array {
    const at = this.#length * spanFields;
    if (at === this.#spans.length)
      this.#spans = new Uint32Array(
        this.#spans.buffer.transfer(2 * this.#spans.byteLength || 16 * spanFields),
      );
    const free = this.#spaceFor(bytes);
    this.#spans[at] = free.chunk;
    this.#spans[at + 1] = free.start;
    this.#spans[at + 2] = bytes;
    free.start += bytes;
    free.bytes -= bytes;
    return this.get(this.#length++);
  }

  /** Returns a view, which keeps its whole chunk in memory. */
  get(index: number): Uint8Array {
    const at = index * spanFields;
    return new Uint8Array(this.#chunks[this.#spans[at]!]!, this.#spans[at + 1], this.#spans[at + 2]);
  }

  /** Frees the memory without waiting for a garbage collection. All views of the records become empty. */
  clear(): void {
    for (const chunk of this.#chunks.splice(0)) chunk.transfer(0);
    this.#spans = new Uint32Array(this.#spans.buffer.transfer(0));
    this.#length = this.#chunkBytes = this.#free.bytes = 0;
  }

  #spaceFor(bytes: number) {
    if (bytes <= this.#free.bytes) return this.#free;
    if (bytes > sharedRecordBytesMax) return this.#addChunk(bytes);
    // The first chunks are small, so that a short list takes little memory.
    return (this.#free = this.#addChunk(Math.min(chunkBytesMax, this.#chunkBytes + bytes)));
  }

  #addChunk(bytes: number) {
    this.#chunkBytes += bytes;
    return { chunk: this.#chunks.push(new ArrayBuffer(bytes)) - 1, start: 0, bytes };
  }
}

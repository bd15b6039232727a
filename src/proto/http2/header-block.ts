/** Collects a header block that arrives in several frames. */
import { ConnectionError } from "./connection-error";
import { errorCode, frameBytesDefault } from "./protocol";

/** A block with more frames than this is refused. Only an attacker would send one. */
const framesMax = 128;

export class HeaderBlock {
  readonly #parts: Buffer[] = [];
  readonly #bytesMax: number;
  #bytes = 0;

  /** `listBytesMax` is the limit for the decoded headers. The encoded block may be a little larger. */
  constructor(
    readonly id: number,
    readonly flags: number,
    listBytesMax: number,
  ) {
    this.#bytesMax = listBytesMax + frameBytesDefault;
  }

  /** Appends a copy of one frame's fragment to the block. Throws if the block becomes too large. */
  add(bytes: Uint8Array, start: number, end: number): void {
    this.#parts.push(Buffer.from(bytes.subarray(start, end)));
    this.#bytes += end - start;
    if (this.#parts.length > framesMax || this.#bytes > this.#bytesMax) {
      throw new ConnectionError(errorCode.enhanceYourCalm, "header block too large");
    }
  }

  whole(): Buffer {
    return Buffer.concat(this.#parts);
  }
}

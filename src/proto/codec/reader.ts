/**
 * Reads protobuf values for the generated decoders. On malformed or rare input it throws the error `unusual`, so that
 * the protobuf library decodes the message instead.
 */
import { emptyBytes } from "../../base/bytes";
import { readVarint, readVarint64, varintBytesMax, varintEnd } from "../wire";
import { unusual } from "./unusual";

const utf8 = new TextDecoder("utf-8", { fatal: true });
const word = new DataView(new ArrayBuffer(8));

/** A generated decoder. It reads a message that ends at the offset `end`. */
export type Decode = (reader: Reader, end: number, depth: number) => unknown;

export class Reader {
  source: Uint8Array = emptyBytes;
  at = 0;

  /** Reads a tag, a length or a small number. */
  int31(): number {
    const start = this.at;
    const first = this.source[start]!;
    if (!(first < 0x80)) return readVarint(this.source, start, this.#skipVarint(4));
    this.at++;
    return first;
  }

  bool(): boolean {
    return this.int31() !== 0;
  }

  int64(): bigint {
    return readVarint64(this.source, this.at, this.#skipVarint(varintBytesMax), "int64");
  }

  uint64(): bigint {
    return readVarint64(this.source, this.at, this.#skipVarint(varintBytesMax), "uint64");
  }

  fixed32(): number {
    for (let i = 0; i < 4; i++) word.setUint8(i, this.source[this.at++]!);
    return word.getUint32(0, true);
  }

  fixed64(): bigint {
    for (let i = 0; i < 8; i++) word.setUint8(i, this.source[this.at++]!);
    return word.getBigUint64(0, true);
  }

  /** Reads the length of a field, and returns where the field ends. */
  end(): number {
    const end = this.int31() + this.at;
    if (end > this.source.length) throw unusual;
    return end;
  }

  /** Returns a view of the input, not a copy. */
  bytes(): Uint8Array {
    const end = this.end();
    return this.source.subarray(this.at, (this.at = end));
  }

  string(): string {
    const bytes = this.bytes();
    // 0xef may start a byte-order mark. Fall back to the protobuf library, so that both decoders treat it alike.
    if (bytes[0] === 0xef) throw unusual;
    return utf8.decode(bytes);
  }

  /** Advances past a varint of at most `bytesMax` bytes. Returns the new offset. */
  #skipVarint(bytesMax: number): number {
    const limit = Math.min(this.source.length, this.at + bytesMax);
    this.at = varintEnd(this.source, this.at, limit);
    if (this.at > limit) throw unusual;
    return this.at;
  }
}

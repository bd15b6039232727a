/**
 * Reads protobuf values for the compiled decoders. On malformed or rare input it throws the error `unusual`, so that
 * the protobuf library decodes the message instead.
 */
import { emptyBytes } from "../../base/bytes";
import { unusual } from "./fields";

const utf8 = new TextDecoder("utf-8", { fatal: true });
const word = new DataView(new ArrayBuffer(8));

export class Reader {
  source: Uint8Array = emptyBytes;
  at = 0;

  /** Reads a tag, a length or a small number. */
  int31(): number {
    const first = this.source[this.at++]!;
    if (first < 0x80) return first;
    let value = first & 0x7f;
    for (let shift = 7; shift < 28; shift += 7) {
      const byte = this.source[this.at++]!;
      value |= (byte & 0x7f) << shift;
      // Past the end of the input, `byte` is undefined and this test fails. So truncated input throws below.
      if (byte < 0x80) return value;
    }
    throw unusual;
  }

  bool(): boolean {
    return this.int31() !== 0;
  }

  int64(): bigint {
    this.#varint64();
    return word.getBigInt64(0, true);
  }

  uint64(): bigint {
    this.#varint64();
    return word.getBigUint64(0, true);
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

  /** Reads a 64-bit varint into the scratch buffer `word`, as two 32-bit halves to avoid bigint arithmetic. */
  #varint64(): void {
    let low = 0;
    let high = 0;
    for (let shift = 0; shift < 70; shift += 7) {
      const byte = this.source[this.at++]!;
      if (shift < 32) low |= (byte & 0x7f) << shift;
      if (shift === 28) high = (byte & 0x7f) >> 4;
      else if (shift > 32) high |= (byte & 0x7f) << (shift - 32);
      if (byte < 0x80) {
        word.setInt32(0, low, true);
        word.setInt32(4, high, true);
        return;
      }
    }
    throw unusual;
  }
}

/**
 * Writes protobuf values for the generated encoders. The buffer is filled back to front, so the length of a nested
 * message is known when its length prefix is written. Small messages share a buffer, because an allocation costs more
 * than encoding them. Large values are only noted, and joined with the rest when the size of the message is known.
 * For a rare or out-of-range value, the writer throws `unusual`. The protobuf library then encodes the message.
 */
import { Slab } from "../../base/slab";
import { varintBytesMax, varintHalvesSize, writeVarintHalves } from "../wire";
import { unusual } from "./unusual";
import { joinValues, type LargeValue } from "./large-values";

const sharedBytes = 16 * 1024;
const largeValueBytes = 1024;
const int64Min = -(2n ** 63n);
const int64Max = 2n ** 63n - 1n;
const uint64Max = 2n ** 64n - 1n;
const word = new DataView(new ArrayBuffer(8));

/** A generated encoder. Each accepts only its own type of message. */
export type Encode = (writer: Writer, message: never) => void;

export class Writer {
  #buffer: Uint8Array = new Uint8Array(0);
  /** Start and end offsets of the current message in the buffer. */
  #at = 0;
  #end = 0;
  /** The large values of the current message, and their total size. */
  #large: LargeValue[] = [];
  #largeBytes = 0;
  readonly #slab = new Slab();

  /** Bytes of the current message so far. */
  get length(): number {
    return this.#end - this.#at + this.#largeBytes;
  }

  /** Returns the current message and begins the next. */
  take(): Uint8Array {
    let message = this.#buffer.subarray(this.#at, this.#end);
    if (this.#largeBytes > 0) {
      const [large, totalBytes] = [this.#large, this.length];
      this.#large = [];
      this.#largeBytes = 0;
      this.#at = this.#end;
      message = joinValues(message, large, totalBytes, this.#slab);
    }
    // Drop an oversized buffer. Otherwise the next small message would share it and keep it in memory.
    if (this.#buffer.length > sharedBytes) {
      this.#buffer = new Uint8Array(0);
      this.#at = 0;
    }
    this.#end = this.#at;
    return message;
  }

  /** Writes a tag, a length or a small number. */
  int31(value: number): void {
    if ((value & 0x7f) === value && this.#at > 0) this.#buffer[--this.#at] = value;
    else if ((value & 0x7fff_ffff) === value) this.#varint(value, 0);
    else throw unusual;
  }

  bool(value: boolean): void {
    this.int31(value ? 1 : 0);
  }

  int64(value: bigint): void {
    if (!(value >= int64Min && value <= int64Max)) throw unusual;
    word.setBigInt64(0, value, true);
    this.#varint(word.getInt32(0, true), word.getInt32(4, true));
  }

  uint64(value: bigint): void {
    setUnsigned(value);
    this.#varint(word.getInt32(0, true), word.getInt32(4, true));
  }

  fixed32(value: number): void {
    if (value >>> 0 !== value) throw unusual;
    if (this.#at < 4) this.#grow(4);
    for (let shift = 24; shift >= 0; shift -= 8) this.#buffer[--this.#at] = value >>> shift;
  }

  fixed64(value: bigint): void {
    setUnsigned(value);
    if (this.#at < 8) this.#grow(8);
    for (let i = 7; i >= 0; i--) this.#buffer[--this.#at] = word.getUint8(i);
  }

  bytes(value: Uint8Array): void {
    const { length } = value;
    if (length >= largeValueBytes) {
      this.#large.push({ value, followingBytes: this.#end - this.#at });
      this.#largeBytes += length;
    } else {
      if (this.#at < length) this.#grow(length);
      this.#buffer.set(value, (this.#at -= length));
    }
    this.int31(length);
  }

  string(value: string): void {
    this.bytes(Buffer.from(value));
  }

  #varint(low: number, high: number): void {
    if (this.#at < varintBytesMax) this.#grow(varintBytesMax);
    this.#at -= varintHalvesSize(low, high);
    writeVarintHalves(this.#buffer, this.#at, low, high);
  }

  /** Moves the current message to the end of a new buffer, leaving at least `bytes` free bytes before the message. */
  #grow(bytes: number): void {
    const length = this.#end - this.#at;
    const buffer = new Uint8Array(Math.max(sharedBytes, 2 * length + bytes));
    buffer.set(this.#buffer.subarray(this.#at, this.#end), buffer.length - length);
    this.#buffer = buffer;
    this.#end = buffer.length;
    this.#at = buffer.length - length;
  }
}

function setUnsigned(value: bigint): void {
  if (!(value >= 0n && value <= uint64Max)) throw unusual;
  word.setBigUint64(0, value, true);
}

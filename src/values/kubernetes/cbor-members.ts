/** Decodes some members of a custom resource in CBOR. Skipping the others is far cheaper than decoding them. */
import { decodeCbor } from "./cbor";

const [bytesMajor, textMajor, arrayMajor, mapMajor, tagMajor] = [2, 3, 4, 5, 6];

class Cursor {
  at = 0;
  /** The length, count or value in the head that was read last. */
  argument = 0;

  constructor(private readonly bytes: Uint8Array) {}

  /** Returns the major type. Kubernetes never writes an indefinite length. */
  head(): number {
    const { bytes } = this;
    if (this.at >= bytes.length) throw new Error("unexpected end of data");
    const first = bytes[this.at++]!;
    const info = first & 31;
    if (info > 27) throw new Error("unsupported CBOR item");
    this.argument = info < 24 ? info : 0;
    for (let left = info < 24 ? 0 : 1 << (info - 24); left > 0; left--)
      this.argument = this.argument * 256 + (bytes[this.at++] ?? 0);
    return first >> 5;
  }

  /** Returns the bytes of the next item, including everything nested in it. */
  item(): Uint8Array {
    const start = this.at;
    for (let left = 1; left > 0; left--) {
      const major = this.head();
      if (major === bytesMajor || major === textMajor) this.at += this.argument;
      else if (major === arrayMajor) left += this.argument;
      else if (major === mapMajor) left += 2 * this.argument;
      else if (major === tagMajor) left++;
    }
    if (this.at > this.bytes.length) throw new Error("unexpected end of data");
    return this.bytes.subarray(start, this.at);
  }
}

/** Any client can store a fake object. Real ones have a handful of members. */
const membersMax = 1_000;

/** `value` is a map behind the tag that marks it as CBOR. Throws an Error if it is not. */
export function decodeCborMembers(value: Uint8Array, names: readonly string[]): Record<string, unknown> {
  const cursor = new Cursor(value);
  if (cursor.head() !== tagMajor || cursor.head() !== mapMajor) throw new Error("not a CBOR map");
  const members = new Map<string, unknown>();
  for (let left = Math.min(cursor.argument, membersMax); left > 0 && members.size < names.length; left--) {
    const [name, member] = [String(decodeCbor(cursor.item())), cursor.item()];
    if (names.includes(name)) members.set(name, decodeCbor(member));
  }
  return Object.fromEntries(members);
}

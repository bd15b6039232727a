/**
 * Decodes a custom resource that Kubernetes stored as CBOR (RFC 8949) into what its API server would send as JSON.
 * Kubernetes writes strings as byte strings, and marks real bytes with tag 22.
 */
import { countOf } from "../../base/text/format";
import { nestingMax } from "../nesting";

/** Any client can store a huge fake object. This limit bounds the work. */
const itemsMax = 200_000;
const base64Tag = 22n;
const breakByte = 0xff;
const simpleValues = new Map([
  [20, false],
  [21, true],
  [22, null],
]);

class Decoder {
  at = 0;
  #items = 0;

  constructor(private readonly bytes: Buffer) {}

  #take(length: number): Buffer {
    if (this.at + length > this.bytes.length) throw new Error("unexpected end of data");
    return this.bytes.subarray(this.at, (this.at += length));
  }

  /** Reads the elements of an array or map. An undefined `count` means that a break byte ends them. */
  #repeated<Element>(count: bigint | undefined, read: () => Element): Element[] {
    const elements: Element[] = [];
    while (count === undefined ? this.bytes[this.at] !== breakByte : elements.length < count)
      elements.push(read());
    if (count === undefined) this.at++;
    return elements;
  }

  item(depth: number, stringEncoding: "utf8" | "base64" = "utf8"): unknown {
    if (depth > nestingMax) throw new Error("nested too deeply");
    if (++this.#items > itemsMax) throw new Error(`more than ${countOf(itemsMax)} items`);
    const head = this.#take(1)[0]!;
    const [major, info] = [head >> 5, head & 31];
    const isIndefinite = info === 31 && (major === 4 || major === 5);
    if (info > 27 && !isIndefinite) throw new Error("unsupported CBOR item");
    const extra = info < 24 || isIndefinite ? undefined : this.#take(2 ** (info - 24));
    const argument = extra === undefined ? BigInt(info) : BigInt(`0x${extra.toString("hex")}`);
    const count = isIndefinite ? undefined : argument;
    switch (major) {
      case 0:
      case 1: {
        const integer = major === 0 ? argument : -1n - argument;
        return Number.isSafeInteger(Number(integer)) ? Number(integer) : integer;
      }
      case 2:
      case 3:
        return this.#take(Number(argument)).toString(stringEncoding);
      case 4:
        return this.#repeated(count, () => this.item(depth + 1));
      case 5:
        return Object.fromEntries(
          this.#repeated(count, () => [String(this.item(depth + 1)), this.item(depth + 1)]),
        );
      case 6:
        return this.item(depth + 1, argument === base64Tag ? "base64" : "utf8");
      default:
        return simpleValue(info, extra);
    }
  }
}

function simpleValue(info: number, extra: Buffer | undefined): unknown {
  if (simpleValues.has(info)) return simpleValues.get(info);
  if (extra === undefined || extra.length === 1) throw new Error("unsupported CBOR item");
  if (extra.length === 2) return new DataView(extra.buffer, extra.byteOffset).getFloat16(0);
  return extra.length === 4 ? extra.readFloatBE() : extra.readDoubleBE();
}

/** Throws an Error that says what is wrong with the value. */
export function decodeCbor(value: Uint8Array): unknown {
  const decoder = new Decoder(Buffer.from(value.buffer, value.byteOffset, value.length));
  const object = decoder.item(0);
  if (decoder.at < value.length) throw new Error("unexpected data after the object");
  return object;
}

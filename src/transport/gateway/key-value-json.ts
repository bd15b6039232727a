/**
 * Converts key-values (mvccpb.KeyValue) from their encoded form directly to JSON text. Large
 * answers consist almost only of key-values. Decoding each of them to a message first takes
 * five times as long and creates ten objects per key.
 */
import { BinaryReader } from "@bufbuild/protobuf/wire";

/** The first byte of each field. It contains the field's number and wire type. */
const tags = { key: 0x0a, create: 0x10, mod: 0x18, version: 0x20, value: 0x2a, lease: 0x30 } as const;

/** Converts the key-values that are encoded in `bytes`. */
export class KeyValueJson {
  readonly #bytes: Buffer;
  readonly #reader: BinaryReader;

  constructor(bytes: Uint8Array) {
    this.#bytes = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
    this.#reader = new BinaryReader(bytes);
  }

  /** Converts the key-value between offsets `start` and `end` to JSON. Undefined if it has a field not in `tags`. */
  text(start: number, end: number): string | undefined {
    const reader = this.#reader;
    let key = "";
    let create = "";
    let mod = "";
    let version = "";
    let value = "";
    let lease = "";
    reader.pos = start;
    while (reader.pos < end) {
      switch (this.#bytes[reader.pos++]) {
        case tags.key:
          key = this.#base64();
          break;
        case tags.create:
          create = String(reader.int64());
          break;
        case tags.mod:
          mod = String(reader.int64());
          break;
        case tags.version:
          version = String(reader.int64());
          break;
        case tags.value:
          value = this.#base64();
          break;
        case tags.lease:
          lease = String(reader.int64());
          break;
        default:
          return undefined;
      }
    }
    if (reader.pos !== end) return undefined;
    const text =
      field("key", key) +
      field("create_revision", create) +
      field("mod_revision", mod) +
      field("version", version) +
      field("value", value) +
      field("lease", lease);
    return `{${text.slice(1)}}`;
  }

  #base64(): string {
    const length = this.#reader.uint32();
    const from = this.#reader.pos;
    this.#reader.pos = from + length;
    return this.#bytes.toString("base64", from, from + length);
  }
}

/** Returns `,"name":"text"`, or "" for a default value. `text` is base64 or a number, so it needs no escaping. */
function field(name: string, text: string): string {
  return text === "" || text === "0" ? "" : `,"${name}":"${text}"`;
}

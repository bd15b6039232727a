/** The writes of a plan. They stay in memory while a job runs or the console waits for a confirmation. */
import type { Write, WriteList } from "../service/kv/batches";
import { PackedRecords } from "./packed-records";

/** The offsets of a record's fields. The key is followed by the source key of a rename, and then by the value. */
const offsets = {
  flags: 0,
  keyLength: 1,
  sourceLength: 5,
  base: 9,
  lease: 17,
  sourceBase: 25,
  key: 33,
} as const;
/** Which of the optional properties a write has. */
const has = { value: 1, base: 2, lease: 4, source: 8 } as const;

export class PackedWrites implements WriteList {
  readonly #records = new PackedRecords();

  get length(): number {
    return this.#records.length;
  }

  /** The memory that the writes occupy. */
  get bytes(): number {
    return this.#records.bytes;
  }

  /** Copies the keys and the value. */
  push({ key, value, base, lease, source }: Write): void {
    const sourceStart = offsets.key + key.length;
    const valueStart = sourceStart + (source?.key.length ?? 0);
    const record = this.#records.append(valueStart + (value?.length ?? 0));
    const fields = new DataView(record.buffer, record.byteOffset);
    let flags = 0;
    fields.setUint32(offsets.keyLength, key.length);
    record.set(key, offsets.key);
    if (value !== undefined) {
      flags |= has.value;
      record.set(value, valueStart);
    }
    if (base !== undefined) {
      flags |= has.base;
      fields.setBigInt64(offsets.base, base);
    }
    if (lease !== undefined) {
      flags |= has.lease;
      fields.setBigInt64(offsets.lease, lease);
    }
    if (source !== undefined) {
      flags |= has.source;
      fields.setUint32(offsets.sourceLength, source.key.length);
      fields.setBigInt64(offsets.sourceBase, source.base);
      record.set(source.key, sourceStart);
    }
    fields.setUint8(offsets.flags, flags);
  }

  at(index: number): Write | undefined {
    if (index < -this.length || index >= this.length) return undefined;
    const record = this.#records.get(index < 0 ? index + this.length : index);
    const fields = new DataView(record.buffer, record.byteOffset);
    const flags = fields.getUint8(offsets.flags);
    const sourceStart = offsets.key + fields.getUint32(offsets.keyLength);
    const valueStart = sourceStart + fields.getUint32(offsets.sourceLength);
    return {
      key: record.subarray(offsets.key, sourceStart),
      value: flags & has.value ? record.subarray(valueStart) : undefined,
      base: flags & has.base ? fields.getBigInt64(offsets.base) : undefined,
      ...((flags & has.lease) !== 0 && { lease: fields.getBigInt64(offsets.lease) }),
      ...((flags & has.source) !== 0 && {
        source: {
          key: record.subarray(sourceStart, valueStart),
          base: fields.getBigInt64(offsets.sourceBase),
        },
      }),
    };
  }

  *[Symbol.iterator](): Generator<Write, void> {
    for (let index = 0; index < this.length; index++) yield this.at(index)!;
  }
}

/** Computes etcd's HashKV. Key versions are hashed in revision order, in etcd's storage format. */
import { crc32c } from "../../base/checksum";
import type { Revision } from "../../base/ids";
import { storedTombstone } from "./record";

export class RevisionHash {
  /** Number of bytes hashed so far. */
  bytes = 0;
  /** A buffer for etcd's revision key: main revision, "_", sub revision (both big-endian), and "t" for a tombstone. */
  readonly #key = Buffer.alloc(18, "_");

  /** `crc` is the CRC-32C to continue from. */
  constructor(public crc = 0) {
    this.#key[17] = 0x74;
  }

  add(main: Revision, sub: number, record: Uint8Array, dead: boolean): void {
    const key = this.#key;
    key.writeUInt32BE(Math.floor(main / 2 ** 32), 0);
    key.writeUInt32BE(main >>> 0, 4);
    key.writeUInt32BE(Math.floor(sub / 2 ** 32), 9);
    key.writeUInt32BE(sub >>> 0, 13);
    this.#take(dead ? key : key.subarray(0, 17));
    this.#take(dead ? storedTombstone(record) : record);
  }

  #take(bytes: Uint8Array): void {
    this.crc = crc32c(bytes, this.crc);
    this.bytes += bytes.length;
  }
}

/**
 * The hash of the revisions between the previous compaction and the latest one. HashKV at the compacted revision must
 * cover these revisions, but compaction removes their rows. So the rows are hashed during compaction, as in etcd.
 */
export class CompactionTrail {
  readonly hash = new RevisionHash();
  /** Sequence number of the last row in the hash. */
  sequence = 0;

  constructor(
    /** The revision of the previous compaction. */
    readonly before: Revision,
    readonly revision: Revision,
  ) {}

  /** Hashes a row that physical compaction visits. Rows must come in sequence order. A repeated row is ignored. */
  see(sequence: number, main: Revision, sub: number, record: Uint8Array, dead: boolean): void {
    if (main <= this.before || main > this.revision || sequence <= this.sequence) return;
    this.sequence = sequence;
    this.hash.add(main, sub, record, dead);
  }
}

/**
 * The payload of a block: a record that holds consecutive entries of one term. The record's header has the term and the
 * first index. `README.md` has a diagram.
 */
import { concatBytes } from "../../base/bytes";
import { cipherOverheadBytes, namedPositionOf, Place } from "../../base/crypto/cipher";
import { type DataKey, EncryptionKeyError } from "../../base/crypto/data-keys";
import { firstKeyId, plainKeyId, sealOverheadBytes, sealPlainInto } from "../../base/crypto/seal";
import { decompress } from "../../base/compression/zstd";
import type { Entry } from "../../consensus/types";
import type { LogKeys } from "./types";

const Encoding = { plain: 0, zstd: 1 } as const;
/** The table begins with the number of entries and the encoding. A row for each entry follows. */
const tableHeadBytes = 8;
const rowBytes = 4;

export interface Block {
  readonly entries: readonly Entry[];
  /** The entries' concatenated data, compressed. Undefined to store them uncompressed. */
  readonly compressed: Uint8Array | undefined;
  /** Undefined to store them unencrypted. */
  readonly key?: DataKey | undefined;
}

/** A block as it is read from a segment. */
interface BlockRecord {
  readonly term: number;
  readonly index: number;
  readonly payload: Uint8Array;
}

/** The part of a block that is neither compressed nor sealed. */
interface BlockTable {
  readonly count: number;
  readonly isCompressed: boolean;
  /** The total size of the entries' data. */
  readonly plainBytes: number;
}

/** The size of the payload for `count` entries whose data, compressed or not, has `contentBytes`. */
export function blockPayloadBytes(count: number, contentBytes: number, isEncrypted = false): number {
  return (
    tableHeadBytes + count * rowBytes + (isEncrypted ? cipherOverheadBytes : sealOverheadBytes) + contentBytes
  );
}

/** Writes a block's payload at `offset`, and returns its end. `view` covers `target`. */
export function encodeBlock(target: Uint8Array, view: DataView, offset: number, block: Block): number {
  const { entries, compressed, key } = block;
  view.setUint32(offset, entries.length, true);
  view.setUint32(offset + 4, compressed === undefined ? Encoding.plain : Encoding.zstd, true);
  let at = offset + tableHeadBytes;
  for (const { kind, data } of entries) {
    view.setUint32(at, 2 * data.length + (kind === "configuration" ? 1 : 0), true);
    at += rowBytes;
  }
  const content = compressed ?? concatBytes(entries.map(({ data }) => data));
  if (key === undefined) return sealPlainInto(target, at, content);
  return key.encryptInto(
    target,
    at,
    key.id,
    content,
    positionOfBlock(entries[0]!, target.subarray(offset, at)),
  );
}

/**
 * The associated data for encrypting a block. It omits the byte offset, because recovery may move frames at startup.
 */
function positionOfBlock({ term, index }: Pick<Entry, "term" | "index">, table: Uint8Array): Uint8Array {
  return namedPositionOf(Place.log, table, term, index);
}

/**
 * Whether the log may contain unencrypted entries. Once the whole log is encrypted, such an entry indicates tampering
 * or damage.
 */
export function acceptsPlain(ring: LogKeys | undefined): boolean {
  return ring?.keys.active === undefined || !ring.isLogCurrent;
}

function openContent(record: BlockRecord, start: number, ring: LogKeys | undefined): Uint8Array | undefined {
  const { payload } = record;
  const keyId = payload[start]!;
  if (keyId === plainKeyId)
    return acceptsPlain(ring) ? payload.subarray(start + sealOverheadBytes) : undefined;
  if (keyId < firstKeyId) return undefined;
  // The record's checksum is right, so the id is the one that was written.
  const key = ring?.keys.withId(keyId);
  if (key === undefined) {
    const problem =
      ring?.isStored === true
        ? "keyring.json does not contain that key: restore the newest version of that file"
        : "the data directory has no keyring.json: restore that file";
    throw new EncryptionKeyError(
      `entry ${record.index} of the log is encrypted with data key ${keyId}, but ${problem}`,
    );
  }
  const content = key.decrypt(payload, positionOfBlock(record, payload.subarray(0, start)), start);
  return content && new Uint8Array(content.buffer, content.byteOffset, content.length);
}

/** Undefined if the table is malformed. */
export function blockTable(payload: Uint8Array): BlockTable | undefined {
  if (payload.length < tableHeadBytes) return undefined;
  const view = new DataView(payload.buffer, payload.byteOffset, payload.length);
  const count = view.getUint32(0, true);
  const encoding = view.getUint32(4, true);
  if (count === 0 || encoding > Encoding.zstd || tableHeadBytes + count * rowBytes >= payload.length)
    return undefined;
  let plainBytes = 0;
  for (let i = 0; i < count; i++) plainBytes += view.getUint32(tableHeadBytes + i * rowBytes, true) >>> 1;
  return { count, isCompressed: encoding === Encoding.zstd, plainBytes };
}

/** The entries of a block, or undefined if it is malformed or altered. Their data are views of one buffer. */
export function decodeBlock(record: BlockRecord, ring?: LogKeys): Entry[] | undefined {
  const { term, index, payload } = record;
  const table = blockTable(payload);
  if (table === undefined) return undefined;
  const start = tableHeadBytes + table.count * rowBytes;
  // A malformed table must not be mistaken for a missing key.
  const expectedBytes = blockPayloadBytes(table.count, table.plainBytes, payload[start] !== plainKeyId);
  if (!table.isCompressed && payload.length !== expectedBytes) return undefined;
  const content = openContent(record, start, ring);
  if (content === undefined) return undefined;
  const plain = table.isCompressed ? decompress(content, table.plainBytes) : content;
  if (plain?.length !== table.plainBytes) return undefined;
  const view = new DataView(payload.buffer, payload.byteOffset, payload.length);
  const entries: Entry[] = [];
  for (let i = 0, at = 0; i < table.count; i++) {
    const row = view.getUint32(tableHeadBytes + i * rowBytes, true);
    const kind = (row & 1) === 1 ? "configuration" : "command";
    entries.push({ term, index: index + i, kind, data: plain.subarray(at, (at += row >>> 1)) });
  }
  return entries;
}

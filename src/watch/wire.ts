/** Builds encoded WatchResponse messages directly from stored bytes. The fields are encoded as in etcd. */
import { encodeField, varint64Size, varintSize, writeVarint, writeVarint64 } from "../proto/wire";
import { type LazyRecord, unpackInto } from "../state/mvcc/packed-record";

const createdField = Uint8Array.of(0x18, 1);
const canceledField = Uint8Array.of(0x20, 1);
/** The encoded field `fragment: true`. */
export const fragmentField: Uint8Array = Uint8Array.of(0x38, 1);

/** Encodes an int64 field. Negative numbers take ten bytes. Zero is omitted, as usual in proto3. */
function int64Field(field: number, value: bigint): Uint8Array {
  if (value === 0n) return new Uint8Array(0);
  const bytes = new Uint8Array(1 + varint64Size(value));
  bytes[0] = field << 3;
  writeVarint64(bytes, 1, value);
  return bytes;
}

/** Encodes a length-delimited field. Field numbers stay below 16, so the tag is one byte. */
function bytesField(field: number, value: Uint8Array): Uint8Array {
  return encodeField((field << 3) | 2, value);
}

/** The `watch_id` field. */
export function watchIdField(watchId: bigint): Uint8Array {
  return int64Field(2, watchId);
}

/** Wraps an encoded ResponseHeader as the `header` field of a WatchResponse. */
export function headerField(header: Uint8Array): Uint8Array {
  return bytesField(1, header);
}

/** Encodes one item of `WatchResponse.events`. `record` and `previous` are already encoded KeyValue messages. */
export function eventField(
  type: "put" | "delete",
  record: LazyRecord,
  previous: LazyRecord | undefined,
): Uint8Array {
  const typeSize = type === "delete" ? 2 : 0;
  const recordSize = 1 + varintSize(record.length) + record.length;
  const previousSize = previous === undefined ? 0 : 1 + varintSize(previous.length) + previous.length;
  const eventSize = typeSize + recordSize + previousSize;
  const out = new Uint8Array(1 + varintSize(eventSize) + eventSize);
  out[0] = (11 << 3) | 2;
  let at = writeVarint(out, 1, eventSize);
  if (type === "delete") {
    out[at++] = 0x08;
    out[at++] = 1;
  }
  out[at++] = (2 << 3) | 2;
  at = writeVarint(out, at, record.length);
  unpackInto(out, at, record);
  at += record.length;
  if (previous !== undefined) {
    out[at++] = (3 << 3) | 2;
    at = writeVarint(out, at, previous.length);
    unpackInto(out, at, previous);
  }
  return out;
}

/** Concatenates the encoded `header` and `watch_id` fields, which precede the events in a WatchResponse. */
export function responsePrefix(header: Uint8Array, idField: Uint8Array): Uint8Array {
  const out = new Uint8Array(header.length + idField.length);
  out.set(header);
  out.set(idField, header.length);
  return out;
}

export interface ControlFields {
  readonly created?: boolean;
  readonly canceled?: boolean;
  readonly compactRevision?: number;
  readonly reason?: string;
}

/** A response without events. */
export function controlResponse(header: Uint8Array, watchId: bigint, about: ControlFields): Uint8Array {
  const parts = [headerField(header), watchIdField(watchId)];
  if (about.created === true) parts.push(createdField);
  if (about.canceled === true) parts.push(canceledField);
  if (about.compactRevision !== undefined) parts.push(int64Field(5, BigInt(about.compactRevision)));
  if (about.reason !== undefined && about.reason !== "")
    parts.push(bytesField(6, Buffer.from(about.reason, "utf8")));
  return Buffer.concat(parts);
}

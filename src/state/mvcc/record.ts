/**
 * Encodes and decodes records. A record is an mvccpb.KeyValue with exactly etcd's encoding: fields are in order, and
 * zero fields are left out. The code is hand-written for speed: every put encodes a record, and every start decodes
 * all records.
 */
import { assert } from "../../base/assert";
import { emptyBytes } from "../../base/bytes";
import { plainKeyId, sealOverheadBytes } from "../../base/crypto/seal";
import type { Slab } from "../../base/slab";
import { readVarint, readVarint64, varintEnd, varintSize, writeVarint } from "../../proto/wire";

const keyTag = 0x0a;
const createTag = 0x10;
const modTag = 0x18;
const versionTag = 0x20;
const valueTag = 0x2a;
const leaseTag = 0x30;

/** A parsed record. Key and value are given as byte offsets. Callers that parse many records reuse one object. */
export class RecordFields {
  keyStart = 0;
  keyEnd = 0;
  create = 0;
  mod = 0;
  /** 0 for a tombstone, whose record has only key and mod revision. */
  version = 0;
  valueStart = 0;
  valueEnd = 0;
  lease = 0n;
}

/**
 * Encodes one version of a key. `lease` is the lease id as encoded by `encodeInt64`, or undefined. If `slab` is given,
 * the result is allocated from it, and is in the form that `sealPlain` returns.
 */
export function encodeRecord(
  key: Uint8Array,
  create: number,
  mod: number,
  version: number,
  value: Uint8Array,
  lease: Uint8Array | undefined,
  slab?: Slab,
): Uint8Array {
  let size = 1 + varintSize(key.length) + key.length + 3;
  size += varintSize(create) + varintSize(mod) + varintSize(version);
  if (value.length > 0) size += 1 + varintSize(value.length) + value.length;
  if (lease !== undefined) size += 1 + lease.length;
  const record = slab === undefined ? new Uint8Array(size) : slab.take(sealOverheadBytes + size);
  let at = 0;
  if (slab !== undefined) record[at++] = plainKeyId;
  record[at++] = keyTag;
  at = writeVarint(record, at, key.length);
  record.set(key, at);
  at += key.length;
  record[at++] = createTag;
  at = writeVarint(record, at, create);
  record[at++] = modTag;
  at = writeVarint(record, at, mod);
  record[at++] = versionTag;
  at = writeVarint(record, at, version);
  if (value.length > 0) at = writeValueField(record, at, value);
  if (lease !== undefined) {
    record[at++] = leaseTag;
    record.set(lease, at);
  }
  return record;
}

/** Writes a value as it appears in a record, with tag and length. Returns the offset after it. */
function writeValueField(target: Uint8Array, offset: number, value: Uint8Array): number {
  target[offset] = valueTag;
  const at = writeVarint(target, offset + 1, value.length);
  target.set(value, at);
  return at + value.length;
}

/** Encodes what remains of a deleted key: its name and the revision of the delete. */
export function encodeTombstone(key: Uint8Array, mod: number): Uint8Array {
  const record = new Uint8Array(2 + varintSize(key.length) + key.length + varintSize(mod));
  record[0] = keyTag;
  let at = writeVarint(record, 1, key.length);
  record.set(key, at);
  at += key.length;
  record[at++] = modTag;
  writeVarint(record, at, mod);
  return record;
}

/** Parses the record that runs from `start` to the end of `record`. The encoding is assumed to be valid. */
export function parseRecord(
  record: Uint8Array,
  fields: RecordFields = new RecordFields(),
  start = 0,
): RecordFields {
  assert(record[start] === keyTag, "a record must start with its key");
  fields.keyStart = varintEnd(record, start + 1);
  let at = fields.keyStart + readVarint(record, start + 1, fields.keyStart);
  fields.keyEnd = at;
  fields.create = 0;
  fields.version = 0;
  fields.valueStart = fields.valueEnd = record.length;
  fields.lease = 0n;
  if (record[at] === createTag) {
    const end = varintEnd(record, at + 1);
    fields.create = readVarint(record, at + 1, end);
    at = end;
  }
  assert(record[at] === modTag, "a record must have a mod revision");
  const modEnd = varintEnd(record, at + 1);
  fields.mod = readVarint(record, at + 1, modEnd);
  at = modEnd;
  if (record[at] === versionTag) {
    const end = varintEnd(record, at + 1);
    fields.version = readVarint(record, at + 1, end);
    at = end;
  }
  if (record[at] === valueTag) {
    fields.valueStart = varintEnd(record, at + 1);
    at = fields.valueStart + readVarint(record, at + 1, fields.valueStart);
    fields.valueEnd = at;
  }
  if (record[at] === leaseTag)
    fields.lease = readVarint64(record, at + 1, varintEnd(record, at + 1), "int64");
  assert(at <= record.length, "a record is truncated");
  return fields;
}

function keyEndOf(record: Uint8Array): number {
  const keyStart = varintEnd(record, 1);
  return keyStart + readVarint(record, 1, keyStart);
}

/** The value inside a record, without copying it. */
export function recordValue(record: Uint8Array): Uint8Array {
  const fields = parseRecord(record);
  return fields.valueStart === fields.valueEnd
    ? emptyBytes
    : record.subarray(fields.valueStart, fields.valueEnd);
}

/** The record with its value left out, everything else kept. */
export function withoutValue(record: Uint8Array): Uint8Array {
  const { valueStart, valueEnd } = parseRecord(record);
  if (valueStart === valueEnd) return record;
  const tagStart = valueStart - 1 - varintSize(valueEnd - valueStart);
  const kept = new Uint8Array(tagStart + record.length - valueEnd);
  kept.set(record.subarray(0, tagStart));
  kept.set(record.subarray(valueEnd), tagStart);
  return kept;
}

/** The bytes that etcd stores for a delete: a KeyValue with nothing but the key. */
export function storedTombstone(record: Uint8Array): Uint8Array {
  return record.subarray(0, keyEndOf(record));
}

/** Validates imported mvccpb.KeyValue messages, because the parser in `state/mvcc/record.ts` assumes valid input. */
import { readVarint, varintBytesMax, varintEnd } from "../../proto/wire";

/** Tags of key, create revision, mod revision, version, value and lease. */
const tags = [0x0a, 0x10, 0x18, 0x20, 0x2a, 0x30];
const keyField = 0b000001;
const tombstoneFields = 0b000101;
const putFields = 0b001111;

/**
 * Classifies an encoded mvccpb.KeyValue. The result is "key" if no other field is set, which is how etcd stores a
 * delete. Undefined if the message is truncated, or has fields that are unknown, zero or out of order.
 */
export function kindOfRecord(record: Uint8Array): "put" | "tombstone" | "key" | undefined {
  let found = 0;
  let at = 0;
  for (let field = 0; field < tags.length && at < record.length; field++) {
    const tag = tags[field]!;
    if (record[at] !== tag) continue;
    const start = at + 1;
    const limit = Math.min(record.length, start + varintBytesMax);
    at = varintEnd(record, start, limit);
    if (at > limit || record[at - 1] === 0) return undefined;
    const hasLength = (tag & 7) === 2;
    if (hasLength) at += readVarint(record, start, at);
    found |= 1 << field;
  }
  if (at !== record.length) return undefined;
  if ((found & putFields) === putFields) return "put";
  if (found === tombstoneFields) return "tombstone";
  return found === keyField ? "key" : undefined;
}

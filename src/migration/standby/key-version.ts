/** The form in which a standby compares its keys with those of its source. */
import { toBinaryString } from "../../base/bytes";
import type { LeaseId, Revision } from "../../base/ids";
import type { KeyValue } from "../../proto/gen/etcd/kv_pb";
import { parseRecord } from "../../state/mvcc/record";

export interface KeyVersion {
  /** A binary string. */
  readonly key: string;
  readonly create: Revision;
  readonly mod: Revision;
  /** 0 for a delete. */
  readonly version: number;
  readonly lease: LeaseId;
  readonly valueHash: bigint;
}

export function versionOfRecord(record: Uint8Array): KeyVersion {
  const { keyStart, keyEnd, valueStart, valueEnd, create, mod, version, lease } = parseRecord(record);
  const key = toBinaryString(record.subarray(keyStart, keyEnd));
  return {
    key,
    create,
    mod,
    version,
    lease,
    valueHash: Bun.hash.wyhash(record.subarray(valueStart, valueEnd)),
  };
}

export function versionOfKeyValue(kv: KeyValue): KeyVersion {
  return {
    key: toBinaryString(kv.key),
    create: Number(kv.createRevision),
    mod: Number(kv.modRevision),
    version: Number(kv.version),
    lease: kv.lease,
    valueHash: Bun.hash.wyhash(kv.value),
  };
}

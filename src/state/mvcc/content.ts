/**
 * The content size of a key is the length of the key plus the uncompressed length of its current value. Prefix quotas
 * limit the sum of these sizes.
 */
import type { Revision } from "../../base/ids";
import { varintSize } from "../../proto/wire";
import type { Lease } from "../lease/lease-table";
import type { KeyEntry } from "./key-entry";

export interface ContentObserver {
  /** Called for each write, before the index changes. `contentBytes` is 0 for a delete. */
  writing(
    key: string,
    before: KeyEntry | undefined,
    contentBytes: number,
    lease: Lease | undefined,
    revision: Revision,
  ): void;
  compacted(revision: Revision): void;
}

/**
 * Returns the content size of a key, or 0 if the key does not exist. The value's length is derived from the record's
 * length (`record.ts`), so the index does not have to store it and no row has to be read.
 */
export function contentBytesOf(key: string, entry: KeyEntry | undefined): number {
  if (entry === undefined || !entry.live) return 0;
  const { bytes, create, main, version, lease } = entry;
  const keyFieldBytes = 1 + varintSize(key.length) + key.length;
  const numberFieldsBytes = 3 + varintSize(create) + varintSize(main) + varintSize(version);
  const leaseFieldBytes = lease === undefined ? 0 : 1 + lease.encodedId.length;
  const prefixedBytes = bytes - keyFieldBytes - numberFieldsBytes - leaseFieldBytes - 1;
  if (prefixedBytes <= 0) return key.length;
  let lengthBytes = 1;
  while (varintSize(prefixedBytes - lengthBytes) > lengthBytes) lengthBytes++;
  return key.length + prefixedBytes - lengthBytes;
}

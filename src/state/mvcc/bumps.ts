/**
 * `etcdutl snapshot restore --bump-revision` writes a record without a key, and etcd includes that record in HashKV.
 * When Keelson imports such data, it remembers the revisions of these records so that it computes the same hash.
 */
import type { Revision } from "../../base/ids";

export const bumpsSetting = "bumps";

/** Parses the stored list of bumped revisions, which is in ascending order. */
export function bumpsOf(value: string | undefined): Revision[] {
  return value === undefined ? [] : value.split(" ").map(Number);
}

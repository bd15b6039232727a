/**
 * `etcdutl snapshot restore --bump-revision` leaves a record without a key, which etcd's HashKV counts from
 * then on. A store that came from such an etcd remembers the revisions of these records, to give the same hash.
 */
import type { Revision } from "../../ids";

export const bumpsSetting = "bumps";

/** Parses the stored list of bumped revisions, which is in ascending order. */
export function bumpsOf(value: string | undefined): Revision[] {
  return value === undefined ? [] : value.split(" ").map(Number);
}

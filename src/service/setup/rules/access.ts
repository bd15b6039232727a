/** Compares what permissions, roles and users may read and write. */
import { type Permission, Permission_Type } from "../../../proto/gen/etcd/auth_pb";
import { rootName } from "../../../state/auth/auth-table";
import { PermittedRanges } from "../../../state/auth/permitted-ranges";
import { type KeyRange, keyRange } from "../../../state/mvcc/key-range";

/**
 * A union of permissions. The role root is wider than any of them, because it also administers the cluster.
 * The merge takes the access of a role or user from the file if it is listed there, and otherwise from the cluster.
 */
export type Access = readonly (Permission | typeof rootName)[];

/** Returns a function that tells whether some access grants nothing beyond `limit`. */
export function within(limit: Access): (access: Access) => boolean {
  if (limit.includes(rootName)) return () => true;
  const readable = new PermittedRanges(readableRanges(limit));
  const writable = new PermittedRanges(writableRanges(limit));
  return (access) =>
    !access.includes(rootName) &&
    writableRanges(access).every((range) => writable.covers(range)) &&
    readableRanges(access).every((range) => readable.covers(range));
}

export function isStrictlyNarrower(access: Access, other: Access): boolean {
  return within(other)(access) && !within(access)(other);
}

const readableRanges = (access: Access): KeyRange[] => rangesExcept(Permission_Type.WRITE, access);
const writableRanges = (access: Access): KeyRange[] => rangesExcept(Permission_Type.READ, access);

function rangesExcept(ignored: Permission_Type, access: Access): KeyRange[] {
  return access.flatMap((one) =>
    one === rootName || one.permType === ignored ? [] : keyRange(one.key, one.rangeEnd),
  );
}

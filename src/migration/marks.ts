/**
 * What a target that is written through etcd's API remembers of a migration. Each fact is in the id of a lease that
 * never expires, because unlike a key, a lease consumes no revision and changes no hash.
 */
import type { ClusterId, LeaseId } from "../base/ids";

/**
 * - "source": the cluster that was migrated. This is the only mark that remains after the cut-over.
 * - "copied": a revision of the source whose keys the target has. There are two while a batch is being written.
 * - "copying": the target's own revision at the start of a copy of all keys, until that copy is complete.
 * - "auth": the target's auth revision when the command last wrote users and roles.
 * - "users": present if the target's users and roles are a copy of the source's.
 * - "run": a random number of the latest run. An earlier run that is still alive stops when its own is gone.
 */
const kinds = ["source", "copied", "copying", "auth", "users", "run"] as const;
export type MarkKind = (typeof kinds)[number];

const prefix = 0x6b656n;
const valueBits = 40;

export function markId(kind: MarkKind, value: number | bigint): LeaseId {
  return (prefix << 44n) | (BigInt(kinds.indexOf(kind)) << 40n) | BigInt.asUintN(valueBits, BigInt(value));
}

/** A client's lease can have such an id by chance, so check the TTL too. */
export const mayBeMark = (id: LeaseId): boolean => id >> 44n === prefix;

export function markedValues(marks: Iterable<LeaseId>, kind: MarkKind): number[] {
  return [...marks]
    .filter((id) => id === markId(kind, id))
    .map((id) => Number(BigInt.asUintN(valueBits, id)));
}

/** The id of the lease that exists while a migration is unfinished. Every release knows this one. */
export function unfinishedMarkOf(source: ClusterId): LeaseId {
  return BigInt.asUintN(63, source ^ 0x6b65656c736f6en);
}

/**
 * Which keys every kind of restore leaves as they are, so that two clients never hold one lock. Members apply this rule
 * to log entries (`keep-locks.ts`), so a change needs a new feature level.
 */
import { isLockKey } from "../../base/domain/lock-key";
import type { LeaseId } from "../../base/ids";

/**
 * Whether a key may belong to a lock or an election. `then` and `now` are its leases at the restore point and in the
 * store: 0 for none, and undefined where the key does not exist.
 *
 * A holder only renews its lease, so it would not notice that its key is gone. And a client that has released a lock
 * would not delete the key again.
 */
export function mayBeLock(key: string, then: LeaseId | undefined, now: LeaseId | undefined): boolean {
  if (isLockKey(key, then ?? 0n) || isLockKey(key, now ?? 0n)) return true;
  // Other clients, such as Patroni and the Python library, lock by creating a key of any name with their lease.
  return now !== undefined && now !== 0n && then !== 0n && then !== now;
}

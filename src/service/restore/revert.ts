/**
 * The rules for returning keys to an earlier state: which keys differ, and what is written for each. They are shared by
 * `keelson restore`, `keelson ctl restore`, and undo in the REST API and the console.
 */
import { toBinaryString } from "../../base/bytes";
import type { KeyValue } from "../../proto/gen/etcd/kv_pb";
import { mayBeLock } from "../../state/restore/lock-rule";
import type { Write } from "../kv/batches";

export { mayBeLock };

type Version = Pick<KeyValue, "key" | "value" | "lease">;

/** Whether a key is the same at two points. The indexed comparisons in `state` and `storage` follow this rule too. */
export function isSame(one: Version | undefined, other: Version | undefined): boolean {
  if (one === undefined || other === undefined) return one === other;
  return one.lease === other.lease && Buffer.compare(one.value, other.value) === 0;
}

/** Merges two lists that are sorted by key. Yields each key with its version in either list. */
export async function* pairsOf<Item extends Version>(
  olds: AsyncGenerator<Item, undefined>,
  news: AsyncGenerator<Item, undefined>,
): AsyncGenerator<{ key: Uint8Array; before: Item | undefined; after: Item | undefined }> {
  try {
    let [old, now] = [(await olds.next()).value, (await news.next()).value];
    while (old !== undefined || now !== undefined) {
      const order = old === undefined ? 1 : now === undefined ? -1 : Buffer.compare(old.key, now.key);
      const [before, after] = [order <= 0 ? old : undefined, order >= 0 ? now : undefined];
      yield { key: (before ?? after)!.key, before, after };
      if (order <= 0) old = (await olds.next()).value;
      if (order >= 0) now = (await news.next()).value;
    }
  } finally {
    await Promise.all([olds.return(undefined), news.return(undefined)]);
  }
}

export interface Revert extends Write {
  /** Set if the key is written without its lease, which has expired. */
  readonly dropsLease: boolean;
}

interface Change {
  readonly key: Uint8Array;
  readonly old: Version | undefined;
  /** The key's mod revision at the comparison. */
  readonly base: bigint;
  /** The key's lease at `base`. Undefined if the key does not exist. */
  readonly leaseNow: bigint | undefined;
}

/**
 * Returns the write that restores the version `old`, or deletes the key if there is none. A key that may be a lock is
 * always skipped.
 *
 * A key whose lease is gone is skipped, because a lock or a service registration without a lease would never expire.
 * Only if the user has asked for this key `alone` is it written anyway, and the caller must then warn.
 */
export async function revertOf(
  { key, old, base, leaseNow }: Change,
  hasLease: (id: bigint) => boolean | Promise<boolean>,
  alone = false,
): Promise<Revert | "expired" | "lock"> {
  if (mayBeLock(toBinaryString(key), old?.lease, leaseNow)) return "lock";
  const lease = old?.lease ?? 0n;
  const dropsLease = lease !== 0n && !(await hasLease(lease));
  if (dropsLease && !alone) return "expired";
  // Copies the bytes, which would otherwise keep the whole response that they came in alive.
  const value = old && new Uint8Array(old.value);
  return { key: new Uint8Array(key), value, lease: dropsLease ? 0n : lease, base, dropsLease };
}

export const withoutLeaseWarning =
  "the key's lease has expired, so the key is restored without one and will not expire";

export const releasedLockText =
  "the key belongs to a lock or an election, which its client must acquire again";

/**
 * The planner that returns keys to an earlier state: which keys differ, and what is written for each. `README.md` lists
 * its sources.
 */
import { toBinaryString } from "../../base/bytes";
import type { KeyValue } from "../../proto/gen/etcd/kv_pb";
import { mayBeLock } from "../../state/restore/lock-rule";
import { batchesOf, type Many } from "../kv/batches";
import type { Current, ReadableStore } from "./store";
import type { Skip, Step } from "./step";

export { mayBeLock };

type Content = Pick<KeyValue, "value" | "lease">;
type Version = Content & Pick<KeyValue, "key">;

/** Whether a key is the same at two points. The indexed comparisons in `state` and `storage` follow this rule too. */
export function isSame(one: Content | undefined, other: Content | undefined): boolean {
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

/** A key that differs between the restore point and a later state, called the compared state. */
export interface Change {
  readonly key: Uint8Array;
  /** Undefined if the key did not exist in the earlier state. */
  readonly old: Version | undefined;
  /** The key's mod revision in the compared state, or 0 if it did not exist there. */
  readonly base: bigint;
  /** Set if the source already knows that the key was written after the comparison. */
  readonly isModified?: boolean;
}

export interface RevertOptions {
  /** Whether keys that did not exist in the earlier state are kept instead of deleted. */
  readonly keepsAdded?: boolean;
  /**
   * The user has asked for this key alone, so it is written even if its lease has expired. Otherwise it is skipped,
   * because a lock or a service registration without a lease would never expire.
   */
  readonly isAlone?: boolean;
  /** Whether an existing key gets only its old value, and keeps its current lease. */
  readonly keepsLease?: boolean;
}

/** Yields the step that reverts each change. */
export async function* planRevert(
  changes: Many<Change>,
  store: ReadableStore,
  { keepsAdded = false, isAlone = false, keepsLease = false }: RevertOptions = {},
): AsyncGenerator<Step, undefined> {
  const leases = new Map<bigint, boolean | Promise<boolean>>([[0n, true]]);
  async function stepOf({ key, old, base, isModified }: Change, now: Current | undefined): Promise<Step> {
    // Copies the bytes, which would otherwise keep the whole response that they came in alive.
    const step = { key: new Uint8Array(key), value: old && new Uint8Array(old.value), base };
    const skip = (reason: Skip): Step => ({ ...step, skip: reason });
    if (old === undefined && keepsAdded) return skip("kept");
    const isChanged = isModified === true || (now?.modRevision ?? 0n) !== base;
    if (keepsLease && now !== undefined && !isChanged) return { ...step, lease: now.lease };
    if (mayBeLock(toBinaryString(key), old?.lease, now?.lease)) return skip("lock");
    if (isChanged) return skip("modified");
    const lease = old?.lease ?? 0n;
    if (await leases.getOrInsertComputed(lease, (id) => store.hasLease(id, isAlone)))
      return { ...step, lease };
    return isAlone ? { ...step, dropsLease: true } : skip("expired");
  }
  const sizeOf = ({ key, old }: Change): number => key.length + (old?.value.length ?? 0);
  for await (const batch of batchesOf(changes, sizeOf)) {
    const current = await store.read(
      batch.map(({ key }) => toBinaryString(key)),
      false,
    );
    for (const [at, change] of batch.entries()) yield await stepOf(change, current[at]);
  }
}

/** Plans the restore of one version of a key, as a history offers it. `base` is as in {@link Change}. */
export async function planVersion(old: Version, base: bigint, store: ReadableStore): Promise<Step> {
  const steps = planRevert([{ key: old.key, old, base }], store, { isAlone: true, keepsLease: true });
  return (await steps.next()).value!;
}

export const withoutLeaseWarning =
  "the key's lease has expired, so the key is restored without one and will not expire";

export const releasedLockText =
  "the key belongs to a lock or an election, which its client must acquire again";

/**
 * Decides whether a write would take a prefix over its limit on bytes or keys. Only the net effect of the whole write
 * counts, and only growth is refused.
 */
import { toBinaryString } from "../../base/bytes";
import { quotasLevel, retainedBytesLevel } from "../../base/feature-level";
import type { QuotaBreach } from "../../base/domain/quota";
import type { PutRequest, RequestOp } from "../../proto/gen/etcd/rpc_pb";
import type { Command } from "../../proto/gen/keelson/command_pb";
import type { AuthTable } from "../auth/auth-table";
import { contentBytesOf } from "../mvcc/content";
import { type KeyRange, keyRange } from "../mvcc/key-range";
import { prefixEndOf } from "../mvcc/listing";
import type { MvccStore } from "../mvcc/store";
import { batchKeys, type Slice, spend, type Steps } from "../slices";
import { DeletedKeys } from "../txn/deleted-keys";
import { bytesAfterDelete, deletedBytesOf } from "./long-keys";
import type { Quota, QuotaReader } from "./quota-table";

export interface GrowthContext {
  readonly store: MvccStore;
  readonly quotas: QuotaReader;
  readonly auth: AuthTable;
}

interface Growth {
  bytes: number;
  keys: number;
}

/** Undefined if no quota can refuse the command. */
export function growthCheckOf(context: GrowthContext, command: Command): GrowthCheck | undefined {
  if (!context.quotas.hasPrefixes || command.version < quotasLevel || command.isRestore === true)
    return undefined;
  return new GrowthCheck(context, command.user, command.version >= retainedBytesLevel);
}

/** Whether a user may learn the usage of a prefix. */
export function mayReadPrefix(auth: AuthTable, user: string, prefix: string): boolean {
  return !auth.enabled || auth.permits(user, { low: prefix, high: prefixEndOf(prefix) }, "read");
}

export class GrowthCheck {
  constructor(
    private readonly context: GrowthContext,
    private readonly user: string,
    /** Whether the versions that rollbacks save count, and deleted long keys. */
    private readonly countsRetained: boolean,
  ) {}

  /** `savedBytes` is the size of the version that the put saves for a rollback. */
  ofPut(put: PutRequest, key: string, savedBytes = 0): QuotaBreach | undefined {
    let node = this.context.quotas.innermost(key);
    if (node === undefined) return undefined;
    const growth = put.ignoreValue ? { bytes: 0, keys: 0 } : this.#growthOf(put, key);
    growth.bytes += savedBytes;
    for (; node !== undefined; node = node.parent) {
      if (this.#exceededBy(node.value, growth) !== undefined) return this.#breachOf(node.value, growth);
    }
    return undefined;
  }

  /** `operations` are those that a transaction will run, in order, without nesting. */
  *ofOperations(
    operations: { toReversed(): Iterable<RequestOp> },
    slice: Slice,
  ): Steps<QuotaBreach | undefined> {
    const growths = new Map<Quota, Growth>();
    /** The keys whose state after the transaction is counted in `growths`. */
    const written = new Set<string>();
    const deletedLater = new DeletedKeys();
    const deletes: KeyRange[] = [];
    for (const { request } of operations.toReversed()) {
      if (request.case === "requestDeleteRange") {
        deletedLater.add(request.value);
        deletes.push(keyRange(request.value.key, request.value.rangeEnd));
      } else if (request.case === "requestPut" && !request.value.ignoreValue) {
        const key = toBinaryString(request.value.key);
        const growth = written.has(key)
          ? undefined
          : deletedLater.has(key)
            ? this.#growthOfShortLived(key)
            : this.#growthOf(request.value, key);
        if (growth !== undefined) this.#add(growth, key, growths, written);
      }
      yield* spend(slice, 1 / 4);
    }
    let sorted: KeyRange[] | undefined;
    for (const [quota, growth] of growths) {
      if (this.#exceededBy(quota, growth) === undefined) continue;
      sorted ??= deletes.toSorted((a, b) => (a.low < b.low ? -1 : a.low > b.low ? 1 : 0));
      yield* this.#subtractDeletes(quota, growth, sorted, written, slice);
      if (this.#exceededBy(quota, growth) !== undefined) return this.#breachOf(quota, growth);
    }
    return undefined;
  }

  #add({ bytes, keys }: Growth, key: string, growths: Map<Quota, Growth>, written: Set<string>): void {
    let node = this.context.quotas.innermost(key);
    if (node === undefined) return;
    written.add(key);
    for (; node !== undefined; node = node.parent) {
      const sum = growths.get(node.value) ?? { bytes: 0, keys: 0 };
      growths.set(node.value, { bytes: sum.bytes + bytes, keys: sum.keys + keys });
    }
  }

  #growthOf({ value }: PutRequest, key: string): Growth {
    const { index, compactedRevision } = this.context.store;
    const entry = index.find(key);
    const bytesBefore = contentBytesOf(key, entry);
    const deletedBytes = this.countsRetained ? deletedBytesOf(key, entry, compactedRevision) : 0;
    return { bytes: key.length + value.length - bytesBefore - deletedBytes, keys: bytesBefore === 0 ? 1 : 0 };
  }

  /** For a key that a transaction puts and then deletes. Undefined if it exists already, so that the delete counts. */
  #growthOfShortLived(key: string): Growth | undefined {
    const { index, compactedRevision } = this.context.store;
    const entry = index.find(key);
    if (!this.countsRetained || entry?.live === true) return undefined;
    return { bytes: bytesAfterDelete(key) - deletedBytesOf(key, entry, compactedRevision), keys: 0 };
  }

  /**
   * Subtracts the keys that the transaction deletes from `growth`. Stops as soon as the write fits the quota.
   */
  *#subtractDeletes(
    quota: Quota,
    growth: Growth,
    deletes: readonly KeyRange[],
    written: ReadonlySet<string>,
    slice: Slice,
  ): Steps<void> {
    const end = prefixEndOf(quota.target.name);
    /** Everything below this key has been subtracted. Deleted ranges may overlap. */
    let reached = quota.target.name;
    for (const range of deletes) {
      if (end !== undefined && range.low >= end) return;
      const high = range.high === undefined || (end !== undefined && end < range.high) ? end : range.high;
      if (range.low > reached) reached = range.low;
      for (let hasMore = high === undefined || reached < high; hasMore;) {
        const { keys, entries } = this.context.store.liveKeys({ ...range, high }, reached, batchKeys);
        for (const [at, key] of keys.entries()) {
          if (written.has(key)) continue;
          growth.bytes -=
            contentBytesOf(key, entries[at]) - (this.countsRetained ? bytesAfterDelete(key) : 0);
          growth.keys--;
        }
        yield* spend(slice, keys.length / 4);
        if (this.#exceededBy(quota, growth) === undefined) return;
        hasMore = keys.length === batchKeys;
        if (hasMore) reached = `${keys.at(-1)!}\0`;
        else if (high === undefined) return;
        else reached = high;
      }
      yield* spend(slice, 1 / 16);
    }
  }

  #breachOf(quota: Quota, growth: Growth): QuotaBreach {
    const { target, limits } = quota;
    const limit = this.#exceededBy(quota, growth)!;
    if (!mayReadPrefix(this.context.auth, this.user, target.name)) return { target, limit };
    const usage = limit === "bytes" ? this.#bytesOf(quota) : quota.keys;
    return { target, limit, figures: { max: limits[limit]!, usage, requested: growth[limit] } };
  }

  #bytesOf(quota: Quota): number {
    return this.countsRetained ? quota.chargedBytes : quota.bytes;
  }

  #exceededBy(quota: Quota, growth: Growth): "bytes" | "keys" | undefined {
    const { limits, keys } = quota;
    if (limits.warnOnly === true) return undefined;
    if (growth.bytes > 0 && this.#bytesOf(quota) + growth.bytes > (limits.bytes ?? Infinity)) return "bytes";
    return growth.keys > 0 && keys + growth.keys > (limits.keys ?? Infinity) ? "keys" : undefined;
  }
}

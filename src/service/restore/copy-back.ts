/** A restore of keys from a preview: the preview as a source of the planner, and the result. */
import { fromBinary } from "@bufbuild/protobuf";
import { fromBinaryString } from "../../base/bytes";
import type { Revision } from "../../base/ids";
import { KeyValueSchema } from "../../proto/gen/etcd/kv_pb";
import { prefixEndOf } from "../../state/mvcc/listing";
import type { Bounds } from "../../storage/jobs/comparison";
import type { OpenedSnapshot } from "../../storage/jobs/opened-snapshot";
import { type Change, planRevert } from "../write-back/revert";
import type { ReadableStore } from "../write-back/store";
import type { ObjectsResult, Tally } from "../write-back/tally";
import type { Step } from "../write-back/step";

export interface CopyOrder {
  readonly kind: "key" | "prefix";
  /** The key or prefix to copy, as a binary string. */
  readonly name: string;
  /** Whether to delete keys that are in the store but not in the snapshot. */
  readonly deleteAdded: boolean;
  /** The store revision at which the user compared snapshot and store. Keys written later are not overwritten. */
  readonly seenRevision?: Revision;
}

export interface Copied extends ObjectsResult {
  readonly written: number;
  readonly deleted: number;
  /** How many keys were skipped because their lease no longer exists. */
  readonly expired: number;
  /** How many keys were skipped because they may be locks. Omitted if zero. */
  readonly locks?: number;
  readonly firstLocks?: string[];
  /** Set if a single key was written without its lease, which no longer exists. */
  readonly withoutLease?: true;
  readonly conflicts: number;
  readonly firstConflicts: string[];
}

export interface CopyResult extends Copied {
  /** The store's revisions before and after the copy. */
  readonly revisionBefore: string;
  readonly revisionAfter: string;
}

const pageKeysMax = 256;
const pageBytesMax = 512 * 1024;

export function boundsOf({ kind, name }: Pick<CopyOrder, "kind" | "name">): Bounds {
  return { low: name, high: kind === "key" ? `${name}\0` : prefixEndOf(name) };
}

export async function* changesIn(
  snapshot: OpenedSnapshot,
  order: Omit<CopyOrder, "deleteAdded">,
): AsyncGenerator<Change> {
  for (let bounds = boundsOf(order); ;) {
    const differences = await snapshot.differences(bounds, pageKeysMax, pageBytesMax);
    if (differences.length === 0) return;
    for (const { key, record, existsNow, writtenAt } of differences)
      yield {
        key: fromBinaryString(key),
        old: record && fromBinary(KeyValueSchema, record),
        base: BigInt(existsNow ? writtenAt : 0),
        isModified: writtenAt > (order.seenRevision ?? Infinity),
      };
    bounds = { ...bounds, low: `${differences.at(-1)!.key}\0` };
  }
}

/** `snapshot` must already have been compared with the store. */
export function planCopy(
  snapshot: OpenedSnapshot,
  order: CopyOrder,
  store: ReadableStore,
): AsyncGenerator<Step> {
  const options = { keepsAdded: !order.deleteAdded, isAlone: order.kind === "key" };
  return planRevert(changesIn(snapshot, order), store, options);
}

export function copiedOf(tally: Tally): Copied {
  const { created, overwritten, deleted, expired, lock, modified } = tally.groups;
  return {
    written: created.count + overwritten.count,
    deleted: deleted.count,
    expired: expired.count,
    ...(lock.count > 0 && { locks: lock.count, firstLocks: tally.namesOf("lock") }),
    conflicts: modified.count,
    firstConflicts: tally.namesOf("modified"),
    ...tally.objectsResult,
    ...(tally.dropsLease && { withoutLease: true }),
  };
}

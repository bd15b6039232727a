/** Copies keys from a snapshot into the running store. Uses ordinary transactions, with the caller's permissions. */
import { create, fromBinary } from "@bufbuild/protobuf";
import { pacer } from "../../api/pacer";
import { PlainCall } from "../../api/plain-call";
import { fromBinaryString, toBinaryString } from "../../base/bytes";
import { refuse } from "../../base/errors";
import type { LeaseId, Revision } from "../../base/ids";
import { KeyValueSchema } from "../../proto/gen/etcd/kv_pb";
import { type RangeResponse, TxnRequestSchema } from "../../proto/gen/etcd/rpc_pb";
import { prefixEndOf } from "../../state/mvcc/listing";
import type { Bounds } from "../../storage/jobs/comparison";
import type { OpenedSnapshot } from "../../storage/jobs/opened-snapshot";
import { mayBeClaimKey } from "../../values/kubernetes/key-paths";
import type { JobContext } from "../jobs";
import { Tally, type Write } from "../kv/batches";
import type { KvService } from "../kv/kv";
import { Dependencies } from "./dependencies";
import { emptyGroup, type KeyGroups, listedKeysMax } from "./key-groups";
import { checkingSpace, type Commit, isLarge, type Space } from "./quota-space";
import { type Revert, revertOf } from "./revert";
import { isIntact, WriteBack } from "./write-back";

export interface CopyOrder {
  readonly kind: "key" | "prefix";
  /** The key or prefix to copy, as a binary string. */
  readonly name: string;
  /** Whether to delete keys that are in the store but not in the snapshot. */
  readonly deleteAdded: boolean;
  /**
   * The store revision at which the user compared snapshot and store. Keys written later are not overwritten.
   */
  readonly seenRevision: Revision;
}

export interface Copied {
  written: number;
  deleted: number;
  /** How many keys were skipped because their lease no longer exists. */
  expired: number;
  /** How many keys were skipped because they may be locks. Omitted if zero. */
  locks?: number;
  firstLocks?: string[];
  /** Set if a single key was written without its lease, which no longer exists. */
  withoutLease?: true;
  conflicts: number;
  readonly firstConflicts: string[];
  /** The number of Kubernetes objects skipped because their owner or claim is missing. Omitted if zero. */
  dependents?: number;
  firstDependents?: string[];
}

export interface CopyResult extends Copied {
  /** The store's revisions before and after the copy. An undo of only this range leaves later writes alone. */
  readonly revisionBefore: string;
  readonly revisionAfter: string;
}

/** The predicted result of a copy, for previews and dry runs. */
export interface CopyForecast extends Pick<Copied, "withoutLease"> {
  readonly groups: KeyGroups;
  /** Set if a PersistentVolumeClaim is overwritten or deleted. */
  readonly changesClaims?: true;
}

interface CopyParts {
  readonly snapshot: OpenedSnapshot;
  readonly kv: Pick<KvService, "txnResponse">;
  readonly hasLease: (id: LeaseId) => boolean;
  /** The current lease of a key, or 0. If the key has changed since the comparison, its write fails anyway. */
  readonly leaseOf: (name: string) => LeaseId;
}

interface Differing {
  /** The key as a binary string. */
  readonly name: string;
  readonly key: Uint8Array;
  readonly existsNow: boolean;
  /** The revision at which the store last wrote the key. */
  readonly writtenAt: Revision;
  readonly revert: Revert | "expired" | "lock";
}

/** An object to restore. The value is not held in memory; it is read again when the object is written. */
type FoundObject = Pick<Differing, "writtenAt"> & Omit<Revert, "key" | "value">;

/** Equals the maximum number of rows in a comparison, so that the preview can mark every listed key that is skipped. */
const namedSkippedMax = 1_000;
const namedInResultMax = 20;
const pageKeysMax = 256;
const pageBytesMax = 512 * 1024;

export function boundsOf({ kind, name }: Pick<CopyOrder, "kind" | "name">): Bounds {
  return { low: name, high: kind === "key" ? `${name}\0` : prefixEndOf(name) };
}

/** Yields each differing key with the write that restores it. A newer key that is to be kept is never a skipped lock. */
async function* revertsOf(
  { snapshot, hasLease, leaseOf }: Omit<CopyParts, "kv">,
  order: Omit<CopyOrder, "seenRevision">,
): AsyncGenerator<Differing> {
  for (let bounds = boundsOf(order); ;) {
    const differences = await snapshot.differences(bounds, pageKeysMax, pageBytesMax);
    if (differences.length === 0) return;
    for (const { key: name, record, existsNow, writtenAt } of differences) {
      const [key, old] = [fromBinaryString(name), record && fromBinary(KeyValueSchema, record)];
      const base = BigInt(existsNow ? writtenAt : 0);
      const isKept = old === undefined && !order.deleteAdded;
      const leaseNow = existsNow && !isKept ? leaseOf(name) : undefined;
      yield {
        name,
        key,
        existsNow,
        writtenAt,
        revert: await revertOf({ key, old, base, leaseNow }, hasLease, order.kind === "key"),
      };
    }
    bounds = { ...bounds, low: `${differences.at(-1)!.key}\0` };
  }
}

/** Finds out what a copy does with each differing key. `snapshot` must already have been compared with the store. */
export async function forecastCopy(
  parts: Omit<CopyParts, "kv">,
  order: Omit<CopyOrder, "seenRevision">,
): Promise<CopyForecast> {
  const groups = {
    recreate: emptyGroup(),
    overwrite: emptyGroup(),
    newer: emptyGroup(),
    expired: emptyGroup(),
    locks: emptyGroup(),
  };
  let [dropsLease, changesClaims] = [false, false];
  for await (const { name, existsNow, revert } of revertsOf(parts, order)) {
    if (typeof revert === "string") {
      const skipped = revert === "lock" ? groups.locks : groups.expired;
      if (skipped.count++ < namedSkippedMax) skipped.first.push(name);
      continue;
    }
    const group = revert.value === undefined ? groups.newer : existsNow ? groups.overwrite : groups.recreate;
    if (group.count++ < listedKeysMax) group.first.push(name);
    dropsLease ||= revert.dropsLease;
    const isKept = revert.value === undefined && !order.deleteAdded;
    changesClaims ||= existsNow && !isKept && mayBeClaimKey(name);
  }
  return { groups, ...(dropsLease && { withoutLease: true }), ...(changesClaims && { changesClaims }) };
}

/**
 * Copies the differing keys from the snapshot into the store. `snapshot` must already have been compared with
 * the store up to `order.seenRevision`. `total` is the number of differing keys, for progress reports.
 */
export async function copyBack(
  parts: CopyParts & { readonly space: () => Space | undefined },
  order: CopyOrder,
  total: number,
  job: JobContext,
): Promise<Copied> {
  const call = Object.assign(new PlainCall(job.caller, undefined, job), { isRestore: true });
  job.onCancel(() => call.cancel());
  const { dependencies, objects } = await findObjects(parts, order, job);
  const tally = new Tally();
  const writeBack = new WriteBack({
    dependencies,
    commit: withinQuota(async (txn) => (await parts.kv.txnResponse(txn, call)).succeeded, parts.space),
    tally,
    isPresent: async (dependency) => isIntact(dependency, await valueNow(parts.kv, dependency.key, call)),
  });
  const locks = emptyGroup();
  let [done, dropsLease] = [0, false];
  /** Counts a differing key, and returns its write unless it is skipped. */
  function writeOf({ name, key, writtenAt, revert }: Omit<Differing, "existsNow">): Write[] {
    if (job.canceled) throw refuse("canceled");
    job.progress(Math.min(++done, total), total);
    if (revert === "lock") {
      if (locks.count++ < namedInResultMax) locks.first.push(Buffer.from(key).toString());
      return [];
    }
    if (revert !== "expired" && revert.value === undefined && !order.deleteAdded) return [];
    if (writtenAt <= order.seenRevision && revert !== "expired") {
      dropsLease ||= revert.dropsLease;
      return [revert];
    }
    tally.skip(key, writtenAt > order.seenRevision ? "modified" : "expired");
    dependencies.markSkipped(name);
    return [];
  }
  await writeBack.writeObjects([...objects.keys()], async function* (names) {
    for await (const records of parts.snapshot.records(names, pageKeysMax, pageBytesMax))
      for (const record of records) {
        const { key, value } = fromBinary(KeyValueSchema, record);
        const name = toBinaryString(key);
        const { writtenAt, ...revert } = objects.get(name)!;
        yield* writeOf({ name, key, writtenAt, revert: { ...revert, key, value } });
      }
  });
  async function* otherWrites(): AsyncGenerator<Write> {
    for await (const differing of revertsOf(parts, order))
      if (!objects.has(differing.name)) yield* writeOf(differing);
  }
  await writeBack.writeOthers(otherWrites());
  return {
    written: tally.puts,
    deleted: tally.deletes,
    expired: tally.expired,
    ...(locks.count > 0 && { locks: locks.count, firstLocks: locks.first }),
    conflicts: tally.modified,
    firstConflicts: tally.firstModified.map((key) => Buffer.from(key).toString()),
    ...(writeBack.withheld.size > 0 && {
      dependents: writeBack.withheld.size,
      firstDependents: writeBack.withheld
        .keys()
        .take(namedInResultMax)
        .map((key) => Buffer.from(fromBinaryString(key)).toString())
        .toArray(),
    }),
    ...(dropsLease && tally.puts > 0 && { withoutLease: true }),
  };
}

/** Scans the keys to restore for Kubernetes objects. The write order can be computed only once all of them are known. */
async function findObjects(
  parts: CopyParts,
  order: CopyOrder,
  job: JobContext,
): Promise<{ dependencies: Dependencies; objects: Map<string, FoundObject> }> {
  const found = { dependencies: new Dependencies(), objects: new Map<string, FoundObject>() };
  // Every `--etcd-prefix` starts with a slash.
  const name = order.name || "/";
  if (!name.startsWith("/")) return found;
  const pace = pacer();
  for await (const { name: key, writtenAt, revert } of revertsOf(parts, { ...order, name })) {
    if (job.canceled) throw refuse("canceled");
    await pace();
    if (typeof revert === "string" || revert.value === undefined) continue;
    const { value, base, lease = 0n, dropsLease } = revert;
    await found.dependencies.addValue(key, value);
    if (found.dependencies.has(key)) found.objects.set(key, { writtenAt, base, lease, dropsLease });
  }
  return found;
}

/** Checks the quota once the restore has written a large amount. A small restore is treated like any other write. */
function withinQuota(commit: Commit, space: () => Space | undefined): Commit {
  const spaceBefore = space();
  let writtenBytes = 0;
  return checkingSpace(commit, space, (bytes) => isLarge((writtenBytes += bytes), spaceBefore));
}

async function valueNow(kv: CopyParts["kv"], name: string, call: PlainCall): Promise<Uint8Array | undefined> {
  const request = { case: "requestRange" as const, value: { key: fromBinaryString(name) } };
  const { responses } = await kv.txnResponse(create(TxnRequestSchema, { success: [{ request }] }), call);
  return (responses[0]!.response.value as RangeResponse).kvs[0]?.value;
}

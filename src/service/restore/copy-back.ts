/** Copies keys from a snapshot into the running store. Uses ordinary transactions, with the caller's permissions. */
import { fromBinary } from "@bufbuild/protobuf";
import { PlainCall } from "../../api/plain-call";
import { fromBinaryString } from "../../base/bytes";
import { refuse } from "../../base/errors";
import type { LeaseId, Revision } from "../../base/ids";
import { KeyValueSchema } from "../../proto/gen/etcd/kv_pb";
import { prefixEndOf } from "../../state/mvcc/listing";
import type { Bounds } from "../../storage/jobs/comparison";
import type { OpenedSnapshot } from "../../storage/jobs/opened-snapshot";
import type { JobContext } from "../jobs";
import { senderOf, Tally, type Write } from "../kv/batches";
import type { KvService } from "../kv/kv";
import { emptyGroup, type KeyGroups, listedKeysMax } from "./key-groups";
import { checkingSpace, isLarge, type Space } from "./quota-space";
import { revertOf } from "./revert";
import { writeBack } from "./write-back";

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
  /** Set if a single key was written without its lease, which no longer exists. */
  withoutLease?: true;
  conflicts: number;
  readonly firstConflicts: string[];
}

export interface CopyResult extends Copied {
  /** The store's revisions before and after the copy. An undo of only this range leaves later writes alone. */
  readonly revisionBefore: string;
  readonly revisionAfter: string;
}

/** The predicted result of a copy, for previews and dry runs. */
export interface CopyForecast extends Pick<Copied, "withoutLease"> {
  readonly groups: KeyGroups;
}

interface CopyParts {
  readonly snapshot: OpenedSnapshot;
  readonly kv: Pick<KvService, "txnResponse">;
  readonly hasLease: (id: LeaseId) => boolean;
}

/** Equals the maximum number of rows in a comparison, so that the preview can mark every listed key that is skipped. */
const namedExpiredMax = 1_000;
const pageKeysMax = 256;
const pageBytesMax = 512 * 1024;

export function boundsOf({ kind, name }: Pick<CopyOrder, "kind" | "name">): Bounds {
  return { low: name, high: kind === "key" ? `${name}\0` : prefixEndOf(name) };
}

/** Yields each differing key with what restores it, and the revision at which the store last wrote it. */
async function* revertsOf(
  { snapshot, hasLease }: Omit<CopyParts, "kv">,
  order: Pick<CopyOrder, "kind" | "name">,
) {
  for (let bounds = boundsOf(order); ;) {
    const differences = await snapshot.differences(bounds, pageKeysMax, pageBytesMax);
    if (differences.length === 0) return;
    for (const { key: name, record, existsNow, writtenAt } of differences) {
      const [key, old] = [fromBinaryString(name), record && fromBinary(KeyValueSchema, record)];
      const base = BigInt(existsNow ? writtenAt : 0);
      yield {
        name,
        key,
        existsNow,
        writtenAt,
        revert: await revertOf({ key, old, base }, hasLease, order.kind === "key"),
      };
    }
    bounds = { ...bounds, low: `${differences.at(-1)!.key}\0` };
  }
}

/** Finds out what a copy does with each differing key. `snapshot` must already have been compared with the store. */
export async function forecastCopy(
  parts: Omit<CopyParts, "kv">,
  order: Pick<CopyOrder, "kind" | "name">,
): Promise<CopyForecast> {
  const groups = {
    recreate: emptyGroup(),
    overwrite: emptyGroup(),
    newer: emptyGroup(),
    expired: emptyGroup(),
  };
  let dropsLease = false;
  for await (const { name, existsNow, revert } of revertsOf(parts, order)) {
    if (revert === "expired") {
      if (groups.expired.count++ < namedExpiredMax) groups.expired.first.push(name);
      continue;
    }
    const group = revert.value === undefined ? groups.newer : existsNow ? groups.overwrite : groups.recreate;
    if (group.count++ < listedKeysMax) group.first.push(name);
    dropsLease ||= revert.dropsLease;
  }
  return { groups, ...(dropsLease && { withoutLease: true }) };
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
  const tally = new Tally();
  let [done, dropsLease] = [0, false];
  async function* writes(): AsyncGenerator<Write> {
    for await (const { key, writtenAt, revert } of revertsOf(parts, order)) {
      if (job.canceled) throw refuse("canceled");
      job.progress(Math.min(++done, total), total);
      if (revert !== "expired" && revert.value === undefined && !order.deleteAdded) continue;
      if (writtenAt > order.seenRevision) tally.skip(key, "modified");
      else if (revert === "expired") tally.skip(key, revert);
      else {
        dropsLease ||= revert.dropsLease;
        yield revert;
      }
    }
  }
  const spaceBefore = parts.space();
  let writtenBytes = 0;
  const commit = checkingSpace(
    async (txn) => (await parts.kv.txnResponse(txn, call)).succeeded,
    () => parts.space(),
    (bytes) => {
      writtenBytes += bytes;
      return bytes > 0 && isLarge(writtenBytes, spaceBefore);
    },
  );
  await writeBack(writes(), senderOf(commit, tally));
  return {
    written: tally.puts,
    deleted: tally.deletes,
    expired: tally.expired,
    conflicts: tally.modified,
    firstConflicts: tally.firstModified.map((key) => Buffer.from(key).toString()),
    ...(dropsLease && tally.puts > 0 && { withoutLease: true }),
  };
}

/** Plans the writes of an import, copy, rename or undo by comparing them with the store. */
import { pacer } from "../api/pacer";
import { toBinaryString } from "../base/bytes";
import type { QuotaError } from "../base/errors";
import { bytesOf, plural, written } from "../base/text/format";
import type { KeyValue } from "../proto/gen/etcd/kv_pb";
import { singleWrites, sizeOf, type Write, type WriteList } from "../service/kv/batches";
import { canceledRollbacksWarnings } from "../service/safeguards/rollbacks";
import type { Skip, Step } from "../service/write-back/step";
import { Problem } from "../api/http/problem";
import { plainLine } from "../values/visible";
import { garbageCollector } from "./garbage";
import { PackedWrites } from "./packed-writes";
import { FoundObjects, type PlannedWrites } from "./planned-objects";
import { type KeyReader, keyReader, type ServiceAccess } from "./store";

export const planBytesMax = 64 * 1024 * 1024;
/** How much of each end of a long value is kept for the preview. */
const listedEndBytes = 256;

interface PlannedKey<Kind = "new" | "changed" | "deleted"> {
  readonly key: Uint8Array;
  readonly kind: Kind;
  readonly bytes: number;
  /** The requested value, even if the key is skipped. Of a long value, only both ends are kept. Undefined for a deletion. */
  readonly value: Uint8Array | undefined;
  /** In a rename, the key that is moved here. */
  readonly source?: Uint8Array;
}

/** The result of comparing the requested writes with the store. */
export interface WritePlan extends PlannedWrites {
  /** The revision of the store at the comparison. */
  readonly revision: number;
  readonly created: number;
  readonly changed: number;
  readonly same: number;
  readonly deleted: number;
  /** Number of keys that differ but are not written, because overwriting was not selected. */
  readonly skipped: number;
  /** Number of keys that differ but are not written, because they changed after `unchangedSince`. */
  readonly conflicts: number;
  /** Number of keys with a lease that are overwritten without one, as a put without a lease does. */
  readonly detached: number;
  /** Number of keys that the planner of a revert has skipped, by reason. */
  readonly skips: Readonly<Record<Skip, number>>;
  /** The total size of the keys and values to be written. */
  readonly bytes: number;
  readonly first: readonly PlannedKey[];
  /** In a rename, the first keys whose destination already has the same value. Only the source key is deleted. */
  readonly firstMerged: readonly PlannedKey<"merged">[];
  /** The keys, as binary strings, whose pending rollback these writes would cancel. */
  readonly rollbacks: readonly string[];
  readonly writes: WriteList & { readonly bytes: number };
  /** The first key to be written for which the user lacks write permission. */
  readonly forbidden: Uint8Array | undefined;
  /** Set if the writes would exceed a quota. They must not be started then, because they would fail halfway. */
  readonly overQuota?: QuotaError | undefined;
}

/**
 * A requested write. It succeeds only if the key's mod revision is still `base`.
 * If `base` is absent, `planWrites` uses the key's current mod revision.
 */
type Wanted = Omit<Step, "base"> & { readonly base?: bigint | undefined };

interface PlanOptions {
  /** How many keys the plan lists. */
  readonly shownMax?: number;
  /** The revision of an earlier preview. Keys that were added, changed or deleted after it are not written. */
  readonly unchangedSince?: bigint | undefined;
  /** The keys have had these values before, so --max-request-bytes does not apply. */
  readonly isUndo?: boolean;
}

/**
 * Plans the requested writes by comparing them with the store. Writes that would change nothing are left out. Throws a
 * Problem if a new value is too large for a request. The size is not checked again when the plan is applied.
 * The plan has its own copy of everything that it needs from `keys`.
 */
export async function planWrites(
  access: ServiceAccess,
  keys: AsyncIterable<Wanted> | Iterable<Wanted>,
  overwrite: boolean,
  { shownMax = 10, unchangedSince, isUndo = false }: PlanOptions = {},
): Promise<WritePlan> {
  const { revision } = access.services.store;
  if (unchangedSince !== undefined) requireRetained(access, unchangedSince);
  const counts = { created: 0, changed: 0, deleted: 0, same: 0, skipped: 0, conflicts: 0, detached: 0 };
  let bytes = 0;
  const may = access.services.rights.of(access.call);
  let forbidden: Uint8Array | undefined;
  const pace = pacer();
  const collectGarbage = garbageCollector("young");
  const read = keyReader(access);
  const first: PlannedKey[] = [];
  const firstMerged: PlannedKey<"merged">[] = [];
  const pending = new Set(access.services.rollbacks.list(access.call).map(({ key }) => key));
  const rollbacks: string[] = [];
  const [writes, objects] = [new PackedWrites(), new FoundObjects()];
  const skips = { kept: 0, modified: 0, expired: 0, lock: 0 };

  /** Counts a key, and lists it if it is among the first that differ. Returns whether it needs a write. */
  async function tally(wanted: Wanted, current: KeyValue | undefined): Promise<boolean> {
    const { key, source, skip } = wanted;
    if (skip !== undefined) {
      skips[skip]++;
      return false;
    }
    const kind = differenceOf(current, wanted);
    if (kind === undefined) {
      counts.same++;
      // The target already has this value, but a rename must still delete the source key.
      if (source !== undefined && firstMerged.length < shownMax)
        firstMerged.push(listed(wanted, "merged", current));
      return source !== undefined;
    }
    const isSkipped = kind === "changed" && !overwrite;
    if (first.length < shownMax) first.push(listed(wanted, kind, current));
    counts[kind === "new" ? "created" : kind]++;
    if (unchangedSince !== undefined && (await isConflict(read, key, current, isSkipped, unchangedSince))) {
      counts.conflicts++;
      return false;
    }
    if (isSkipped) counts.skipped++;
    else if (dropsLease(current, wanted)) counts.detached++;
    return !isSkipped;
  }

  for await (const wanted of keys) {
    await pace();
    const kv = await read(wanted.key);
    collectGarbage(wanted.key.length + (kv?.value.length ?? 0));
    const isWritten = await tally(wanted, kv);
    objects.add(wanted, kv, isWritten);
    if (!isWritten) continue;
    bytes += wanted.key.length + (wanted.value?.length ?? 0);
    if (bytes > planBytesMax) {
      throw new Problem("too-large", "The keys and values exceed 64 MiB.", {
        fix: "Split the operation into smaller parts.",
      });
    }
    const write = { base: kv?.modRevision ?? 0n, ...wanted };
    if (!isUndo) requireFitsRequest(access, write);
    if (!may.root) forbidden ??= singleWrites([write]).find((one) => !may.write(one.key))?.key;
    rollbacks.push(...keysAmong(pending, write));
    writes.push(write);
  }
  const overQuota = forbidden ? undefined : await access.services.quotas.forecast(writes, access.call);
  return {
    revision,
    ...counts,
    skips,
    objects: await objects.planned(access, writes),
    bytes,
    first,
    firstMerged,
    rollbacks,
    writes,
    forbidden: forbidden && new Uint8Array(forbidden),
    overQuota,
  };
}

function listed<Kind>(
  { key, value, source }: Wanted,
  kind: Kind,
  current: KeyValue | undefined,
): PlannedKey<Kind> {
  return {
    key: new Uint8Array(key),
    kind,
    bytes: (value ?? current!.value).length,
    value: value && endsOf(value),
    ...(source && { source: new Uint8Array(source.key) }),
  };
}

function keysAmong(keys: ReadonlySet<string>, write: Write): string[] {
  if (keys.size === 0) return [];
  return singleWrites([write])
    .map(({ key }) => toBinaryString(key))
    .filter((key) => keys.has(key));
}

function endsOf(value: Uint8Array): Uint8Array {
  return value.length <= 2 * listedEndBytes
    ? new Uint8Array(value)
    : Buffer.concat([value.subarray(0, listedEndBytes), value.subarray(-listedEndBytes)]);
}

function requireRetained(access: ServiceAccess, previewRevision: bigint): void {
  if (previewRevision >= access.services.store.compactedRevision) return;
  throw new Problem(
    "compacted",
    `The preview is based on revision ${previewRevision}, which has been compacted, so later changes ` +
      "cannot be detected.",
    { fix: "Repeat the preview." },
  );
}

function requireFitsRequest(access: ServiceAccess, write: Write): void {
  if (access.services.browser.fitsOneStep(2, sizeOf(write))) return;
  const size = written(bytesOf(write.value?.length ?? 0));
  throw new Problem(
    "too-large",
    `The value of ${plainLine(write.key, 80)} (${size}) is too large for one request.`,
    { fix: "Omit this key, or increase --max-request-bytes." },
  );
}

/** Returns undefined if the store already has what is requested. */
function differenceOf(
  current: KeyValue | undefined,
  { value, lease }: Wanted,
): PlannedKey["kind"] | undefined {
  if (current === undefined) return value === undefined ? undefined : "new";
  if (value === undefined) return "deleted";
  const isSame = Buffer.compare(current.value, value) === 0 && (lease ?? current.lease) === current.lease;
  return isSame ? undefined : "changed";
}

function dropsLease(current: KeyValue | undefined, { value, lease = 0n }: Wanted): boolean {
  return value !== undefined && (current?.lease ?? 0n) !== 0n && lease === 0n;
}

/** What a preview says about effects that its list of keys does not show. */
export function planWarnings({ detached, rollbacks, objects }: WritePlan): string[] {
  const detachedText = `Overwriting removes the lease of ${plural(detached, "key")}, which will then not expire.`;
  return [
    ...(detached === 0 ? [] : [detachedText]),
    ...canceledRollbacksWarnings(rollbacks),
    ...(objects?.forecast.notes ?? []),
  ];
}

/**
 * Whether `key` was created, changed or deleted after the preview at `revision`. A change is not a conflict if the key
 * already existed then and is skipped anyway.
 */
async function isConflict(
  read: KeyReader,
  key: Uint8Array,
  current: KeyValue | undefined,
  isSkipped: boolean,
  revision: bigint,
): Promise<boolean> {
  if (current === undefined) return (await read(key, Number(revision))) !== undefined;
  return (isSkipped ? current.createRevision : current.modRevision) > revision;
}

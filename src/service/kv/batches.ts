/**
 * Writes many keys in transactions of limited size. A key is only written if nobody has changed it in the meantime.
 * The server and `keelson ctl` both use this, so it relies on nothing but etcd's transactions and error messages.
 */
import { create } from "@bufbuild/protobuf";
import { pacer } from "../../api/pacer";
import { toBinaryString } from "../../base/bytes";
import { messageOf, type RefusalName, refusals } from "../../base/errors";
import { Compare_CompareTarget, type TxnRequest, TxnRequestSchema } from "../../proto/gen/etcd/rpc_pb";

/** Limits for one transaction, within the defaults of --max-txn-ops and --max-request-bytes. */
export const batchKeysMax = 64;
export const batchBytesMax = 512 * 1024;
/** A longer wait is split up, so that a canceled job ends soon. */
const waitMsMax = 1_000;
const namedKeysMax = 20;

export interface Write {
  readonly key: Uint8Array;
  /** Undefined deletes the key. */
  readonly value: Uint8Array | undefined;
  /** The mod revision that the key must still have; 0 if it must not exist. Undefined writes unconditionally. */
  readonly base: bigint | undefined;
  readonly lease?: bigint;
  /** For a rename: the key that is deleted in the same step, and its mod revision. */
  readonly source?: { readonly key: Uint8Array; readonly base: bigint };
}

/** An array of writes, or a list that creates each write when it is read. */
export interface WriteList extends Iterable<Write> {
  readonly length: number;
  at(index: number): Write | undefined;
}

export type Many<Item> = Iterable<Item> | AsyncIterable<Item>;

/** Counts the keys that were written or skipped. */
export class Tally {
  puts = 0;
  deletes = 0;
  /** Skipped because the lease that they need is gone. */
  expired = 0;
  /** Skipped because another client has changed them. */
  modified = 0;
  readonly firstModified: Uint8Array[] = [];

  get written(): number {
    return this.puts + this.deletes;
  }

  skip(key: Uint8Array, reason: "expired" | "modified"): void {
    if (this[reason]++ < namedKeysMax && reason === "modified") this.firstModified.push(key);
  }
}

/** Expands each rename into a put of the new key and a delete of the old one. */
export function singleWrites(writes: Iterable<Write>): Write[] {
  return [...writes].flatMap((write) =>
    write.source === undefined ? [write] : [write, { ...write.source, value: undefined }],
  );
}

/** Builds a transaction that applies all writes, but only if every key still has its `base` mod revision. */
export function txnOf(writes: Iterable<Write>): TxnRequest {
  const all = singleWrites(writes);
  return create(TxnRequestSchema, {
    compare: all.flatMap(({ key, base: value }) =>
      value === undefined
        ? []
        : { key, target: Compare_CompareTarget.MOD, targetUnion: { case: "modRevision" as const, value } },
    ),
    success: all.map(({ key, value, lease = 0n }) => ({
      request:
        value === undefined
          ? { case: "requestDeleteRange" as const, value: { key } }
          : { case: "requestPut" as const, value: { key, value, lease } },
    })),
  });
}

/** An upper bound of the bytes that a write adds to a transaction. */
export function sizeOf({ key, value, source }: Omit<Write, "base">): number {
  return 2 * (key.length + (source?.key.length ?? 0)) + (value?.length ?? 0) + 128;
}

function isRefused(error: unknown, name: RefusalName): boolean {
  return messageOf(error).startsWith(refusals[name].text);
}

/** Far above the request limit, gRPC rejects the message before the store sees it. */
export function isTooLarge(error: unknown): boolean {
  return isRefused(error, "requestTooLarge") || messageOf(error).includes("message larger than max");
}

/** Repeats a request that a rate limit rejects, so that the limit slows the work down instead of failing it halfway. */
export async function withinRate<Result>(request: () => Promise<Result>): Promise<Result> {
  for (;;) {
    try {
      return await request();
    } catch (error) {
      const wait = isRefused(error, "quotaExceeded") && /; retry in (\d+) ms$/.exec(messageOf(error));
      if (!wait) throw error;
      await Bun.sleep(Math.min(Number(wait[1]), waitMsMax));
    }
  }
}

/** Passes the items to `send` in batches. A client cannot read the server's limits, so it learns them from errors. */
export async function inBatches<Item extends Omit<Write, "base">>(
  items: Many<Item>,
  send: (batch: readonly Item[]) => Promise<void>,
): Promise<void> {
  let [keysMax, bytesMax] = [batchKeysMax, batchBytesMax];
  async function sendAll(some: Many<Item>): Promise<void> {
    let [batch, bytes]: [Item[], number] = [[], 0];
    for await (const item of some) {
      if (batch.length >= keysMax || (batch.length > 0 && bytes + sizeOf(item) > bytesMax)) {
        await sendOrSplit(batch, bytes);
        [batch, bytes] = [[], 0];
      }
      batch.push(item);
      bytes += sizeOf(item);
    }
    if (batch.length > 0) await sendOrSplit(batch, bytes);
  }
  async function sendOrSplit(batch: readonly Item[], bytes: number): Promise<void> {
    try {
      await send(batch);
    } catch (error) {
      if (batch.length > 1 && isRefused(error, "tooManyOps")) keysMax = Math.ceil(batch.length / 2);
      else if (batch.length > 1 && isTooLarge(error)) bytesMax = bytes / 2;
      else throw error;
      await sendAll(batch);
    }
  }
  await sendAll(items);
}

/** Lets a write depend on the outcome of earlier ones. */
interface WriteGuard {
  /** Called for each write, in order, before every attempt. If it returns false, the write is dropped and not counted. */
  admits(write: Write): Promise<boolean>;
  /** Called for a write that the store has not applied. */
  onSkip(write: Write): void;
}

/**
 * Returns a function that applies one batch of writes and counts them in `tally`.
 *
 * `commit` runs a transaction and returns whether its comparisons succeeded. If they failed, or a lease has expired, the
 * batch is retried key by key. A write that exceeds the request size limit is added to `oversized`, if that is provided.
 */
export function senderOf(
  commit: (txn: TxnRequest) => Promise<boolean>,
  tally: Tally,
  onProgress?: () => void,
  oversized?: Write[],
  guard?: WriteGuard,
): (batch: readonly Write[]) => Promise<void> {
  async function send(writes: readonly Write[]): Promise<void> {
    const batch: Write[] = [];
    for (const write of writes) if (guard === undefined || (await guard.admits(write))) batch.push(write);
    if (batch.length === 0) return;
    const outcome = await withinRate(() => commit(txnOf(batch))).catch((error: unknown) => {
      if (isRefused(error, "leaseNotFound")) return "expired" as const;
      if (oversized !== undefined && batch.length === 1 && isTooLarge(error)) return "oversized" as const;
      throw error;
    });
    if (outcome !== true && batch.length === 1) guard?.onSkip(batch[0]!);
    if (outcome === "oversized") oversized!.push(...batch);
    else if (outcome === true)
      for (const { value } of batch) tally[value === undefined ? "deletes" : "puts"]++;
    else if (batch.length === 1) tally.skip(batch[0]!.key, outcome || "modified");
    else for (const write of batch) await send([write]);
    onProgress?.();
  }
  return send;
}

/** Applies the writes in batches. The other parameters are those of {@link senderOf}. */
export function writeAll(writes: Many<Write>, ...rest: Parameters<typeof senderOf>): Promise<void> {
  return inBatches(writes, senderOf(...rest));
}

/**
 * Returns those of the protected `prefixes`, which are binary strings, under which `writes` would delete a key. These
 * need a confirmation, although the store itself requires it only for range deletes.
 */
export async function protectedAmong(prefixes: readonly string[], writes: Many<Write>): Promise<string[]> {
  let untouched = prefixes;
  const pace = pacer();
  for await (const { key, value, source } of prefixes.length === 0 ? [] : writes) {
    await pace();
    if (value !== undefined && source === undefined) continue;
    const deleted = toBinaryString(source?.key ?? key);
    untouched = untouched.filter((prefix) => !deleted.startsWith(prefix));
    if (untouched.length === 0) break;
  }
  return prefixes.filter((prefix) => !untouched.includes(prefix));
}

/**
 * Conditional writes, and their division into transactions of limited size.
 * The server and `keelson ctl` both use this, so it relies on nothing but etcd's transactions and error messages.
 */
import { create } from "@bufbuild/protobuf";
import { pacer } from "../../api/pacer";
import { toBinaryString } from "../../base/bytes";
import { messageOf } from "../../base/errors";
import { isRefused } from "../../client/within-rate";
import { Compare_CompareTarget, type TxnRequest, TxnRequestSchema } from "../../proto/gen/etcd/rpc_pb";

/** Limits for one transaction, within the defaults of --max-txn-ops and --max-request-bytes. */
export const batchKeysMax = 64;
export const batchBytesMax = 512 * 1024;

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

export const sizeOfAll = (writes: Iterable<Omit<Write, "base">>): number =>
  Iterator.from(writes).reduce((sum, write) => sum + sizeOf(write), 0);

/** Far above the request limit, gRPC rejects the message before the store sees it. */
export function isTooLarge(error: unknown): boolean {
  return isRefused(error, "requestTooLarge") || messageOf(error).includes("message larger than max");
}

/** Divides the items into batches. The limits may be lowered meanwhile. */
export async function* batchesOf<Item>(
  items: Many<Item>,
  sizeOfItem: (item: Item) => number,
  limits = { keysMax: batchKeysMax, bytesMax: batchBytesMax },
): AsyncGenerator<Item[]> {
  let [batch, bytes]: [Item[], number] = [[], 0];
  for await (const item of items) {
    const size = sizeOfItem(item);
    if (batch.length >= limits.keysMax || (batch.length > 0 && bytes + size > limits.bytesMax)) {
      yield batch;
      [batch, bytes] = [[], 0];
    }
    batch.push(item);
    bytes += size;
  }
  if (batch.length > 0) yield batch;
}

/** Passes the items to `send` in batches. A client cannot read the server's limits, so it learns them from errors. */
export async function inBatches<Item extends Omit<Write, "base">>(
  items: Many<Item>,
  send: (batch: readonly Item[]) => Promise<void>,
  limits = { keysMax: batchKeysMax, bytesMax: batchBytesMax },
): Promise<void> {
  for await (const batch of batchesOf(items, sizeOf, limits)) {
    try {
      await send(batch);
    } catch (error) {
      if (batch.length > 1 && isRefused(error, "tooManyOps")) limits.keysMax = Math.ceil(batch.length / 2);
      else if (batch.length > 1 && isTooLarge(error)) limits.bytesMax = sizeOfAll(batch) / 2;
      else throw error;
      await inBatches(batch, send, limits);
    }
  }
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

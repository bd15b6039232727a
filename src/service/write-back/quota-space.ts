/** Keeps a restore of keys or an undelete from exceeding the database quota, because the alarm would then stop all clients' writes. */
import { GrpcCode, StoreError } from "../../base/errors";
import { bytesOf, written } from "../../base/text/format";
import type { MemberWith } from "../../member/member";
import type { TxnRequest } from "../../proto/gen/etcd/rpc_pb";
import type { Commit, Space, Store } from "./store";

/** A large write leaves this share of the quota to other clients. */
const reservedShare = 0.05;
/** One commit can grow etcd's file by several megabytes, so at least this much is reserved, or a quarter of a smaller quota. */
const reservedBytesMin = 8 * 1024 ** 2;
/** Approximate storage overhead per revision of a key, in Keelson and in etcd. It dominates the size of small keys. */
const rowOverheadBytes = 128;

export const sizeText = (bytes: number): string => written(bytesOf(Math.max(0, Math.round(bytes))));
export const usableBytesOf = ({ quotaBytes, freeBytes }: Space): number =>
  freeBytes - Math.max(reservedShare * quotaBytes, Math.min(reservedBytesMin, quotaBytes / 4));

/** Whether a write needs a quota check before each batch. The factor leaves a margin, as the stored size can be twice `bytes`. */
export const isLarge = (bytes: number, space: Space | undefined): boolean =>
  space !== undefined && 4 * bytes > space.freeBytes;

export function spaceOf({
  state,
  space,
  options: { quotaBytes },
}: MemberWith<"space" | "state">): Space | undefined {
  if (quotaBytes < 0) return undefined;
  return { quotaBytes, freeBytes: quotaBytes - (state.sizes().inUseBytes - space.uncountedBytes) };
}

/** Estimates how much one write adds to the database. Even a delete adds a row, its tombstone. */
export const storedBytesOf = (keyAndValueBytes: number): number => keyAndValueBytes + rowOverheadBytes;

export function growthBytesOf({ success }: TxnRequest): number {
  let bytes = 0;
  for (const { request } of success)
    if (request.case === "requestPut")
      bytes += storedBytesOf(request.value.key.length + request.value.value.length);
    else if (request.case === "requestDeleteRange") bytes += storedBytesOf(request.value.key.length);
  return bytes;
}

/** Wraps `commit` with a check of the database quota, which is skipped until the bytes written approach the free space. */
export async function checkingSpace(commit: Commit, store: Pick<Store, "space">): Promise<Commit> {
  const spaceBefore = await store.space?.();
  let writtenBytes = 0;
  // Concurrent transactions are not yet reflected in the reported free space, so they are counted here.
  let inFlightBytes = 0;
  return async (txn) => {
    const bytes = growthBytesOf(txn);
    inFlightBytes += bytes;
    try {
      if (isLarge((writtenBytes += bytes), spaceBefore))
        requireSpace(txn, inFlightBytes, await store.space!());
      return await commit(txn);
    } finally {
      inFlightBytes -= bytes;
    }
  };
}

function requireSpace({ success }: TxnRequest, batchBytes: number, space: Space | undefined): void {
  if (space === undefined) return;
  // Deleting is how a full store gets space back, so it leaves only the smaller reserve.
  const onlyDeletes = success.every(({ request }) => request.case !== "requestPut");
  const usableBytes = onlyDeletes ? space.freeBytes - reservedShare * space.quotaBytes : usableBytesOf(space);
  if (batchBytes <= usableBytes) return;
  throw new StoreError(
    GrpcCode.resourceExhausted,
    `only ${sizeText(space.freeBytes)} of the database quota is free, and other clients need it; increase --quota-backend-bytes first`,
  );
}

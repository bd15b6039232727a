/** Keeps an undelete from exceeding the database quota, because the alarm would then stop all clients' writes. */
import { GrpcCode, StoreError } from "../../base/errors";
import { bytesOf, written } from "../../base/text/format";

export interface Space {
  readonly quotaBytes: number;
  /** How much the database may still grow. */
  readonly freeBytes: number;
}

/** A large undelete leaves this share of the quota to other clients. */
const reservedShare = 0.05;
/** One commit can grow etcd's file by several large values, so a small quota keeps this much, up to a quarter of it. */
const reservedBytesMin = 8 * 1024 ** 2;

const sizeText = (bytes: number): string => written(bytesOf(Math.max(0, Math.round(bytes))));
const usableBytesOf = ({ quotaBytes, freeBytes }: Space): number =>
  freeBytes - Math.max(reservedShare * quotaBytes, Math.min(reservedBytesMin, quotaBytes / 4));

/** Compression and overhead make the stored size uncertain, so a large undelete is checked before each batch. */
export const isLarge = (bytes: number, space: Space | undefined): boolean =>
  space !== undefined && 2 * bytes > space.freeBytes;

export function spaceNote(bytes: number, space: Space | undefined): string | undefined {
  if (space === undefined || !isLarge(bytes, space) || bytes <= usableBytesOf(space)) return undefined;
  return (
    `The keys have ${sizeText(bytes)}, but only ${sizeText(space.freeBytes)} of the database quota is free. The undelete stops ` +
    "before the store is full. To make space, increase --quota-backend-bytes, or compact and defragment before you confirm: " +
    "this preview has its own copy of the keys."
  );
}

export function requireSpace(batchBytes: number, space: Space | undefined): void {
  if (space === undefined || batchBytes <= usableBytesOf(space)) return;
  throw new StoreError(
    GrpcCode.resourceExhausted,
    `only ${sizeText(space.freeBytes)} of the database quota is free, and other clients need it; increase --quota-backend-bytes first`,
  );
}

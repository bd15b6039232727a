/** Splits long work, such as applying a large entry, into slices. Other work runs between two slices. */

/** Each slice may handle `keys` keys. `left` is how many the current slice may still handle. */
export interface Slice {
  readonly keys: number;
  left: number;
}

/** Work that may take several slices. */
export type Steps<Outcome> = Generator<undefined, Outcome, undefined>;

/** A slice ends once it has read about this many bytes of key-value records. */
export const sliceBytes = 1024 ** 2;
/** Number of keys handled between two checks of whether to yield. */
export const batchKeys = 256;

/** Counts work on `keys` keys and `bytes` bytes of records, and yields if the slice is used up. */
export function* spend(slice: Slice, keys: number, bytes = 0): Steps<void> {
  slice.left -= keys + Math.floor((bytes * slice.keys) / sliceBytes);
  if (slice.left > 0) return;
  yield undefined;
  slice.left = slice.keys;
}

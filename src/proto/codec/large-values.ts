/** Joins the small fields of an encoded message with its large values, which the writer has not copied. */
import type { Slab } from "../../base/slab";
import { marginBytes, takeMargins } from "./margins";

export interface LargeValue {
  readonly value: Uint8Array;
  /** How many bytes of the small fields come after the value. */
  readonly followingBytes: number;
}

/** `values` are in the order in which they were written, so the message's last one comes first. */
export function joinValues(
  small: Uint8Array,
  values: readonly LargeValue[],
  totalBytes: number,
  slab: Slab,
): Uint8Array {
  const inPlace = joinInPlace(small, values, totalBytes);
  if (inPlace !== undefined) return inPlace;
  const joined = slab.take(totalBytes);
  let at = 0;
  let from = 0;
  for (let i = values.length - 1; i >= 0; i--) {
    const { value, followingBytes } = values[i]!;
    const to = small.length - followingBytes;
    joined.set(small.subarray(from, to), at);
    joined.set(value, (at += to - from));
    at += value.length;
    from = to;
  }
  joined.set(small.subarray(from), at);
  return joined;
}

/**
 * Avoids copying the values if they lie in a received message whose bytes equal a part of the encoding. The rest of the
 * encoding is then written into that message's margins. Returns undefined if this is not possible. The received bytes
 * are compared with the encoding and never changed. So the result always equals what copying would produce, even if the
 * sender used unknown fields or another encoding, or if the decoded message was modified.
 */
function joinInPlace(
  small: Uint8Array,
  values: readonly LargeValue[],
  totalBytes: number,
): Uint8Array | undefined {
  const first = values.at(-1)!;
  const { buffer, byteOffset } = first.value;
  if (!takeMargins(buffer)) return undefined;
  const whole = new Uint8Array(buffer);
  const start = byteOffset - (small.length - first.followingBytes);
  if (start < 0 || start + totalBytes > whole.length) return undefined;
  const messageEnd = whole.length - marginBytes;
  let at = start;
  let from = 0;
  for (let i = values.length - 1; i >= -1; i--) {
    const next = i < 0 ? undefined : values[i];
    for (const to = small.length - (next?.followingBytes ?? 0); from < to; from++, at++) {
      if (at < marginBytes || at >= messageEnd) whole[at] = small[from]!;
      else if (whole[at] !== small[from]) return undefined;
    }
    if (next === undefined) break;
    if (next.value.buffer !== buffer || next.value.byteOffset !== at) return undefined;
    at += next.value.length;
  }
  return whole.subarray(start, at);
}

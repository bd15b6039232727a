/** Reads a key range from a query: the keys with a prefix, or from one key up to another. */
import { prefixRangeEnd } from "../base/bytes";
import { base64Parameter, either, textParameter } from "./parameters";
import { Problem } from "../transport/http/problem";

/** A key range as in etcd's requests. A `rangeEnd` of one zero byte means no upper bound. */
export interface KeyRangeBounds {
  readonly key: Uint8Array;
  readonly rangeEnd: Uint8Array;
  /** Whether the query limits the range at both ends. */
  readonly bounded: boolean;
}

/** The smallest key. As the end of a range it means no upper bound. */
const zero = Uint8Array.of(0);

export const rangeParameters = {
  prefix: textParameter("Keys that begin with this text."),
  prefix64: base64Parameter("Keys that begin with these bytes."),
  from: textParameter("Keys from this one on, itself included."),
  from64: base64Parameter("The same in base64url."),
  to: textParameter("Keys below this one.", { example: "z", whenEmpty: "bad-parameter" }),
  to64: base64Parameter("The same in base64url.", { example: "eg", whenEmpty: "bad-parameter" }),
} as const;

type RangeQuery = Partial<Record<keyof typeof rangeParameters, Uint8Array | undefined>>;

/** Reads a key range from query parameters. The default is all keys. Throws a Problem for invalid parameters. */
export function rangeOf(query: RangeQuery): KeyRangeBounds {
  const prefix = either(query, "prefix");
  const from = either(query, "from");
  const to = either(query, "to");
  if (prefix !== undefined) {
    if (from !== undefined || to !== undefined) {
      throw new Problem("bad-parameter", "Give a prefix, or from and to, not both.");
    }
    if (prefix.length === 0) return { key: zero, rangeEnd: zero, bounded: false };
    return { key: prefix, rangeEnd: prefixRangeEnd(prefix), bounded: true };
  }
  if (to?.length === 0) throw new Problem("bad-parameter", "`to` is empty: no key lies below it.");
  // Refuse `to` = "\0": the client means an empty range, but as `rangeEnd` it would mean no upper bound.
  if (to !== undefined && to.length === 1 && to[0] === 0) {
    throw new Problem("bad-parameter", "`to` is the smallest key: no key lies below it.");
  }
  return {
    key: from === undefined || from.length === 0 ? zero : from,
    rangeEnd: to ?? zero,
    bounded: from !== undefined && from.length > 0 && to !== undefined,
  };
}

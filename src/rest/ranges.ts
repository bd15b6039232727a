/** Reads a key range from a query or a body: the keys with a prefix, or from one key up to another. */
import { emptyBytes, prefixRangeEnd } from "../base/bytes";
import { base64Parameter, either, textParameter } from "./parameters";
import { Problem } from "../api/http/problem";
import { optionalBytes } from "../api/http/byte-fields";
import { alternativeFields, bytesProperties } from "./schemas";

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
  prefix: textParameter("Selects the keys with this prefix. Cannot be combined with `from` or `to`."),
  prefix64: base64Parameter("`prefix` in base64url."),
  from: textParameter("Start of the key range (inclusive)."),
  from64: base64Parameter("`from` in base64url."),
  to: textParameter("End of the key range (exclusive).", { example: "z", whenEmpty: "bad-parameter" }),
  to64: base64Parameter("`to` in base64url.", {
    example: "eg",
    whenEmpty: "bad-parameter",
  }),
} as const;

type RangeQuery = Partial<Record<keyof typeof rangeParameters, Uint8Array | undefined>>;

/** Reads a key range from query parameters. The default is all keys. Throws a Problem for invalid parameters. */
export function rangeOf(query: RangeQuery): KeyRangeBounds {
  const prefix = either(query, "prefix");
  const from = either(query, "from");
  const to = either(query, "to");
  if (prefix !== undefined) {
    if (from !== undefined || to !== undefined) {
      throw new Problem("bad-parameter", "Specify either prefix or from/to, not both.");
    }
    if (prefix.length === 0) return { key: zero, rangeEnd: zero, bounded: false };
    return { key: prefix, rangeEnd: prefixRangeEnd(prefix), bounded: true };
  }
  if (to?.length === 0) throw new Problem("bad-parameter", "The range is empty because `to` is empty.");
  // Refuse `to` = "\0": the client means an empty range, but as `rangeEnd` it would mean no upper bound.
  if (to !== undefined && to.length === 1 && to[0] === 0) {
    throw new Problem("bad-parameter", "The range is empty because `to` is the smallest possible key.");
  }
  return {
    key: from === undefined || from.length === 0 ? zero : from,
    rangeEnd: to ?? zero,
    bounded: from !== undefined && from.length > 0 && to !== undefined,
  };
}

type Keys = Pick<KeyRangeBounds, "key" | "rangeEnd">;

/** The query parameters of {@link keysOfQuery}. */
export const keysParameters = {
  key: textParameter("A single key. Cannot be combined with `prefix`, `from` or `to`.", {
    whenEmpty: "empty-key",
  }),
  key64: base64Parameter("`key` in base64url.", { whenEmpty: "empty-key" }),
  ...rangeParameters,
} as const;

/** The body fields of {@link keysOfBody}, and the options of their schema. */
export const keysProperties = {
  ...bytesProperties("key", "A single key"),
  ...bytesProperties("prefix", "A key prefix"),
  ...bytesProperties("from", "The start of a key range (inclusive)"),
  ...bytesProperties("to", "The end of a key range (exclusive)"),
};
const forms = [
  ["key", "key64"],
  ["prefix", "prefix64"],
  ["from", "from64", "to", "to64"],
];
export const keysRules = alternativeFields({ required: [forms.flat()], exclusive: forms });

function keysOf(
  field: (name: "key" | "prefix" | "from" | "to") => Uint8Array | undefined,
  kind: "bad-body" | "bad-parameter",
): Keys {
  const key = field("key");
  const range = { prefix: field("prefix"), from: field("from"), to: field("to") };
  const isRange = Object.values(range).some((bytes) => bytes !== undefined);
  if ((key !== undefined) === isRange)
    throw new Problem(kind, "Specify exactly one of key, prefix or from/to.");
  if (key?.length === 0) throw new Problem("empty-key", '"key" must not be empty.');
  if (key !== undefined) return { key, rangeEnd: emptyBytes };
  const { bounded: _, ...keys } = rangeOf(range);
  return keys;
}

/** Reads a single key, a prefix or a range. Exactly one of them is required. */
export function keysOfQuery(
  query: Partial<Record<keyof typeof keysParameters, Uint8Array | undefined>>,
): Keys {
  return keysOf((name) => either(query, name), "bad-parameter");
}

/** Like {@link keysOfQuery}, for a JSON object. */
export function keysOfBody(json: Readonly<Record<string, unknown>>): Keys {
  return keysOf((name) => optionalBytes(json, name), "bad-body");
}

/** Throws if the range ends at or before its start. */
export function checkNotEmpty({ key, rangeEnd }: Keys): void {
  const hasEnd = rangeEnd.length > 1 || (rangeEnd[0] ?? 0) !== 0;
  if (hasEnd && Buffer.compare(rangeEnd, key) <= 0)
    throw new Problem("bad-parameter", "The range is empty: `to` must sort after `from`.");
}

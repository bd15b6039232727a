/** The parameters in the URL of the key list: which keys it shows, and how. */
import { isUtf8 } from "node:buffer";
import { fromBinaryString, toBinaryString } from "../../../base/bytes";
import { Problem } from "../../../api/http/problem";
import { base64UrlDecode } from "../../../api/http/raw-target";
import type { Form } from "../../form";

import { address, type Query } from "../../query";
import type { Position } from "../../../service/browse/key-scanner";
import { searchBytesMax, type SearchText } from "../../../service/browse/key-search";

/** How many prefixes in the key tree may be expanded at the same time. */
export const openMax = 16;

type Parameters = Readonly<Record<string, string | number | bigint | Uint8Array | boolean | undefined>>;

const sorts = ["size", "version", "revision", "keys", "bytes"] as const;
/** Limits on the previous page positions stored in a URL. Every link that expands a prefix repeats those positions. */
const earlierMax = 20;
const earlierCharactersMax = 1_000;
const delimiterBytesMax = 64;
/** A breadcrumb repeats the prefix in its link, so the size of all of them grows with the square of their number. */
const levelsMax = 32;
/**
 * Links do not contain longer keys. A list of keys of a megabyte each would otherwise take seconds to render, and
 * browsers and proxies reject such URLs anyway.
 */
export const linkedBytesMax = 8 * 1024;
/** Stands for a longer key. It is not valid base64url, so it cannot be mistaken for another key. */
const tooLong = "too.long";

export interface KeyListUrl {
  readonly prefix: Uint8Array;
  /** Separates the levels of the tree. Empty for a flat list. */
  readonly delimiter: Uint8Array;
  readonly search: SearchText | undefined;
  /**
   * "keys" sorts the prefix's direct children by their number of keys, and "bytes" by their size. Any other order shows
   * a flat list of keys instead of the tree.
   */
  readonly sort: (typeof sorts)[number] | undefined;
  readonly ascending: boolean;
  /** Where this page of the list begins. */
  readonly from: Position | undefined;
  /** The start positions of the previous pages, nearest last. Needed because keys can only be listed forwards. */
  readonly earlier: readonly (Position | undefined)[];
  /** The prefixes that are expanded in the tree, so that their children are shown. */
  readonly open: readonly Uint8Array[];
  /** The revision to show. Undefined for the newest. */
  readonly revision: number | undefined;
}

const slash = Buffer.from("/");
const none = new Uint8Array(0);

export function keyTooLong(): Problem {
  return new Problem("unprocessable", "The console cannot open keys or prefixes longer than 8 KiB.", {
    fix: "Use keelson ctl or the REST API.",
  });
}

/** The bytes of a listed key. A key that is too long for a link loses its middle, which is not shown anyway. */
export function listedBytes(key: string): Uint8Array {
  const isLong = key.length > 2 * linkedBytesMax;
  return fromBinaryString(isLong ? key.slice(0, linkedBytesMax) + key.slice(-linkedBytesMax) : key);
}

/**
 * Reads a query parameter as bytes. For example, "k" is read from `?k=`, or from `?k64=` in base64url. Throws a Problem
 * for invalid base64url.
 */
export function queryBytes(query: Query, name: string): Uint8Array | undefined {
  const coded = query.text(`${name}64`);
  if (coded === undefined) return query.bytes(name);
  if (coded === tooLong) throw keyTooLong();
  const bytes = base64UrlDecode(coded);
  if (bytes === undefined) throw new Problem("bad-base64", `The parameter ${name}64 is not valid base64url.`);
  return bytes;
}

/** Decodes the hidden form field `${name}64` from base64url. Throws a Problem if the encoding is invalid. */
export function formBytes(form: Form, name: string): Uint8Array | undefined {
  const coded = form.text(`${name}64`);
  if (coded === undefined) return undefined;
  const bytes = base64UrlDecode(coded);
  if (bytes === undefined) throw new Problem("bad-base64", `The field ${name}64 is not valid base64url.`);
  return bytes;
}

/** Encodes bytes as a query parameter. Text is sent as `name`. Binary data is sent as `${name}64`, in base64url. */
export function parameter(name: string, bytes: Uint8Array | undefined): Parameters {
  if (bytes === undefined || bytes.length === 0) return {};
  return bytes.length <= linkedBytesMax && isUtf8(bytes) && !bytes.includes(0)
    ? { [name]: bytes }
    : { [`${name}64`]: linkedKey(bytes) };
}

/** Encodes a key or prefix in base64url, for a link or a check box in a list. */
export function linkedKey(bytes: Uint8Array): string {
  return bytes.length > linkedBytesMax ? tooLong : base64Url(bytes);
}

export function base64Url(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString("base64url");
}

/** Reads the search text and options from the URL. Undefined if the text is blank; throws a Problem if too long. */
export function searchOf(query: Query): SearchText | undefined {
  const text = toBinaryString(queryBytes(query, "find") ?? none);
  if (text.length > searchBytesMax)
    throw new Problem("bad-parameter", `The search text must not exceed ${searchBytesMax} bytes.`);
  return /^ *$/.test(text)
    ? undefined
    : { text, inValues: query.has("values"), matchCase: query.has("case") };
}

export function searchParameters(search: SearchText | undefined): Parameters {
  return search === undefined
    ? {}
    : {
        ...parameter("find", fromBinaryString(search.text)),
        values: search.inValues,
        case: search.matchCase,
      };
}

/** The prefix in a URL. Empty for all keys. */
export function prefixOf(query: Query): Uint8Array {
  return queryBytes(query, "prefix") ?? none;
}

/** The URL of the tree of keys below a prefix. */
export function prefixHref(prefix: Uint8Array, revision?: number): string {
  return address("/ui/keys", { ...parameter("prefix", prefix), rev: revision });
}

/** Appends query parameters to a URL, which may already have a query. */
export function withParameters(href: string, more: Parameters): string {
  return href + address("", more).replace("?", href.includes("?") ? "&" : "?");
}

/**
 * Parses the URL parameters of the key list. `revision` is passed in separately, because the URL may give a time that
 * must first be resolved to a revision.
 */
export function listUrlOf(query: Query, revision: number | undefined): KeyListUrl {
  const from = queryBytes(query, "from");
  const delimiter = query.has("delimiter") ? query.bytes("delimiter")! : slash;
  if (delimiter.length > delimiterBytesMax)
    throw new Problem("bad-parameter", `The separator must not exceed ${delimiterBytesMax} bytes.`);
  return {
    prefix: prefixOf(query),
    delimiter: query.text("view") === "flat" ? none : delimiter,
    search: searchOf(query),
    sort: sorts.find((name) => name === query.text("sort")),
    ascending: query.has("ascending"),
    from: from && { key: toBinaryString(from), rank: Number(query.text("rank")) || 0 },
    earlier: query.all("earlier").slice(-earlierMax).map(positionOf),
    open: query
      .allBytes("open")
      .map((coded) => base64UrlDecode(Buffer.from(coded).toString("latin1")))
      .filter((bytes) => bytes !== undefined)
      .slice(0, openMax),
    revision,
  };
}

/**
 * The URL of the key list at `listUrl`, with `change` applied. It leads to the first page with the tree collapsed, unless
 * `change` sets `from` or `open`.
 */
export function keysHref(listUrl: KeyListUrl, change: Partial<KeyListUrl> = {}): string {
  const base =
    "from" in change || "open" in change ? listUrl : { ...listUrl, from: undefined, earlier: [], open: [] };
  const { prefix, delimiter, search, sort, ascending, from, earlier, open, revision } = {
    ...base,
    ...change,
  };
  const href = address("/ui/keys", {
    ...parameter("prefix", prefix),
    ...(delimiter.length === 0
      ? { view: "flat" }
      : Buffer.from(delimiter).equals(slash)
        ? {}
        : { delimiter }),
    ...searchParameters(search),
    sort,
    ascending: sort !== undefined && ascending,
    ...parameter("from", from && fromBinaryString(from.key)),
    rank: from?.rank || undefined,
    ...(revision === undefined ? {} : { rev: revision }),
  });
  const lists = [
    ...positionTexts(earlier).map((text) => ({ earlier: text })),
    ...open.map((one) => ({ open: linkedKey(one) })),
  ];
  return lists.reduce<string>(withParameters, href);
}

/** Encodes as many of the most recent positions as fit in a URL. The first page is encoded as an empty string. */
function positionTexts(positions: KeyListUrl["earlier"]): string[] {
  const texts = positions
    .slice(-earlierMax)
    .map((one) => (one === undefined ? "" : `${base64Url(fromBinaryString(one.key))}~${one.rank}`));
  while (texts.join("").length > earlierCharactersMax) texts.shift();
  return texts;
}

function positionOf(text: string): Position | undefined {
  const [coded = "", rank] = text.split("~");
  const key = base64UrlDecode(coded);
  return key?.length ? { key: toBinaryString(key), rank: Number(rank) || 0 } : undefined;
}

/** The URL of a key's page, or of one of its subpages. */
export function keyHref(
  key: Uint8Array,
  page: "" | "/history" | "/edit" | "/restore" | "/delete" | "/value" = "",
  more: Parameters = {},
): string {
  return address(`/ui/key${page}`, { ...parameter("k", key), ...more });
}

/** Reads the key from the URL. Throws a Problem when it is missing. */
export function keyOf(query: Query): Uint8Array {
  const key = queryBytes(query, "k");
  if (key === undefined || key.length === 0)
    throw new Problem("empty-key", "The URL does not specify a key.");
  return key;
}

/** The breadcrumbs of a prefix: "a/b/c" gives "a/", "a/b/" and "a/b/c". */
export function levelsOf({ prefix, delimiter }: KeyListUrl): Uint8Array[] {
  if (delimiter.length === 0) return prefix.length === 0 ? [] : [prefix];
  const text = toBinaryString(prefix);
  const mark = toBinaryString(delimiter);
  const levels: Uint8Array[] = [];
  for (let at = text.indexOf(mark); at !== -1; at = text.indexOf(mark, at + mark.length)) {
    levels.push(prefix.subarray(0, at + mark.length));
  }
  if ((levels.at(-1)?.length ?? 0) < prefix.length) levels.push(prefix);
  return levels.slice(-levelsMax);
}

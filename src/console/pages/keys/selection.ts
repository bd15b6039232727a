/** Reads a selection of keys from a URL or form, and describes it. */
import { emptyBytes, fromBinaryString, toBinaryString } from "../../../base/bytes";
import type { Selection, Targets } from "../../../bulk/selection";
import { Problem } from "../../../api/http/problem";
import { base64UrlDecode } from "../../../api/http/raw-target";
import { address, type Query } from "../../query";
import { plainLine } from "../../../values/visible";
import { base64Url, parameter, prefixOf, queryBytes, searchOf, searchParameters } from "./list-url";

const targetsMax = 100;

function decoded(all: readonly Uint8Array[]): string[] {
  if (all.length > targetsMax)
    throw new Problem("unprocessable", `Select at most ${targetsMax} keys or prefixes at a time.`);
  return [
    ...new Set(
      all.map((coded) => {
        const bytes = base64UrlDecode(toBinaryString(coded));
        if (bytes === undefined) throw new Problem("bad-base64", "A key or prefix is not valid base64url.");
        return toBinaryString(bytes);
      }),
    ),
  ];
}

/** Reads the ticked keys and prefixes from a form or URL. Drops any that lie below another ticked prefix. */
export function targetsOf(fields: Pick<Query, "allBytes">): Targets {
  const texts = decoded(fields.allBytes("prefix64"));
  const kept = texts.filter((one) => !texts.some((other) => other !== one && one.startsWith(other)));
  return {
    keys: decoded(fields.allBytes("k64"))
      .filter((key) => !kept.some((prefix) => key.startsWith(prefix)))
      .map(fromBinaryString),
    prefixes: kept.map(fromBinaryString),
  };
}

export function selectionOf(query: Query): Selection {
  if (!query.has("below64")) return { prefix: prefixOf(query), search: searchOf(query) };
  const prefix = queryBytes(query, "below") ?? emptyBytes;
  const ticked = targetsOf(query);
  if (
    [...ticked.keys, ...ticked.prefixes].some(
      (one) => !toBinaryString(one).startsWith(toBinaryString(prefix)),
    )
  ) {
    throw new Problem("bad-parameter", "A selected key does not start with the listed prefix.");
  }
  return { prefix, ticked };
}

/** Encodes a selection as a query string. The inverse of {@link selectionOf}. */
export function selectionQuery({ prefix, search, ticked }: Selection): string {
  if (ticked === undefined)
    return address("", { ...parameter("prefix", prefix), ...searchParameters(search) }).slice(1) || "prefix=";
  return [
    `below64=${base64Url(prefix)}`,
    ...ticked.keys.map((key) => `k64=${base64Url(key)}`),
    ...ticked.prefixes.map((one) => `prefix64=${base64Url(one)}`),
  ].join("&");
}

/** Describes a selection in words, for example: keys under app/ with “blue” in key or value. */
export function selectionText({ prefix, search, ticked }: Selection): string {
  if (ticked?.keys.length === 1 && ticked.prefixes.length === 0) return plainLine(ticked.keys[0]!);
  const below = prefix.length === 0 ? "" : ` under ${plainLine(prefix)}`;
  if (search === undefined) return `${ticked === undefined ? "all" : "the selected"} keys${below}`;
  return `keys${below} with “${plainLine(fromBinaryString(search.text))}” in ${search.inValues ? "the key or value" : "the key"}`;
}

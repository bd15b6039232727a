/**
 * A selection is the set of keys that an action works on. It is either all keys with a prefix, the results of a search,
 * or individual keys and prefixes.
 */
import { pacer } from "../api/pacer";
import { fromBinaryString, toBinaryString } from "../base/bytes";
import { countOf } from "../base/text/format";
import type { KeyValue } from "../proto/gen/etcd/kv_pb";
import { type Found, prefixBounds } from "../service/browse/key-scanner";
import type { SearchText } from "../service/browse/key-search";
import { Problem } from "../api/http/problem";
import { countKeys, getKey, oneKey, prefixRange, type Range, type ServiceAccess } from "./store";
import { keysOf } from "./stream";

/** The most keys that are copied, renamed or reverted at a time. */
export const selectedKeysMax = 200_000;

/** The keys to act on. Each item of `prefixes` stands for all keys with that prefix. */
export interface Targets {
  readonly keys: readonly Uint8Array[];
  readonly prefixes: readonly Uint8Array[];
}

export interface Selection {
  /** The prefix that all selected keys share. */
  readonly prefix: Uint8Array;
  readonly search?: SearchText | undefined;
  readonly ticked?: Targets;
}

export function rangesOf({ keys, prefixes }: Targets): Range[] {
  return [...keys.map(oneKey), ...prefixes.map(prefixRange)];
}

/** The ranges that contain the selected keys. */
export function selectedRanges({ prefix, ticked }: Selection): Range[] {
  return ticked === undefined ? [prefixRange(prefix)] : rangesOf(ticked);
}

/** Runs the selection's search at revision `at`. The scanner caches the scan unless `rowsMax` exceeds 100. */
export function hitsOf(
  { services, call }: ServiceAccess,
  { prefix, search }: Selection,
  at: number,
  rowsMax = 100,
  effortMs = Infinity,
): Promise<Found> {
  return services.browser.scans.search(
    { bounds: prefixBounds(toBinaryString(prefix)), search, at, rowsMax },
    effortMs,
    call,
  );
}

/**
 * Counts the selected keys. A search is counted at `revision`. Any other selection is counted at the current revision.
 */
export async function countSelected(
  access: ServiceAccess,
  selection: Selection,
  revision: number,
): Promise<number> {
  if (selection.search !== undefined) return (await hitsOf(access, selection, revision)).hits;
  let count = 0;
  for (const range of selectedRanges(selection)) count += await countKeys(access, range);
  return count;
}

export function tooManyKeys(): Problem {
  return new Problem("unprocessable", `This operation is limited to ${countOf(selectedKeysMax)} keys.`, {
    fix: "Repeat it for smaller prefixes.",
  });
}

export async function* selectedKeys(
  access: ServiceAccess,
  selection: Selection,
  revision: number,
): AsyncGenerator<KeyValue, void> {
  if (selection.search === undefined) {
    for (const range of selectedRanges(selection)) yield* keysOf(access, range, revision);
    return;
  }
  const { items, next } = await hitsOf(access, selection, revision, selectedKeysMax);
  if (next !== undefined) throw tooManyKeys();
  const pace = pacer();
  for (const { key } of items) {
    await pace();
    yield (await getKey(access, fromBinaryString(key), revision)).kv!;
  }
}

/** Compares keys at two points in history, reading both page by page in key order. */
import { prefixRange, type Range } from "../../bulk/store";
import { pagesOf } from "../../client/pages";
import type { KeyValue } from "../../proto/gen/etcd/kv_pb";
import type { MomentKeysJson } from "../../rest/operations/moments";
import { isSame, pairsOf } from "../../service/write-back/revert";
import { bytesOf } from "../framework/byte-text";
import { bytesIn } from "../json-bytes";
import { badArguments } from "./failure";
import { type Point, pointAt } from "./history-point";
import { getJson, restClientOf } from "./rest";
import type { Session } from "./session";

const reportedKeys = 16;

export type Pair = Pick<KeyValue, "key" | "value" | "createRevision" | "modRevision" | "version" | "lease">;

/** One key, or all keys with a prefix. */
export interface Scope {
  readonly name: string;
  readonly isPrefix: boolean;
}

export interface Change {
  readonly type: "added" | "changed" | "deleted";
  readonly key: Uint8Array;
  readonly before: Pair | undefined;
  readonly after: Pair | undefined;
}

export function rangeOf({ name, isPrefix }: Scope): Range {
  return isPrefix ? prefixRange(bytesOf(name)) : { key: bytesOf(name), rangeEnd: bytesOf("") };
}

/** Resolves `--rev A..B`. Without B, the second point is the current revision. */
export async function pointsOf(session: Session, scope: Scope): Promise<readonly [from: Point, to: Point]> {
  const points = session.line.text("rev");
  if (points === "") throw badArguments('--rev is required, as in --rev 812 or --rev "5 min ago"');
  const [first = "", last = "", more] = points.split("..");
  if (/^0*$/.test(first) || /^0+$/.test(last) || more !== undefined)
    throw badArguments("--rev must be A or A..B, where A and B are revisions, times or moment names");
  const from = await pointAt(session, first, "--rev");
  if (last !== "") return [from, await pointAt(session, last, "--rev")];
  const { header } = await session.call("range", { key: rangeOf(scope).key, countOnly: true });
  return [from, { revision: header!.revision }];
}

export async function* keysOfMoment(
  session: Session,
  { name, isPrefix }: Scope,
  moment: string,
): AsyncGenerator<Pair> {
  const rest = await restClientOf(session);
  const prefix = bytesOf(name);
  const path =
    `/moments/${encodeURIComponent(moment)}/keys?prefix64=${prefix.toString("base64url")}&limit=${isPrefix ? 1000 : 1}` as const;
  let cursor: string | undefined = "";
  while (cursor !== undefined) {
    const page: MomentKeysJson = await getJson(
      rest,
      cursor === "" ? path : `${path}&cursor=${cursor}`,
      "--rev",
    );
    for (const json of page.keys) {
      const key = bytesIn(json, "key");
      if (!isPrefix && !key.equals(prefix)) return;
      yield {
        key,
        createRevision: BigInt(json.createRevision),
        modRevision: BigInt(json.modRevision),
        version: BigInt(json.version),
        value: bytesIn(json, "value"),
        lease: BigInt.asIntN(64, BigInt(`0x${json.lease ?? 0}`)),
      };
    }
    cursor = isPrefix ? page.cursor : undefined;
  }
}

/** `onCount` receives the number of keys, unless they are read from a moment. */
export async function* keysAt(
  session: Session,
  scope: Scope,
  { revision, moment }: Point,
  onCount?: (count: number) => void,
): AsyncGenerator<Pair, undefined> {
  if (moment !== undefined) return void (yield* keysOfMoment(session, scope, moment));
  let isFirst = true;
  for await (const { kvs, count } of pagesOf(
    await session.client(),
    { ...rangeOf(scope), revision },
    session.limited,
  )) {
    if (isFirst) onCount?.(Number(count));
    isFirst = false;
    yield* kvs;
  }
}

/** Yields the keys that were added or deleted, or whose value or lease has changed. */
export async function* changesBetween(
  session: Session,
  scope: Scope,
  [from, to]: readonly [Point, Point],
  report: (done: number, total: number) => void,
): AsyncGenerator<Change, undefined> {
  let [done, total] = [0, 0];
  async function* counted(point: Point): AsyncGenerator<Pair, undefined> {
    for await (const pair of keysAt(session, scope, point, (count) => (total += count))) {
      // The keys of a moment are not counted in advance, so they do not count as progress.
      if (point.moment === undefined && ++done % reportedKeys === 0) report(done, total);
      yield pair;
    }
  }
  for await (const pair of pairsOf(counted(from), counted(to))) {
    if (!isSame(pair.before, pair.after))
      yield { type: !pair.before ? "added" : !pair.after ? "deleted" : "changed", ...pair };
  }
}

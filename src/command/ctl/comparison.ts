/** Compares keys at two points in history, in key order. */
import { create } from "@bufbuild/protobuf";
import { prefixRange, type Range } from "../../bulk/store";
import { pagesOf } from "../../client/pages";
import { type KeyValue, KeyValueSchema } from "../../proto/gen/etcd/kv_pb";
import type { MomentKeysJson } from "../../rest/operations/moments";
import { isSame, pairsOf } from "../../service/write-back/revert";
import { base64Of, bytesOf } from "../framework/byte-text";
import { bytesIn } from "../json-bytes";
import { badArguments } from "./failure";
import { type Point, pointAt } from "./history-point";
import { getJson, requestIfServed } from "./rest";
import type { Session } from "./session";

const reportedKeys = 16;
/** The first page is small, because it is wasted effort if all keys differ. */
const firstPageKeys = 128;
const pageKeys = 1_000;
/** Range reads are faster than `GET /keys/diff` if at least one in this many keys differs. */
const keysPerChangeMax = 8;
/** The number of keys that are sampled with range reads before the method is chosen again. */
const probedKeys = 60;

export type Pair = Pick<KeyValue, "key" | "value" | "createRevision" | "modRevision" | "version" | "lease">;

type Points = readonly [from: Point, to: Point];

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
export async function pointsOf(session: Session, scope: Scope): Promise<Points> {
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

/** Reads a key in a REST response. The value is empty if the response omits it. */
export function pairOf(json: MomentKeysJson["keys"][number]): Pair {
  return {
    key: bytesIn(json, "key"),
    createRevision: BigInt(json.createRevision),
    modRevision: BigInt(json.modRevision),
    version: BigInt(json.version),
    value: bytesIn(json, "value"),
    lease: BigInt.asIntN(64, BigInt(`0x${json.lease ?? 0}`)),
  };
}

export async function* keysOfMoment(
  session: Session,
  { name, isPrefix }: Scope,
  moment: string,
): AsyncGenerator<Pair> {
  const prefix = bytesOf(name);
  const path =
    `/moments/${encodeURIComponent(moment)}/keys?prefix64=${prefix.toString("base64url")}&limit=${isPrefix ? 1000 : 1}` as const;
  let cursor: string | undefined = "";
  while (cursor !== undefined) {
    const page: MomentKeysJson = await getJson(
      session,
      cursor === "" ? path : `${path}&cursor=${cursor}`,
      "--rev",
    );
    for (const json of page.keys) {
      const pair = pairOf(json);
      if (!isPrefix && !prefix.equals(pair.key)) return;
      yield pair;
    }
    cursor = isPrefix ? page.cursor : undefined;
  }
}

/** Yields the keys from `start` on. `onCount` receives their number, unless they are read from a moment. */
export async function* keysAt(
  session: Session,
  scope: Scope,
  { revision, moment }: Point,
  onCount?: (count: number) => void,
  start = rangeOf(scope).key,
): AsyncGenerator<Pair, undefined> {
  if (moment !== undefined) return void (yield* keysOfMoment(session, scope, moment));
  let isFirst = true;
  for await (const { kvs, count } of pagesOf(
    await session.client(),
    { ...rangeOf(scope), key: start, revision },
    session.limited,
  )) {
    if (isFirst) onCount?.(Number(count));
    isFirst = false;
    yield* kvs;
  }
}

function changeOf(key: Uint8Array, before: Pair | undefined, after: Pair | undefined): Change {
  return { type: !before ? "added" : !after ? "deleted" : "changed", key, before, after };
}

interface Page {
  readonly changes: readonly Change[];
  readonly next: Uint8Array | undefined;
}

/** One page of the changes from `start` on, which the member finds in its key index. Undefined if it cannot. */
async function askMember(
  session: Session,
  { name }: Scope,
  [from, to]: Points,
  start: Uint8Array,
  limit: number,
): Promise<Page | undefined> {
  const isReversed = to.revision < from.revision;
  const [earlier, later] = isReversed ? [to.revision, from.revision] : [from.revision, to.revision];
  const keys = `prefix64=${base64Of(name)}&start64=${Buffer.from(start).toString("base64url")}`;
  const path = `/keys/diff?from=${earlier}&to=${later}&limit=${limit}&${keys}` as const;
  const page = await requestIfServed(session, { method: "GET", path });
  if (page?.changes === undefined) return undefined;
  const changes = page.changes.map((json) => {
    const [old, now] = [json.before, json.after].map((side) => side && create(KeyValueSchema, pairOf(side)));
    return changeOf(bytesIn(json, "key"), isReversed ? now : old, isReversed ? old : now);
  });
  return { changes, next: page.next64 === undefined ? undefined : bytesIn(page, "next") };
}

/**
 * Yields the keys that were added or deleted, or whose value or lease has changed.
 *
 * The member skips unchanged keys, but a range read costs less per key. So after each page from the member, both sides
 * are read for as long as many keys differ. They are read to the end for etcd, and for a compacted moment, which has
 * no index.
 */
export async function* changesBetween(
  session: Session,
  scope: Scope,
  points: Points,
  report: (done: number, total: number) => void,
): AsyncGenerator<Change, undefined> {
  let asks = scope.isPrefix && points.every(({ moment }) => moment === undefined);
  let [done, total] = [0, 0];
  async function* counted(point: Point, start: Uint8Array): AsyncGenerator<Pair, undefined> {
    for await (const pair of keysAt(session, scope, point, (count) => (total += count), start)) {
      // The keys of a moment are not counted in advance, so they do not count as progress.
      if (point.moment === undefined && ++done % reportedKeys === 0) report(done, total);
      yield pair;
    }
  }
  let start: Uint8Array | undefined = rangeOf(scope).key;
  for (let limit = firstPageKeys; start !== undefined; limit = pageKeys) {
    const page: Page | undefined = asks ? await askMember(session, scope, points, start, limit) : undefined;
    asks = page !== undefined;
    yield* page?.changes ?? [];
    const rest: Uint8Array | undefined = page === undefined ? start : page.next;
    if (rest === undefined) return;
    // Each key costs one credit, and each change adds some. At zero, changes are sparse, so the member is asked again.
    let credit = probedKeys;
    [start, total] = [undefined, done];
    for await (const pair of pairsOf(counted(points[0], rest), counted(points[1], rest))) {
      if (asks && credit-- === 0) {
        start = pair.key;
        break;
      }
      if (isSame(pair.before, pair.after)) continue;
      credit = Math.min(credit + keysPerChangeMax, pageKeys);
      yield changeOf(pair.key, pair.before, pair.after);
    }
  }
}

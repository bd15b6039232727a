/**
 * Reads and compares keys at two revisions, called the "sides": `before` and `after`. A compacted revision can be a
 * side only if it was saved as a moment, which is a named revision that survives compaction.
 */
import { pacer } from "../api/pacer";
import { fromBinaryString, toBinaryString } from "../base/bytes";
import { refuse } from "../base/errors";
import type { KeyValue } from "../proto/gen/etcd/kv_pb";
import { remember } from "../service/auth/remember";
import { type ChangeKind, prefixBounds, type Progress } from "../service/browse/key-scanner";
import { isSame, pairsOf } from "../service/write-back/revert";
import type { ApiServices } from "../service/services";
import { type PointContext, resolvePoint, resolveReadablePoint } from "../service/browse/history-point";
import { Problem } from "../api/http/problem";
import { plainLine } from "../values/visible";
import { getKey, oneKey, prefixRange, type Range, type ServiceAccess } from "./store";
import { keysOf } from "./stream";

const cachedMergesMax = 32;
/** Also limits a call by its number of keys, so that a large comparison reports progress even on a fast machine. */
const keysPerEffortMs = 100;
const momentPageKeys = 500;
const heldBytesMax = 64 * 1024 ** 2;

export interface Side {
  readonly revision: number;
  /** Set only if `revision` was compacted. Names the moment (a saved revision) from which the keys are read instead. */
  readonly moment?: string;
}

export interface Sides {
  readonly prefix: Uint8Array;
  readonly before: Side;
  readonly after: Side;
}

interface Difference {
  readonly key: string;
  readonly kind: ChangeKind;
  /** Caches the key's KeyValue at `before`, if the comparison has already read it. Reading it again would be slow. */
  readonly old?: KeyValue | undefined;
}

export interface Differences extends Progress {
  /** Set instead of `share` if a side is a moment, whose keys cannot be counted in advance. */
  readonly keysRead?: number;
  readonly counts: Readonly<Record<ChangeKind, number>>;
  readonly items: readonly Difference[];
  readonly next: { readonly key: string } | undefined;
}

/** Resolves a revision, a time or a moment's name. "now" becomes `nowRevision`, if that is set. */
export async function sideOf(
  context: PointContext,
  prefix: Uint8Array,
  text: string,
  nowRevision?: number,
): Promise<Side | Problem> {
  const readable = await resolveReadablePoint(context, text);
  if (!(readable instanceof Problem))
    return { revision: readable.isNow ? (nowRevision ?? readable.revision) : readable.revision };
  const point = await resolvePoint(context, text);
  const moment = point instanceof Problem ? undefined : point.moment;
  if (moment === undefined || moment.lost) return readable;
  if (toBinaryString(prefix).startsWith(moment.prefix))
    return { revision: moment.revision, moment: moment.name };
  const retained = plainLine(fromBinaryString(moment.prefix));
  return new Problem("compacted", `This moment retains only the keys under ${retained}.`, {
    fix: `Specify a prefix that starts with ${retained}.`,
  });
}

export async function keyAt(
  access: ServiceAccess,
  { revision, moment }: Side,
  key: Uint8Array,
): Promise<KeyValue | undefined> {
  if (moment === undefined) return (await getKey(access, key, revision)).kv;
  return (await access.services.moments.range(moment, { ...oneKey(key), limit: 1 }, access.call)).kvs[0];
}

/** Returns a key's KeyValue on the `before` side. Uses `old` if it is set, and otherwise reads the key. */
export async function oldOf(
  access: ServiceAccess,
  before: Side,
  { key, kind, old }: Partial<Difference> & { readonly key: string },
): Promise<KeyValue | undefined> {
  return kind === "created" ? undefined : (old ?? keyAt(access, before, fromBinaryString(key)));
}

export async function* keysAt(
  access: ServiceAccess,
  { revision, moment }: Side,
  range: Range,
): AsyncGenerator<KeyValue, undefined> {
  if (moment === undefined) return void (yield* keysOf(access, range, revision));
  for (let { key } = range; ;) {
    const { kvs, more } = await access.services.moments.range(
      moment,
      { ...range, key, limit: momentPageKeys },
      access.call,
    );
    yield* kvs;
    if (!more) return;
    key = fromBinaryString(`${toBinaryString(kvs.at(-1)!.key)}\0`);
  }
}

/** Counts all keys that differ between the sides. Lists up to `rowsMax` of them, beginning at the key `start`. */
export function differencesOf(
  access: ServiceAccess,
  sides: Sides,
  start: string,
  rowsMax: number,
  effortMs: number,
): Promise<Differences> {
  const { prefix, before, after } = sides;
  if (before.moment !== undefined) return merged(access, sides, start, rowsMax, effortMs);
  const question = {
    bounds: prefixBounds(toBinaryString(prefix)),
    before: before.revision,
    at: after.revision,
    from: { rank: 0, key: start },
    rowsMax,
  };
  return access.services.browser.scans.compare(question, effortMs, access.call);
}

/** A comparison that reads all keys. `resumeAt` is the first key that has not been compared yet. */
interface Merge extends Omit<Differences, "next"> {
  readonly resumeAt: Uint8Array;
  readonly keysRead: number;
}

const mergesByServices = new WeakMap<ApiServices, Map<string, Merge>>();

/**
 * Compares the two sides by reading all their keys. This is needed when `before` is a compacted revision, which the key
 * index no longer covers. If `effortMs` runs out, the result is partial, and repeating the call resumes the comparison.
 */
async function merged(
  access: ServiceAccess,
  sides: Sides,
  start: string,
  rowsMax: number,
  effortMs: number,
): Promise<Differences> {
  const { services, call } = access;
  const { key, rangeEnd } = prefixRange(sides.prefix);
  // Cached results are shared between users and bypass the checks of a read, so the permission is checked here.
  if (!services.rights.of(call).read(key, rangeEnd)) throw refuse("permissionDenied");
  const merges = mergesByServices.getOrInsert(services, new Map());
  const name = JSON.stringify([toBinaryString(sides.prefix), sides.before, sides.after, start, rowsMax]);
  const isResumable = effortMs !== Infinity;
  const counts = { created: 0, changed: 0, deleted: 0 };
  let merge = (isResumable && merges.get(name)) || {
    done: false,
    share: 0,
    keysRead: 0,
    counts,
    items: [],
    resumeAt: key,
  };
  if (!merge.done) merge = await continued(access, sides, merge, start, rowsMax, effortMs);
  if (isResumable) remember(merges, cachedMergesMax, name, merge);
  return { ...merge, items: merge.items.slice(0, rowsMax), next: merge.items[rowsMax] };
}

/** Does not change `merge`, because two requests may continue it at the same time. */
async function continued(
  access: ServiceAccess,
  { prefix, before, after }: Sides,
  merge: Merge,
  start: string,
  rowsMax: number,
  effortMs: number,
): Promise<Merge> {
  const [counts, items] = [{ ...merge.counts }, [...merge.items]];
  const rest = { ...prefixRange(prefix), key: merge.resumeAt };
  let { keysRead } = merge;
  // A resumable comparison is cached, so it must hold no values. Starting above the limit ensures that.
  let heldBytes = effortMs === Infinity ? 0 : Infinity;
  const pace = pacer();
  const untilMs = performance.now() + effortMs;
  const untilKeys = keysRead + effortMs * keysPerEffortMs;
  for await (const { key, before: old, after: now } of pairsOf(
    keysAt(access, before, rest),
    keysAt(access, after, rest),
  )) {
    if (keysRead >= untilKeys || (keysRead > merge.keysRead && performance.now() >= untilMs))
      return { ...merge, keysRead, counts, items, resumeAt: new Uint8Array(key) };
    keysRead++;
    if (!isSame(old, now)) {
      const kind = now === undefined ? "deleted" : old === undefined ? "created" : "changed";
      const text = toBinaryString(key);
      counts[kind]++;
      if (text >= start && items.length <= rowsMax) {
        const holds = old !== undefined && (heldBytes += old.value.length) <= heldBytesMax;
        items.push({ key: text, kind, old: holds ? old : undefined });
      }
    }
    await pace();
  }
  return { ...merge, done: true, share: 1, keysRead, counts, items };
}

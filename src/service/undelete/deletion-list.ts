/** Groups the removals of the retained history into deletions, and picks those that look most like accidents. */
import type { Revision } from "../../base/ids";
import type { Writer } from "../../state/history/writers";
import { hidesStartOfDeletion, isContainer, isPod, isPruned } from "../../values/kubernetes/deletion-rules";
import { containerKeysOf, folderOf, lastSegmentOf } from "../../values/kubernetes/key-paths";
import { namespaceType } from "../../values/kubernetes/stored-object";
import { Period, writerNameOf } from "./periods";
import type { Removal } from "./removals";
import { boundsOf, type Target, undeleteCommandOf } from "./target";

export interface ListedDeletion {
  readonly target: Target;
  /** The revision just before the deletion began. */
  readonly revision: Revision;
  readonly timeMs: number | undefined;
  readonly writer: Writer | undefined;
  /** Includes contents and dependents, but not pods, events and the like. */
  readonly keys: number;
  /** The number of deleted keys that have not been recreated. */
  readonly missing: number;
  /** False if the target alone selects a later deletion, so that `revision` must be specified too. */
  readonly isLatest: boolean;
  /** True if encryption hides when the deletion began. `revision` and `timeMs` are then those of its end. */
  readonly needsTime: boolean;
}

type Pace = () => Promise<void>;

type Count = Pick<Removal, "keys" | "missing">;

interface Group extends Count {
  readonly target: Target;
  readonly first: Removal;
}

const none: Count = { keys: 0, missing: 0 };
const sum = (a: Count, b: Count): Count => ({ keys: a.keys + b.keys, missing: a.missing + b.missing });

/** Up to this many owners that were deleted together get a row each. More share the row of their prefix. */
const separateOwnersMax = 3;

export function listedCommandOf({
  target,
  revision,
  isLatest,
  needsTime,
}: ListedDeletion): string | undefined {
  return undeleteCommandOf(
    target,
    needsTime ? ["--to-time TIME"] : isLatest ? [] : [`--to-revision ${revision}`],
  );
}

/** Returns the `rowsMax` largest deletions, newest first, and how many there are. `removals` are newest first. */
export async function listDeletions(
  removals: readonly Removal[],
  rowsMax: number,
  pace: Pace,
): Promise<{ readonly rows: ListedDeletion[]; readonly total: number }> {
  // A pod without an owner may have been deleted by mistake, but it must not displace anything else.
  const weightOf = ({ first, keys }: Group): number => (first.object && isPod(first.object) ? 0 : keys);
  const byWeight = (a: Group, b: Group): number =>
    weightOf(b) - weightOf(a) || b.first.revision - a.first.revision;
  let largest: Group[] = [];
  let total = 0;
  for await (const group of groupsOf(await rootsOf(removals, pace), pace)) {
    total++;
    // Sorting all of them would block the event loop.
    if (largest.length < rowsMax || (rowsMax > 0 && byWeight(group, largest.at(-1)!) < 0))
      largest = [...largest, group].sort(byWeight).slice(0, rowsMax);
  }
  const rows: ListedDeletion[] = [];
  for (const { target, first, keys, missing } of largest.sort(
    (a, b) => b.first.revision - a.first.revision,
  )) {
    const { revision, timeMs, writer, object } = first;
    const isLatest = (await latestStartOf(target, removals, pace)) === revision;
    const needsTime = object !== undefined && hidesStartOfDeletion(object);
    rows.push({ target, revision: revision - 1, timeMs, writer, keys, missing, isLatest, needsTime });
  }
  return { rows, total };
}

/**
 * Attributes each removal to the deletion of a container or an owner that caused it. Returns the remaining removals,
 * oldest first, each with the number of keys that it has caused to be deleted.
 */
async function rootsOf(removals: readonly Removal[], pace: Pace): Promise<Map<Removal, Count>> {
  const containers = new Map<string, Removal[]>();
  for (const removal of removals) {
    if (removal.object && isContainer(removal.object))
      containers.getOrInsert(removal.firstKey, []).push(removal);
    await pace();
  }
  const containerOf = ({ firstKey, revision }: Removal): Removal | undefined =>
    containerKeysOf(firstKey)
      .flatMap((key) => containers.get(key) ?? [])
      .find(
        ({ object, ...one }) =>
          revision > (object!.isEncrypted ? one.createdBy : one.revision) && revision < object!.endedAt,
      );
  const caused = new Map<Removal, Count>();
  const roots = new Map<Removal, Removal>();
  const latestByUid = new Map<string, Removal>();
  // An undelete preserves UIDs. Attribute a removal to a deleted owner only if the object was created before that deletion.
  const ownerOf = ({ object, createdBy }: Removal): Removal | undefined =>
    object?.owners
      .map(({ uid }) => latestByUid.get(uid))
      .find((owner) => owner !== undefined && createdBy < owner.revision);
  for (const removal of removals.toReversed()) {
    await pace();
    const { object } = removal;
    const cause =
      (object && containers.size > 0 ? containerOf(removal) : undefined) ?? ownerOf(removal) ?? removal;
    const root = roots.get(cause) ?? cause;
    roots.set(removal, root);
    if (object !== undefined && !object.isEncrypted) latestByUid.set(object.uid, removal);
    caused.set(root, sum(caused.get(root) ?? none, root === removal ? none : removal));
  }
  return caused;
}

/** The longest prefix of both keys that ends with a slash, or else all that they share. */
function commonPrefixOf({ firstKey, lastKey }: Pick<Removal, "firstKey" | "lastKey">): string {
  let length = 0;
  while (length < firstKey.length && firstKey[length] === lastKey[length]) length++;
  const shared = firstKey.slice(0, length);
  return folderOf(shared) || shared;
}

/** Only removals with the same name can be joined: those of one kind of object in a namespace, or of one writer. */
function seriesNameOf(removal: Removal): string {
  if (removal.object !== undefined) return folderOf(removal.firstKey);
  const prefix = commonPrefixOf(removal);
  return `${writerNameOf(removal)} ${prefix.slice(0, prefix.indexOf("/", 1) + 1)}`;
}

/** Routine removals get no row of their own, but are counted as part of a larger deletion. */
const isRoutine = ({ object }: Removal): boolean => object !== undefined && isPruned(object);

async function* groupsOf(caused: ReadonlyMap<Removal, Count>, pace: Pace): AsyncGenerator<Group> {
  const alone = (root: Removal): Group => ({
    target:
      root.object?.type === namespaceType
        ? { kind: "namespace", name: lastSegmentOf(root.firstKey), apiPrefix: root.object.prefix }
        : { kind: "key", name: root.firstKey },
    first: root,
    ...sum(root, caused.get(root)!),
  });
  type Open = { readonly period: Period; readonly roots: Removal[]; causedKeys: Count };
  function closed({ period, roots, causedKeys }: Open): Group[] {
    const areFewOwners =
      roots.length <= separateOwnersMax && roots.every((root) => caused.get(root)!.keys > 0);
    if (period.keys === 1 || areFewOwners || roots.every(isRoutine))
      return roots.filter((root) => !isRoutine(root)).map(alone);
    const target = { kind: "prefix", name: commonPrefixOf(period) } as const;
    return [{ target, first: period.first, ...sum(period, causedKeys) }];
  }
  const open = new Map<string, Open>();
  for (const root of [...caused.keys()].toReversed()) {
    await pace();
    if (root.object !== undefined && isContainer(root.object)) {
      yield alone(root);
      continue;
    }
    const name = seriesNameOf(root);
    const later = open.get(name);
    if (later?.period.extend(root) === true) {
      later.roots.push(root);
      later.causedKeys = sum(later.causedKeys, caused.get(root)!);
      continue;
    }
    if (later !== undefined) yield* closed(later);
    open.set(name, { period: new Period(root), roots: [root], causedKeys: caused.get(root)! });
  }
  for (const one of open.values()) {
    yield* closed(one);
    await pace();
  }
}

/** The revision at which a search for `target` finds its latest deletion to begin. */
async function latestStartOf(
  target: Target,
  removals: readonly Removal[],
  pace: Pace,
): Promise<Revision | undefined> {
  const { low, high } = boundsOf(target);
  let period: Period | undefined;
  for (const [at, removal] of removals.entries()) {
    if (at % 1_000 === 0) await pace();
    const overlaps = removal.lastKey >= low && (high === undefined || removal.firstKey < high);
    if (!overlaps) continue;
    if (target.kind !== "prefix") return removal.revision;
    if (period === undefined) period = new Period(removal);
    else if (!period.offer(removal)) break;
  }
  return period?.first.revision;
}

/**
 * Compares the keys of a deletion with a store, and plans the writes that create the missing ones. A member uses this
 * for its own store, and `keelson undelete --into` for the source of a standby.
 */
import { pacer } from "../../api/pacer";
import { servicesFolder } from "../../values/kubernetes/key-paths";
import { detailsOf } from "../../values/kubernetes/object-details";
import { storedObjectOf } from "../../values/kubernetes/stored-object";
import {
  cautionsOf,
  type Described,
  isBeingDeleted,
  kindFolderOf,
  type Outcome,
  outcomeOf,
  parentsOf,
  stageOfObject,
  stages,
  type Surroundings,
} from "../../values/kubernetes/undelete-rules";
import type { Version } from "./key-source";
import { isLockKey } from "./removals";
import type { Space } from "./space";
import { shown } from "./target";

/** A key as it was before the deletion, without its value. */
export interface Item extends Described {
  readonly lease: bigint;
  /** The size of the key and its value. */
  readonly bytes: number;
  /** True for an owner or a container that is not part of the deletion. */
  readonly isContext: boolean;
}

/** The store into which the keys return, as it is now. Keys are binary strings. */
export interface Present {
  /** Yields those of `keys` that exist. Their values may be left empty unless `withValues`. */
  read(keys: readonly string[], withValues: boolean): AsyncIterable<Pick<Version, "key" | "value">>;
  list(prefix: string): AsyncIterable<Pick<Version, "key" | "value">>;
  hasLease(id: bigint): boolean | Promise<boolean>;
  /** Undefined if there is no quota, or if it is unknown. */
  space(): Space | undefined | Promise<Space | undefined>;
}

export interface Remark {
  readonly key: string;
  readonly text: string;
}

export interface UndeletePlan {
  /** Why nothing may be written now. */
  readonly rejection: string | undefined;
  /** The keys to create, in order. Their indexes are the `stages` of `values/kubernetes/undelete-rules.ts`. */
  readonly stages: readonly (readonly string[])[];
  /** The size of those keys and their values, and the space for them. */
  readonly bytes: number;
  readonly space: Space | undefined;
  readonly existing: number;
  /** Objects that controllers recreate, that have expired, or whose own deletion had begun earlier. */
  readonly leftOut: number;
  /** How many of the created objects are encrypted, so that no rule could be checked for them. */
  readonly encrypted: number;
  readonly skipped: readonly Remark[];
  /** What will not be as before. */
  readonly cautions: readonly Remark[];
}

async function describe({ key, value }: Pick<Version, "key" | "value">): Promise<Described> {
  const object = storedObjectOf(key, value);
  return { key, object, details: object && (await detailsOf(object, value)) };
}

export async function itemOf(version: Version, isContext: boolean): Promise<Item> {
  const { key, value, lease } = version;
  return { ...(await describe(version)), lease, bytes: key.length + value.length, isContext };
}

/** `isRecent` says that one of the keys was deleted in the last few seconds. */
export async function planUndelete(
  items: readonly Item[],
  present: Present,
  isRecent: boolean,
): Promise<UndeletePlan> {
  const pace = pacer();
  const outcomes = new Map<string, Outcome["kind"]>();
  const around = await surroundingsOf(items, present, outcomes);
  const leases = new Map<bigint, boolean | Promise<boolean>>([[0n, true]]);
  const counts = { existing: 0, leftOut: 0, encrypted: 0 };
  const [created, skipped]: [Item[], Remark[]] = [[], []];
  let unfinished: Item | undefined;
  for await (const item of parentsFirst(items, around)) {
    const { key, object, lease, isContext } = item;
    if (isBeingDeleted(item, around, isRecent)) unfinished ??= item;
    if (isContext) continue;
    if (around.now(key) !== undefined) {
      counts.existing++;
      continue;
    }
    const hasLease = await leases.getOrInsertComputed(lease, (id) => present.hasLease(id));
    const outcome = hasLease ? (asLock(item) ?? outcomeOf(item, around)) : withoutLease(item);
    outcomes.set(key, outcome.kind);
    if (outcome.kind === "skipped") skipped.push({ key, text: outcome.reason });
    else if (outcome.kind === "left-out") counts.leftOut++;
    else created.push(item);
    if (outcome.kind === "create" && object?.isEncrypted === true) counts.encrypted++;
  }
  const byStage = Object.values(stages).map((): string[] => []);
  const stageByKey = new Map<string, number>();
  const cautions: Remark[] = [];
  let bytes = 0;
  for (const item of created) {
    const { key, object } = item;
    const stage =
      object === undefined ? stages.others : stageOfObject(item, around, (one) => stageByKey.get(one));
    stageByKey.set(key, stage);
    byStage[stage]!.push(key);
    bytes += item.bytes;
    if (object !== undefined) cautions.push(...cautionsOf(item, around).map((text) => ({ key, text })));
    await pace();
  }
  return {
    rejection: unfinished && stillRunningText(unfinished.key),
    stages: byStage,
    bytes,
    space: await present.space(),
    ...counts,
    skipped,
    cautions,
  };
}

export const stillRunningText = (key: string): string =>
  `Kubernetes is still deleting ${shown(key)}, and would delete the restored objects again; wait until it is gone, then try again`;

/** A lock that returned without its lease would be held forever. In Kubernetes, only events and locks have leases. */
function withoutLease({ object }: Item): Outcome {
  return object === undefined ? { kind: "skipped", reason: "its lease has expired" } : { kind: "left-out" };
}

/** The client of a lock or an election may have released it, or given up waiting, and would not delete the key again. */
function asLock({ key, lease }: Item): Outcome | undefined {
  return isLockKey(key, lease)
    ? { kind: "skipped", reason: "it belongs to a lock or an election, which its client must acquire again" }
    : undefined;
}

async function surroundingsOf(
  items: readonly Item[],
  present: Present,
  outcomes: ReadonlyMap<string, Outcome["kind"]>,
): Promise<Surroundings> {
  const pace = pacer();
  const [before, byUid, now] = [
    new Map<string, Item>(),
    new Map<string, Item>(),
    new Map<string, Described>(),
  ];
  const [objectKeys, otherKeys]: [string[], string[]] = [[], []];
  const prefixesWithServices = new Set<string>();
  for (const item of items) {
    const { key, object, details } = item;
    (object === undefined ? otherKeys : objectKeys).push(key);
    if (object !== undefined) before.set(key, item);
    if (object?.uid) byUid.set(object.uid, item);
    if (details?.volumeKey !== undefined) objectKeys.push(details.volumeKey);
    if (details?.addresses !== undefined) prefixesWithServices.add(object!.prefix);
    await pace();
  }
  for (const keys of [objectKeys, otherKeys])
    for await (const version of present.read(keys, keys === objectKeys)) {
      now.set(version.key, await describe(version));
      await pace();
    }
  const services = new Map<string, string>();
  for (const prefix of prefixesWithServices)
    for await (const version of present.list(servicesFolder(prefix))) {
      for (const address of (await describe(version)).details?.addresses ?? [])
        services.set(prefix + address, version.key);
      await pace();
    }
  const encryptionKeys = await encryptionKeysNow(
    items,
    present,
    (key) => before.get(key),
    (key) => now.has(key),
  );
  return {
    encryptionKeysIn: (folder) => encryptionKeys.get(folder) ?? new Set(),
    before: (key) => before.get(key),
    ownerOf: (uid) => byUid.get(uid),
    now: (key) => now.get(key),
    outcomeOf: (key) => outcomes.get(key),
    serviceWith: (prefix, address) => services.get(prefix + address),
  };
}

/** Finds the encryption keys of the live objects of each kind that has missing encrypted objects. */
async function encryptionKeysNow(
  items: readonly Item[],
  present: Present,
  before: Surroundings["before"],
  exists: (key: string) => boolean,
): Promise<Map<string, Set<string>>> {
  const pace = pacer();
  const needed = new Map<string, Set<string>>();
  for (const item of items) {
    const { key, object } = item;
    if (object?.isEncrypted === true && !exists(key))
      needed.getOrInsert(kindFolderOf(item, { before }), new Set()).add(object.encryptionKey);
    await pace();
  }
  const used = new Map<string, Set<string>>();
  for (const [folder, encryptionKeys] of needed)
    for await (const { key, value } of present.list(folder)) {
      const object = storedObjectOf(key, value);
      if (object?.isEncrypted === true) used.getOrInsert(folder, new Set()).add(object.encryptionKey);
      if (encryptionKeys.isSubsetOf(used.get(folder) ?? new Set())) break;
      await pace();
    }
  return used;
}

/**
 * Yields each item after its parents. Dependents directly follow their owner, so that both usually share a transaction,
 * and a controller has no time to create its own. Items in a cycle of owners come last.
 */
async function* parentsFirst(items: readonly Item[], around: Surroundings): AsyncGenerator<Item> {
  const pace = pacer();
  const children = new Map<Described, Item[]>();
  const awaited = new Map<Item, number>();
  const ready: Item[] = [];
  for (const item of items.toReversed()) {
    const parents = item.object === undefined || item.isContext ? [] : parentsOf(item, around);
    for (const parent of parents) children.getOrInsert(parent, []).push(item);
    if (parents.length === 0) ready.push(item);
    else awaited.set(item, parents.length);
    await pace();
  }
  for (let item = ready.pop(); item !== undefined; item = ready.pop()) {
    yield item;
    for (const child of children.get(item) ?? []) {
      const left = awaited.get(child)! - 1;
      if (left > 0) awaited.set(child, left);
      else if (awaited.delete(child)) ready.push(child);
      await pace();
    }
    await pace();
  }
  yield* awaited.keys();
}

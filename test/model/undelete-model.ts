/**
 * A simple model of `keelson undelete`. It keeps a full copy of the store for each revision, and is told when an
 * accident begins, so it needs no search and no grouping.
 */

/** A plain key, or a Kubernetes object if it has a `uid`. */
export interface ModelKey {
  readonly value: string;
  readonly lease?: bigint | undefined;
  readonly uid?: string;
  readonly ownerUid?: string | undefined;
  /** The key of the namespace or definition that contains the object. */
  readonly containers?: readonly string[];
  readonly isPod?: boolean;
}

export type ModelState = ReadonlyMap<string, ModelKey>;

/** For each key of an accident, the state just before the deletion of that key began. */
export type Accident = Map<string, { readonly revision: number; readonly before: ModelState }>;

function withDependents(before: ModelState, root: string): string[] {
  const { uid } = before.get(root)!;
  const children = [...before].filter(
    ([, one]) => (uid !== undefined && one.ownerUid === uid) || one.containers?.includes(root) === true,
  );
  return [root, ...children.flatMap(([key]) => withDependents(before, key))];
}

/** The start of the latest accident that has deleted a matching key. */
export function latestDeletion(accidents: readonly Accident[], matches: (key: string) => boolean) {
  const starts = accidents.map((accident) => [...accident].find(([key]) => matches(key))?.[1]);
  return starts.findLast((start) => start !== undefined);
}

/** The keys that an undelete creates, with their values. */
export function createdBy(
  before: ModelState,
  now: ModelState,
  matches: (key: string) => boolean,
  leases: ReadonlySet<bigint>,
): Map<string, ModelKey> {
  const selected = new Set([...before.keys()].filter(matches).flatMap((key) => withDependents(before, key)));
  const ownerOf = ({ ownerUid }: ModelKey) => [...before].find(([, one]) => one.uid === ownerUid)![0];
  const willExist = (key: string): boolean => now.has(key) || returns(key);
  const keepsUid = (key: string): boolean => now.get(key)?.uid === before.get(key)!.uid || returns(key);
  function returns(key: string): boolean {
    const old = before.get(key)!;
    if (!selected.has(key) || now.has(key) || old.isPod === true) return false;
    if (old.lease !== undefined && !leases.has(old.lease)) return false;
    if (old.containers?.every(willExist) === false) return false;
    return old.ownerUid === undefined || !hasOwner(before, old) || keepsUid(ownerOf(old));
  }
  return new Map([...selected].filter(returns).map((key) => [key, before.get(key)!]));
}

export const hasOwner = (state: ModelState, { ownerUid }: ModelKey): boolean =>
  [...state.values()].some(({ uid }) => uid === ownerUid);

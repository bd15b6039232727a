/** Finds the writes in a store's history with which the deletion of a key began. */
import type { Revision } from "../../base/ids";
import type { Writer } from "../../state/history/writers";
import type { KeyEntry } from "../../state/mvcc/key-entry";
import { parseRecord, recordValue } from "../../state/mvcc/record";
import { isLockKey } from "../../base/domain/lock-key";
import { type Slice, spend, type Steps } from "../../state/slices";
import type { StateMachine } from "../../state/state-machine";
import { isTransient } from "../../values/kubernetes/deletion-rules";
import { namespaceKeysOf, prefixOfDefinition, prefixOfNamespace } from "../../values/kubernetes/key-paths";
import { namespaceType, type StoredObject, storedObjectOf } from "../../values/kubernetes/stored-object";
import { boundsOf, mayBeOwnKey, type Target } from "./target";

/** The keys whose deletion began at one revision: with a tombstone, or with a `deletionTimestamp`. */
export interface Removal {
  readonly revision: Revision;
  keys: number;
  /** The number of these keys that are absent from the scanned store, or whose deletion is still in progress. */
  missing: number;
  readonly firstKey: string;
  lastKey: string;
  /** All these keys existed at this revision. */
  createdBy: Revision;
  /** Set if the only key is a Kubernetes object. `endedAt` is the revision of its tombstone, or Infinity. */
  object?: (StoredObject & { readonly endedAt: Revision }) | undefined;
  /** Set if all these keys had a lease: that of the last one. */
  lease?: bigint | undefined;
  /** True for a single key with a short lease, such as a leader's key or a service's registration. */
  isShortLived: boolean;
  timeMs?: number | undefined;
  writer?: Writer | undefined;
}

/** The version of a key just before its deletion began. */
interface IntactVersion {
  readonly create: Revision;
  readonly lease: bigint;
  readonly object: StoredObject | undefined;
}

export interface ScanOptions {
  /** Set when listing deletions. That scan covers the whole store, so it reads fewer values to stay fast. */
  readonly isForList?: boolean;
  /** Beyond this many removals, the older ones are dropped. */
  readonly removalsMax?: number;
  /** Limits the scan to some of the target's keys. */
  readonly only?: (key: string) => boolean;
}

/** Of a revision that deletes more keys, the further values are not read. */
const readKeysMax = 1_000;
const shortLeaseSecondsMax = 300;
const pageKeys = 500;
/** A slice takes about a millisecond. Reading a value counts as `valueCost` keys. */
const sliceKeys = 2_000;
const valueCost = 30;

/** Yields the keys of `target` that have changed after revision `after`, in pages. */
export function* keyPages({ store }: StateMachine, target: Target, after: Revision): Generator<string[]> {
  const { low, high } = boundsOf(target);
  for (let from: string | undefined = low; from !== undefined;) {
    const keys: string[] = [];
    const start = from;
    let visited = 0;
    from = undefined;
    store.index.walkChanged(start, high, after, (key, entry) => {
      if (visited++ === pageKeys) from = key;
      else if (entry.main > after && mayBeOwnKey(target, key)) keys.push(key);
      return from === undefined;
    });
    yield keys;
  }
}

export function readVersion(
  { store }: StateMachine,
  key: string,
  sequence: number,
): IntactVersion & { bytes: number } {
  const record = store.rows.readOnce(sequence);
  const { create, lease } = parseRecord(record);
  return { create, lease, object: storedObjectOf(key, recordValue(record)), bytes: record.length };
}

/** Whether deleting `object` counts as a deletion of `target`. Under a prefix, transient objects such as events do not. */
export function isMeantBy({ kind }: Target, object: StoredObject | undefined): boolean {
  if (kind === "namespace") return object?.type === namespaceType;
  return kind === "key" || object === undefined || !isTransient(object);
}

export class RemovalScan {
  /** The scan covers the removals after this revision. It rises if there are too many. */
  after: Revision;
  readonly #byRevision = new Map<Revision, Removal>();
  readonly #slice: Slice = { keys: sliceKeys, left: sliceKeys };
  readonly #isForList: boolean;
  readonly #removalsMax: number;
  readonly #only: (key: string) => boolean;
  /** For a namespace: the removals of the objects in it. */
  readonly #contents: RemovalScan | undefined;
  #scannedUntil: Revision;

  constructor(
    private readonly target: Target,
    after: Revision,
    { isForList = false, removalsMax = 200_000, only = () => true }: ScanOptions = {},
  ) {
    [this.#isForList, this.#removalsMax, this.#only] = [isForList, removalsMax, only];
    const mayBeContent = (key: string): boolean => key.includes(`/${target.name}/`);
    if (target.kind === "namespace")
      this.#contents = new RemovalScan({ kind: "prefix", name: "/" }, after, { only: mayBeContent });
    this.after = this.#scannedUntil = after;
  }

  /** Adds the removals up to `until`. No version since the previous call may have been removed from the store. */
  *scan(state: StateMachine, until: Revision): Steps<void> {
    const since = this.#scannedUntil;
    if (until <= since) return;
    for (const keys of keyPages(state, this.target, since)) {
      for (const key of keys.filter(this.#only)) yield* this.#scanKey(state, key, since, until);
      yield* spend(this.#slice, pageKeys);
      if (this.#byRevision.size > this.#removalsMax) yield* this.#dropOlderHalf();
    }
    this.#scannedUntil = until;
    if (this.#contents !== undefined) yield* this.#contents.scan(state, until);
    const writerOf = state.keys.writerReader();
    for (const revision of this.#revisions()) {
      if (revision <= since) continue;
      const removal = this.#byRevision.get(revision)!;
      removal.timeMs = state.standby.writtenAtMs(revision);
      removal.writer = writerOf(revision);
      yield* spend(this.#slice, valueCost);
    }
  }

  /** For a namespace, yields only its latest removal, and then those of its objects before that. */
  *newestFirst(): Generator<Removal> {
    for (const revision of this.#revisions().toReversed()) {
      const removal = this.#byRevision.get(revision)!;
      if (removal.isShortLived) continue;
      yield removal;
      if (this.#contents === undefined) continue;
      for (const one of this.#contents.newestFirst())
        if (one.revision < revision && namespaceKeysOf(one.firstKey).includes(removal.firstKey)) yield one;
      return;
    }
  }

  #revisions(): Float64Array {
    return Float64Array.from(this.#byRevision.keys()).sort();
  }

  *#dropOlderHalf(): Steps<void> {
    this.after = this.#revisions()[Math.floor(this.#byRevision.size / 2) - 1]!;
    for (const revision of this.#byRevision.keys()) {
      if (revision <= this.after) this.#byRevision.delete(revision);
      yield* spend(this.#slice, 1);
    }
  }

  /** Goes through a key's versions, newest first. An entry is stale after a pause, so each step looks it up again. */
  *#scanKey(state: StateMachine, key: string, since: Revision, until: Revision): Steps<void> {
    // A deletion that has begun after the version at hand. It may have begun earlier still.
    let open: { beganAt: Revision; readonly endedAt: Revision } | undefined;
    let isNewest = true;
    for (
      let below = until + 1;
      open !== undefined || below > Math.max(since, this.after) + 1;
      isNewest = false
    ) {
      const entry = state.store.index.find(key);
      const at = (entry?.retainedUpTo(below - 1) ?? 0) - 1;
      if (entry === undefined || at < 0) return;
      const [main, sequence] = [entry.mainOf(at), entry.sequenceOf(at)];
      let bytes = 0;
      below = main;
      if (sequence < 0) open = { beganAt: main, endedAt: main };
      else if (open !== undefined || (isNewest && this.#mayBeTerminating(key, entry))) {
        const version = this.#versionOf(state, key, main, sequence, open?.beganAt);
        bytes = version.bytes;
        if (version.object?.isTerminating === true)
          open = { beganAt: main, endedAt: open?.endedAt ?? Infinity };
        else if (open !== undefined) open = void this.#add(state, key, version, open.beganAt, open.endedAt);
      }
      if (open !== undefined && open.beganAt <= Math.max(since, this.after)) return;
      yield* spend(this.#slice, bytes > 0 ? valueCost : 1, bytes);
    }
  }

  /** The list must not read every updated value of the store, so it finds only the running deletions of containers. */
  #mayBeTerminating(key: string, entry: KeyEntry): boolean {
    return (
      entry.retained > 1 &&
      (!this.#isForList || (prefixOfNamespace(key) ?? prefixOfDefinition(key)) !== undefined)
    );
  }

  #versionOf(state: StateMachine, key: string, main: Revision, sequence: number, beganAt = 0) {
    const isLargeDeletion = (this.#byRevision.get(beganAt)?.keys ?? 0) >= readKeysMax;
    return isLargeDeletion
      ? { create: main, lease: 0n, object: undefined, bytes: 0 }
      : readVersion(state, key, sequence);
  }

  #add(
    state: StateMachine,
    key: string,
    version: IntactVersion,
    revision: Revision,
    endedAt: Revision,
  ): void {
    const { create, lease, object } = version;
    const granted = lease === 0n ? undefined : state.leases.info(lease);
    const isRoutine =
      (object !== undefined && isTransient(object)) ||
      isLockKey(key, lease) ||
      (lease !== 0n && granted === undefined);
    if (this.target.kind === "prefix" ? isRoutine : !isMeantBy(this.target, object)) return;
    const leaseIfAny = lease === 0n ? undefined : lease;
    const missing = endedAt === Infinity || !state.store.index.find(key)!.live ? 1 : 0;
    const removal = this.#byRevision.get(revision);
    if (removal === undefined) {
      const first = {
        revision,
        keys: 1,
        missing,
        firstKey: key,
        lastKey: key,
        createdBy: create,
        lease: leaseIfAny,
      };
      const isShortLived =
        this.target.kind === "prefix" && (granted?.grantedTtlSeconds ?? Infinity) <= shortLeaseSecondsMax;
      this.#byRevision.set(revision, { ...first, isShortLived, object: object && { ...object, endedAt } });
      return;
    }
    removal.keys++;
    removal.missing += missing;
    removal.lastKey = key;
    removal.createdBy = Math.max(removal.createdBy, create);
    removal.lease &&= leaseIfAny;
    removal.isShortLived = false;
    removal.object = undefined;
  }
}

/** Which writes of objects are safe, in which order, and which of them need the controllers to be paused. */
import { fromBinaryString } from "../../base/bytes";
import { plainLine } from "../visible";
import { mayBeClaimKey, mayBeVolumeKey, workloadKey } from "./key-paths";
import { type Details, detailsOf } from "./object-details";
import {
  definitionType,
  namespaceType,
  type Owner,
  type StoredObject,
  storedObjectOf,
} from "./stored-object";

/** One version of a key. `object` is undefined if the value is not a Kubernetes object. */
export interface Described {
  readonly key: string;
  readonly object: StoredObject | undefined;
  readonly details: Details | undefined;
}

export async function describe(key: string, value: Uint8Array): Promise<Described> {
  const object = storedObjectOf(key, value);
  return { key, object, details: object && (await detailsOf(object, value)) };
}

/** What a write does to one key. At least one side is an object. */
export interface ObjectChange {
  readonly key: string;
  /** Known only if the key is deleted, or may be a claim. */
  readonly before: Described | undefined;
  /** Undefined if the key is deleted. */
  readonly after: Described | undefined;
}

const objectOf = ({ before, after }: ObjectChange): StoredObject => (after?.object ?? before?.object)!;

export const shown = (key: string): string => plainLine(fromBinaryString(key));

/** An older version of a Lease would take a lock from its holder, or make a healthy node look unreachable. */
export const isLease = (change: ObjectChange): boolean =>
  objectOf(change).type === "Lease.coordination.k8s.io" ||
  (objectOf(change).isEncrypted && /\/leases\/[^/]+\/[^/]+$/.test(change.key));

/** API servers attach these keys to leases, although they are not locks. */
export const isExpiringKey = (key: string): boolean =>
  /^\/.+\/(?:masterleases|events\/[^/]+)\/[^/]+$/.test(key);

type KeyByUid = ReadonlyMap<string, string>;

function ownerKeyOf(owner: Owner, { prefix, namespace }: StoredObject, keys: KeyByUid): string | undefined {
  return keys.get(owner.uid) ?? workloadKey(prefix, namespace, owner);
}

/** The claim that the change deletes or replaces, if it does. */
function lostClaimOf({ key, before, after }: ObjectChange): Described | undefined {
  if (before?.object === undefined || !mayBeClaimKey(key)) return undefined;
  return !before.object.isEncrypted && isIntact(after, before.object.uid) ? undefined : before;
}

/** The keys on which {@link problemOf} depends. They must be written first. */
export function neededKeysOf(change: ObjectChange, keys: KeyByUid): string[] {
  const { object, details } = change.after ?? {};
  const owners = object?.owners.map((owner) => ownerKeyOf(owner, object, keys)) ?? [];
  return [...owners, details?.neededClaimKey, lostClaimOf(change)?.details?.volumeKey].filter(
    (key) => key !== undefined,
  );
}

/** The UID of an encrypted object cannot be read, so it is assumed to match. */
function isIntact(version: Described | undefined, uid: string | undefined): boolean {
  const object = version?.object;
  return object !== undefined && (object.isEncrypted || (object.uid === uid && !object.isTerminating));
}

/** On scale-down, a StatefulSet adds an owner reference from a claim to its pod, so that the claim is garbage collected. */
export const earlierOwnerAdvice =
  "specify a time before the owner reference was added, for example before a scale-down";

/**
 * Says why the change must not be written. `stateOf` returns a needed key as it is after the writes. The garbage
 * collector deletes an object once all its owners are gone, and a volume with the reclaim policy `Delete` is erased
 * once its claim is gone.
 */
export function problemOf(
  change: ObjectChange,
  keys: KeyByUid,
  stateOf: (key: string) => Described | undefined,
): string | undefined {
  const lostClaim = lostClaimOf(change);
  if (lostClaim !== undefined) {
    const problem = lostClaimProblemOf(lostClaim, stateOf);
    if (problem !== undefined) return problem;
  }
  const { object, details: { neededClaimKey, claimUid } = {} } = change.after ?? {};
  if (neededClaimKey !== undefined && !isIntact(stateOf(neededClaimKey), claimUid))
    return `Kubernetes would erase the volume, because its claim is missing, was replaced or is being deleted; restore the claim first: ${shown(neededClaimKey)}`;
  const lostOwners = (object?.owners ?? []).map((owner) => {
    const key = ownerKeyOf(owner, object!, keys);
    return key === undefined || isIntact(stateOf(key), owner.uid) ? undefined : key;
  });
  if (lostOwners.length === 0 || lostOwners.includes(undefined)) return undefined;
  const advice =
    mayBeClaimKey(change.key) && object!.owners[0]!.kind === "Pod" ? `; ${earlierOwnerAdvice}` : "";
  return `Kubernetes would delete it, because its owner is missing or was replaced: ${shown(lostOwners[0]!)}${advice}`;
}

function lostClaimProblemOf(
  { object, details }: Described,
  stateOf: (key: string) => Described | undefined,
): string | undefined {
  if (object!.isEncrypted)
    return "the current claim is encrypted, so Kubernetes might erase its volume; delete it with kubectl first";
  const volume = details?.volumeKey === undefined ? undefined : stateOf(details.volumeKey);
  const isErased =
    volume?.object?.isEncrypted === true ||
    (volume?.details?.neededClaimKey !== undefined && volume.details.claimUid === object!.uid);
  return isErased
    ? `Kubernetes would erase the volume of the current claim; first set the reclaim policy of ${shown(volume!.key)} to Retain`
    : undefined;
}

/** Objects are written in this order, unless {@link neededKeysOf} requires another one. */
export const phases = {
  /** The API server must serve a custom resource before an object names it as its owner. */
  definitions: 0,
  readable: 1,
  /** Their owners and claims are unknown, and may be among the earlier ones. */
  encrypted: 2,
  volumes: 3,
  /** Until a namespace exists, nobody can create objects in it that take the place of the restored ones. */
  namespaces: 4,
  /** By then, no restored object refers to a deleted owner. */
  deletions: 5,
} as const;

export function phaseOf({ key, after }: ObjectChange): number {
  if (after?.object === undefined) return phases.deletions;
  const { type, isEncrypted } = after.object;
  if (type === definitionType) return phases.definitions;
  if (type === namespaceType) return phases.namespaces;
  if (mayBeVolumeKey(key)) return phases.volumes;
  return isEncrypted ? phases.encrypted : phases.readable;
}

/** The phase of objects that are written together. What a namespace owns waits for it. */
export function jointPhaseOf(own: ReadonlySet<number>): number {
  return own.has(phases.namespaces) && !own.has(phases.definitions) ? phases.namespaces : Math.min(...own);
}

/** The kinds that controllers remember or that have dependents. They are recognized by key, which is never encrypted. */
const rememberedKey = new RegExp(
  "/(?:namespaces|minions|persistentvolumes)/[^/]+$|" +
    "/(?:persistentvolumeclaims|resourceclaims|pods|services/specs|services/endpoints|endpointslices|" +
    "deployments|replicasets|statefulsets|daemonsets|controllers|jobs|cronjobs)/[^/]+/[^/]+$",
);

/** Whether a running controller could ignore or undo the change. `isAlone`: no other object is written. */
export function needsPause(change: ObjectChange, isAlone: boolean): boolean {
  const { owners, isEncrypted } = objectOf(change);
  return owners.length > 0 || rememberedKey.test(change.key) || (isEncrypted && !isAlone);
}

/** The `--etcd-prefix` of the object's API server. The key of an encrypted object allows several. */
export function prefixesOf(change: ObjectChange): string[] {
  const { prefix } = objectOf(change);
  if (prefix !== "") return [prefix];
  const segments = change.key.split("/");
  return [2, 3, 4].flatMap((count) =>
    count < segments.length ? `${segments.slice(0, -count).join("/")}/` : [],
  );
}

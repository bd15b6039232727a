/** The order in which objects are written. */
import { mayBeVolumeKey } from "./key-paths";
import { definitionType, namespaceType } from "./stored-object";
import type { ObjectChange } from "./write-rules";

/** Objects are written in this order, unless a dependency requires another one. */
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

/**
 * Decides whether the API server can still read an old object. One object that it cannot read makes every list of its
 * kind fail, and cannot be deleted with kubectl. So an object returns only if the present store shows that it is readable.
 */
import { fromBinaryString } from "../../base/bytes";
import { plainLine } from "../visible";
import { lastSegmentOf } from "./key-paths";
import type { Details } from "./object-details";
import type { StoredObject } from "./stored-object";

/** Without `skipReason`, the object returns. */
export interface Readability {
  readonly skipReason?: string;
  readonly caution?: string;
}

const shown = (text: string): string => plainLine(fromBinaryString(text));

/**
 * `keysInUse` are the encryption keys of the live objects of the same kind; an unencrypted one has the empty key. The
 * store cannot show a key that no object uses, so the user can vouch for it by naming the object.
 */
export function readabilityByKey(
  { isEncrypted, encryptionKey }: StoredObject,
  keysInUse: ReadonlySet<string>,
  isNamed: boolean,
): Readability {
  // Most kinds are never encrypted. So an unencrypted object is assumed readable if no other object of its kind exists.
  if (keysInUse.has(encryptionKey) || (!isEncrypted && keysInUse.size === 0)) return {};
  const key = shown(encryptionKey);
  const [form, means] = isEncrypted
    ? [`encrypted with ${key}`, `the encryption key ${key}`]
    : ["unencrypted", "the encryption provider identity"];
  if (keysInUse.size > 0 && !isNamed)
    return {
      skipReason: `no other object of its kind is ${form}; make sure that the API server has ${means}, and then undelete this object by name`,
    };
  return {
    caution: `the API server must have ${means}, or it cannot list any object of this kind; rewrite the object with kubectl before you remove that`,
  };
}

/** `definition` has the details of a custom resource's definition as it will be. */
export function readabilityByVersion(
  { apiVersion }: StoredObject,
  definition: Details | undefined,
): Readability {
  const version = lastSegmentOf(apiVersion);
  const stored = `it is stored as version ${shown(version)}`;
  const rewrite = "rewrite the object with kubectl before you remove the version";
  if (definition?.versions?.includes(version) === false)
    return {
      skipReason: `${stored}, which its definition no longer has; add that version, undelete again, and ${rewrite}`,
    };
  // Kubernetes refuses to remove only those versions that it knows to be stored.
  if (definition?.storedVersions?.includes(version) === false)
    return { caution: `${stored}, which Kubernetes no longer expects; ${rewrite}` };
  return {};
}

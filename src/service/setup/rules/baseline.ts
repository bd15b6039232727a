/**
 * The baseline is what `--apply-file` and `keelson apply` have granted. Access that is in the file and in the baseline,
 * but not in the cluster, was removed in another way, and the file must not grant it again.
 *
 * The baseline has an entry for each object: a user, a role, an issuer, or the setting `authentication`. The values of an
 * object are its existence, and hashes of its grants, settings and password. An entry has three groups of values:
 *
 * - `grants`, `settings` and `password` hold the values of the previous file (the version that was applied last).
 * - `applied` is what `keelson apply` has set, or what the file has stopped listing without revoking it.
 * - `former` is what only earlier versions of the file listed.
 *
 * A value of the first two groups is called "known". The file does not restore a known value that was removed, but it may
 * set a former one. A grant that was only widened does not count as removed (`grants.ts`). Known grants become former ones
 * when the file revokes them, or when the file and `keelson apply` agree on the object's grants (`history.ts`).
 */
import { hash } from "node:crypto";
import type { BaselineEntry } from "../../../state/setup";
import { objectText } from "../diff";
import type { SetupObject } from "../section";

/** The entries by the id of their object. */
export type Baseline = ReadonlyMap<string, BaselineEntry>;

/** The value that stands for the existence of an object. */
export const existence = "+";
export const isPasswordHash = (value: string): boolean => value.startsWith("$");
/** The values of settings are one character longer. */
export const isGrantId = (value: string): boolean => value.length === 6;

export function objectIdOf(object: SetupObject): string {
  return hash("sha256", objectText(object), "base64").slice(0, 12);
}

/** Returns a six-character id. The length is fixed because an entry concatenates its grant ids without separators. */
export function valueIdOf(text: string): string {
  return hash("sha256", text, "base64").slice(0, 6);
}

/** Different settings may have the same content, so the value includes the position of the setting. */
export function settingValueOf(id: string, position: number): string {
  return `${position}${id}`;
}

/** Returns what the file lists for an object, in the form of `former` and `applied`. Grants keep the file's order. */
export function valuesOf({ grants, settings, password }: Partial<BaselineEntry> = {}): Set<string> {
  return new Set([
    ...(grants === undefined ? [] : [existence, ...(grants.match(/.{6}/g) ?? [])]),
    ...(settings?.split(",").map(settingValueOf) ?? []),
    ...(password === undefined ? [] : [password]),
  ]);
}

/** Returns the "known" values, as defined above. The file must not restore them if they were removed from the cluster. */
export function knownValues(entry: BaselineEntry | undefined): Set<string> {
  return new Set([...valuesOf(entry), ...(entry?.applied ?? [])]);
}

/** The keys that a restore covers, and what its preview says about newer keys. */
import type { PreviewJson } from "../../rest/operations/restore";
import { newerKeysText } from "../../service/restore/wording";
import { bytesOf } from "../framework/byte-text";
import { safe } from "../inspect/screen";
import { bytesIn } from "../json-bytes";

export interface Scope {
  readonly kind: "key" | "prefix";
  /** Empty for all keys. */
  readonly name: Buffer;
}

export interface ScopeFlags {
  readonly prefix: string | undefined;
  readonly onlyKey: string | undefined;
  readonly keysOnly: boolean | undefined;
  readonly keepAdded: boolean | undefined;
}

/** Without a flag, the scope is that of the preview, which a moment may have limited. */
export function scopeOf({ prefix, onlyKey }: ScopeFlags, preview: Partial<PreviewJson>): Scope {
  if (onlyKey !== undefined) return { kind: "key", name: bytesOf(onlyKey) };
  return { kind: "prefix", name: prefix ? bytesOf(prefix) : bytesIn(preview, "prefix") };
}

/** Whether a restore writes keys, instead of replacing the whole store. */
export function restoresKeys(flags: ScopeFlags, { origin }: Partial<PreviewJson>): boolean {
  const { prefix, onlyKey, keysOnly, keepAdded } = flags;
  return origin === "history" || (prefix ?? onlyKey) !== undefined || keysOnly === true || keepAdded === true;
}

export function scopeText({ kind, name }: Scope): string {
  if (kind === "key") return `key ${safe(name)}`;
  return name.length === 0 ? "all keys" : `prefix ${safe(name)}`;
}

/** The sentence about newer keys is true only within the scope, so a limited scope is stated before it. */
export function newerKeysLines(scope: Scope, areKept: boolean): string[] {
  const limit = `The following applies only to ${scopeText(scope)}; other keys are not changed.`;
  return [...(scope.name.length === 0 ? [] : [limit]), newerKeysText(areKept)];
}

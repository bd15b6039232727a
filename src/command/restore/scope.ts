/** The keys that a restore covers, and what its preview says about newer keys. */
import { newerKeysText } from "../../service/restore/wording";
import { safe } from "../inspect/screen";

export interface Scope {
  readonly kind: "key" | "prefix";
  /** Empty for all keys. */
  readonly name: Buffer;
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

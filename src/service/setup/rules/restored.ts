/**
 * Checks whether a file would take something away from a restored cluster. A restore drops the version in effect, so an
 * unchanged or older file cannot be told from an edit. `versions.ts` lets such a file wait.
 */
import type { Change, Detail } from "../section";

/**
 * Whether a planned change may make a client of the restored cluster fail. A recovery often needs new passwords, backup
 * destinations and authentication, so those do not count. `outdated.ts` checks them for earlier values.
 */
export function takesAway({ action, kind, details }: Change): boolean {
  if (kind === "prefixQuota" || kind === "userQuota") return true;
  const isAccess = kind === "role" || kind === "user" || kind === "issuer";
  return isAccess && action !== "create" && (action === "delete" || !details.every(isAddition));
}

function isAddition({ field, before, after }: Detail): boolean {
  if (field === "password") return true;
  if (field === "noPassword") return after === undefined;
  return before === undefined && after !== undefined;
}

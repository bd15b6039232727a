/**
 * Checks whether a file would take something away from a restored cluster. A restore drops the version in effect, so an
 * unchanged or older file cannot be told from an edit. `versions.ts` lets such a file wait.
 */
import { rootName } from "../../../state/auth/auth-table";
import type { Change, Detail } from "../section";

/**
 * Whether a planned change may make a client of the restored cluster fail. A recovery often needs new passwords, backup
 * destinations and authentication, so those do not count. `outdated.ts` checks them for earlier values.
 */
export function takesAway(change: Change): boolean {
  const { action, kind, details } = change;
  if (kind === "prefixQuota" || kind === "userQuota") return true;
  return isAccess(change) && action !== "create" && (action === "delete" || !details.every(isAddition));
}

export function isAccess(change: Change): boolean {
  return ["role", "user", "issuer"].includes(change.kind) && !onlyStoresRootRole(change);
}

/** The role root grants everything, whether or not it is stored, and an imported root user may lack the stored role. */
export function onlyStoresRootRole({ action, kind, name, details }: Change): boolean {
  return action === "create" && kind === "role" && name === rootName && details.length === 0;
}

export interface RestoreFacts {
  readonly hasBaseline: boolean;
  /** The cluster was created from a backup or snapshot. */
  readonly isRecovered: boolean;
  /** An online restore, a migration or a standby has replaced the users, so the baseline may not describe them. */
  readonly hasRestoredUsers: boolean;
  /** There are users other than a root user without a password. */
  readonly hasOwnUsers: boolean;
}

/** Returns the test for planned changes that make a file wait while no version is in effect, or undefined if none does. */
export function reasonToWait(facts: RestoreFacts): ((change: Change) => boolean) | undefined {
  // This is the first use of the flag.
  if (!facts.hasBaseline && !facts.isRecovered && !facts.hasRestoredUsers) return undefined;
  // If the baseline may have missed a removal, an addition or a password may bring back what was removed.
  const missesRemovals = facts.hasRestoredUsers || (!facts.hasBaseline && facts.hasOwnUsers);
  return missesRemovals ? (change) => isAccess(change) || takesAway(change) : takesAway;
}

function isAddition({ field, before, after }: Detail): boolean {
  if (field === "password") return true;
  if (field === "noPassword") return after === undefined;
  return before === undefined && after !== undefined;
}

/**
 * Decides when a starting member serves clients, and what it does with its setup file while it runs.
 *
 * A member applies only the file that it read at startup. It retries until that file is "settled", which means that one of the
 * actions in `versions.ts` (`apply`, `skip` or `wait`) has completed. Then it serves clients. The member never applies later
 * edits; it only compares them with the cluster. If the cluster matches an edit, the startup file is also considered settled.
 */
import { issuerScopesLevel, setupLevel } from "../../../base/feature-level";
import { issuersLevel } from "../sections/issuers";
import type { Setup } from "../setup";

/** Returns the minimum feature level and release that all members need before the file can be applied. */
export function requiredSupport({ issuers = [] }: Setup): {
  readonly level: number;
  readonly release: string;
} {
  if (issuers.length === 0) return { level: setupLevel, release: "0.3.0" };
  const level = issuersLevel(issuers);
  return { level, release: level === issuerScopesLevel ? "0.5.0" : "0.4.0" };
}

export interface StartFacts {
  readonly isSettled: boolean;
  /** The file read at startup requires authentication, but authentication is disabled. */
  readonly lacksAuthentication: boolean;
  /** A member is known to lack the {@link requiredSupport}. */
  readonly hasOlderMember: boolean;
}

/** Whether clients may be served before the file is settled. Only the lack of required authentication forbids that. */
export function mayServeEarly({ lacksAuthentication, hasOlderMember }: StartFacts): boolean {
  // Members of an older release serve without authentication anyway, and waiting for them would stop their upgrade.
  return !lacksAuthentication || hasOlderMember;
}

export interface WaitFacts extends StartFacts {
  readonly hasLeader: boolean;
  /** The last attempt failed at a time when the member could have served early. */
  readonly hasWaitedInVain: boolean;
}

/**
 * Whether the member serves clients before the file is settled. Even when that is allowed, it waits unless an attempt has
 * failed or there is no leader, so that the file is normally applied before the first request.
 */
export function servesEarly(facts: WaitFacts): boolean {
  return mayServeEarly(facts) && (facts.hasWaitedInVain || !facts.hasLeader);
}

export interface AttemptFacts extends StartFacts {
  /** The last attempt rejected the startup file as invalid, and the file on disk has since been edited. */
  readonly isRejectedAndEdited: boolean;
}

/** Whether the member tries to apply the file that it read at startup. */
export function attemptsFile(facts: AttemptFacts): boolean {
  if (facts.isSettled) return false;
  // The member cannot serve until authentication is enabled, so it never gives up.
  if (!mayServeEarly(facts)) return true;
  // Stop retrying a rejected file once it is edited, because a successful retry would overwrite the corrected setup.
  return !facts.isRejectedAndEdited;
}

/**
 * Whether the member may compare an edited file with the cluster. A match lets the member serve clients, which must not happen
 * while it is still waiting to enable the authentication that its startup file requires.
 */
export function mayCompare(facts: StartFacts): boolean {
  return facts.isSettled || mayServeEarly(facts);
}

export interface MemberFiles {
  readonly atStart: Setup;
  /** Undefined if the file is invalid, is a pipe, or has not been read recently. */
  readonly onDisk: Setup | undefined;
  /** The version that this process has recorded as the member's. Undefined while the file is unsettled or waiting. */
  readonly recorded: Setup | undefined;
  readonly isSettled: boolean;
  /** The cluster has a record of this member's version. A restore with users removes it. */
  readonly hasOwnRecord: boolean;
}

/** Returns the file to compare with the cluster: an edited one, or an unchanged one that may need to be recorded. */
export function fileToCompare({
  atStart,
  onDisk,
  recorded,
  isSettled,
  hasOwnRecord,
}: MemberFiles): Setup | undefined {
  const own = recorded ?? atStart;
  const isWaiting = recorded === undefined;
  const needsRecord = isSettled && (isWaiting || !hasOwnRecord);
  if (needsRecord) return onDisk ?? own;
  return Bun.deepEquals(onDisk, own) ? undefined : onDisk;
}

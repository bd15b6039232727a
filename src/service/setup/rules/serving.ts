/**
 * Decides when a starting member serves clients, and what it does with its setup file while it runs.
 *
 * A member applies only the file that it read at its start, and retries until that file is settled: applied, skipped, or left
 * waiting (`versions.ts`). Then it serves clients. It never applies a later edit, but only compares that with the cluster.
 * If the cluster matches such an edit, the file from the start counts as settled too.
 */
import { issuerScopesLevel, setupLevel } from "../../../base/feature-level";
import { issuersLevel } from "../sections/issuers";
import type { Setup } from "../setup";

/** Returns what all members must support before the file can be applied. */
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
  /** The file from the start requires authentication, and that is disabled. */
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

/** A member that may serve early still waits for an attempt that can succeed, so that clients find the file applied. */
export function servesEarly(facts: WaitFacts): boolean {
  return mayServeEarly(facts) && (facts.hasWaitedInVain || !facts.hasLeader);
}

export interface AttemptFacts extends StartFacts {
  /** The last attempt rejected the content of the file from the start, and the file on disk has been edited. */
  readonly isRejectedAndEdited: boolean;
}

/** Whether the member tries to apply the file from its start. */
export function attemptsFile(facts: AttemptFacts): boolean {
  if (facts.isSettled) return false;
  // The member cannot serve until authentication is enabled, so it never gives up.
  if (!mayServeEarly(facts)) return true;
  // A late success of the rejected file would overwrite the corrected setup.
  return !facts.isRejectedAndEdited;
}

/** Clients that wait for authentication must not be admitted because of an edit that does not ask for it. */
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
  /** The last member with the version in effect has been removed or repaired, so another file may replace that version. */
  readonly isOrphaned: boolean;
}

/** Returns the file to compare with the cluster: an edited one, or an unchanged one that may need to be recorded. */
export function fileToCompare({
  atStart,
  onDisk,
  recorded,
  isSettled,
  hasOwnRecord,
  isOrphaned,
}: MemberFiles): Setup | undefined {
  const own = recorded ?? atStart;
  const isWaiting = recorded === undefined;
  const needsRecord = isSettled && (isWaiting || !hasOwnRecord || isOrphaned);
  if (needsRecord) return onDisk ?? own;
  return Bun.deepEquals(onDisk, own) ? undefined : onDisk;
}

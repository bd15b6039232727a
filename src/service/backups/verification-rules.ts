/** Decides what the cluster records after a verification of its backups, or when no member can run a trial restore. */
import type { Verification } from "../../backup/verify";
import type { Obstacle, Verifications } from "../../state/backup-records";

/** Error messages are truncated to this length, because all destinations share one record of limited size. */
export const problemLengthMax = 1_000;

export interface VerificationFacts {
  readonly result: Pick<Verification, "sound" | "problem">;
  /** False if no restore was attempted. Without an identity (a private key), only checksums can be compared. */
  readonly isRestore: boolean;
  readonly atMs: number;
  /** The failure that was on record when this verification started. */
  readonly knownFailure: Verifications["failure"];
}

/** Returns the change to a destination's current record. A field that is set to undefined is cleared. */
export function afterVerification({ failure }: Verifications, facts: VerificationFacts): Verifications {
  const { result, isRestore, atMs, knownFailure } = facts;
  // Only a successful restore clears the failure of an earlier restore. Matching checksums are not sufficient.
  const needsRestore = isRestore || failure?.needsRestore === true;
  if (!result.sound) {
    const problem = result.problem!.slice(0, problemLengthMax);
    return { triedAtMs: atMs, failure: { atMs, needsRestore, problem } };
  }
  // Another verification may have failed on newer files meanwhile.
  if (failure !== undefined && failure.atMs !== knownFailure?.atMs) return {};
  if (isRestore) return { passedAtMs: atMs, failure: undefined, obstacle: undefined };
  return needsRestore ? {} : { failure: undefined };
}

/** Members of different releases compare the text of `reason`, so it must not change. */
export const noIdentity: Obstacle = {
  reason: "backups are encrypted, and no member has their identity in --restore-identity-file",
  isConfigured: true,
};

/** Unlike `noIdentity`, this reason does not prevent the trial restore from being reported as overdue. */
const unknownIdentity: Obstacle = {
  reason: "backups are encrypted, and a member that may have their identity has not responded",
  isConfigured: false,
};

/**
 * Chooses which reason to record when no member can run a trial restore. `answers` contains the reason given by each
 * member that responded.
 */
export function chooseObstacle(answers: readonly Obstacle[], askedMembers: number): Obstacle {
  const [first] = answers;
  if (first === undefined) return { reason: "no member has responded", isConfigured: false };
  // The reason from a member that has the identity takes precedence, because it is more specific.
  const specific = answers.findLast(({ reason }) => reason !== noIdentity.reason);
  if (specific !== undefined) return specific;
  return answers.length < askedMembers ? unknownIdentity : first;
}

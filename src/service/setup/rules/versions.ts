/**
 * Decides whether a member's setup file replaces the version in effect, which is the one that was applied last.
 *
 * Each member has its own copy of the file. The copies have no order, and an outdated copy has the same bytes as a deliberate
 * revert. So the cluster records each member's version, and a file counts as a whole or not at all. Merging parts of several
 * versions could leave a state that nobody wrote.
 */

export interface FileFacts {
  /** The file is the version in effect. */
  readonly isInEffect: boolean;
  /**
   * The file equals the one that this member had before. If the member is new, or has lost its data and was repaired, the
   * file is compared with those of all members instead.
   */
  readonly isUnchanged: boolean;
  /** The names of the current members that have the version in effect. */
  readonly upToDateMembers: readonly string[];
  /** This member is one of them: its previous file is the version in effect. */
  readonly wasUpToDate: boolean;
  /** The file would undo a later one (`outdated.ts`). This is only examined if no member is up to date. */
  readonly isOutdated: boolean;
  /** The file requires authentication, and that is disabled. */
  readonly lacksAuthentication: boolean;
}

/**
 * - `apply`: the file is applied, and becomes the version in effect.
 * - `skip`: the file has been applied before. It is only recorded as this member's.
 * - `wait`: the member is behind. The file is neither applied nor recorded.
 *
 * A file that is skipped or waits still enables the authentication that it requires, and creates root if necessary.
 */
export type FileAction = "apply" | "skip" | "wait";

/** Decides what a member does with the file that it has read at its start. */
export function chooseAction(facts: FileFacts): FileAction {
  // A restart undoes nothing that was changed outside the file, unless that has left the cluster open.
  if (facts.isInEffect) return facts.lacksAuthentication ? "apply" : "skip";
  // A restart without an edit applies nothing, even if the last member with the version in effect has been removed.
  if (facts.isUnchanged) return "skip";
  // Fast-forward only: an edit counts if it was made to the version in effect.
  if (facts.upToDateMembers.length > 0) return facts.wasUpToDate ? "apply" : "wait";
  // No member has the version in effect, so no edit can be a fast-forward. Only the file's content can show its age.
  return facts.isOutdated ? "wait" : "apply";
}

/** The facts about a file that a running member compares with the cluster. `serving.ts` decides when it does that. */
export interface ComparedFile extends FileFacts {
  /** A version is in effect, but the last member that had it has been removed or repaired. */
  readonly isOrphaned: boolean;
}

/** Returns the action that a comparison plans. The plan is written only if {@link judgeComparison} says so. */
export function chooseTrialAction(file: ComparedFile): "apply" | "skip" {
  if (mayReplaceOrphan(file)) return "apply";
  const action = chooseAction(file);
  // The plan of a file that has to wait shows what is pending.
  return action === "wait" ? "apply" : action;
}

/**
 * A version that no member has must not stay in effect once the cluster matches another file, even an unchanged one.
 * Otherwise, a later rollout of that version would be skipped.
 */
function mayReplaceOrphan(file: ComparedFile): boolean {
  return file.isOrphaned && file.isUnchanged && !file.isInEffect;
}

export interface TrialFacts {
  /** The plan changes more than the records about the file. */
  readonly hasChanges: boolean;
  /** A password comes from an environment variable that only the next process will have. */
  readonly hasUnreadPassword: boolean;
}

/**
 * - `record`: the plan is written. The file becomes this member's, and the version in effect if it was planned as `apply`.
 * - `record-if-complete`: likewise, but only if the file lists every existing user, role and issuer that the version in
 *   effect lists. Otherwise, the outcome is `not-in-effect`.
 * - With any other outcome, nothing is written, and the status reports why.
 */
export type ComparisonOutcome =
  "record" | "record-if-complete" | "not-in-effect" | "changes-pending" | "password-not-read";

/** A running member records a file only if the cluster matches it, because another member or `keelson apply` came first. */
export function judgeComparison(file: ComparedFile, trial: TrialFacts): ComparisonOutcome {
  // A restart would skip an unchanged file, so its differences from an orphaned version are not pending.
  if (trial.hasChanges) return mayReplaceOrphan(file) ? "not-in-effect" : "changes-pending";
  // An outdated password may come from the environment of this process, so it must not become the baseline.
  if (trial.hasUnreadPassword) return "password-not-read";
  // An old copy that lacks a newer user has an empty plan too, because the flag deletes no users. If that copy took effect,
  // the status would advise deleting the user.
  const isBehindOthers = chooseAction(file) === "wait" && file.upToDateMembers.length > 0;
  return isBehindOthers ? "record-if-complete" : "record";
}

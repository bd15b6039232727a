/**
 * Decides whether a member's setup file replaces the version in effect, which is the one that was applied last.
 *
 * Each member has its own copy of the file. The copies have no version numbers, and an outdated copy is indistinguishable from
 * a deliberate revert. The cluster therefore records each member's version, and accepts or ignores a file as a whole. Merging
 * parts of several versions could produce a state that matches none of them.
 */

export interface FileFacts {
  /** The file is the version in effect. */
  readonly isInEffect: boolean;
  /**
   * The file equals the one that this member had before. If the member is new, or has lost its data and was repaired, the
   * file is compared with those of all members instead.
   */
  readonly isUnchanged: boolean;
  /** The last `keelson apply` had this file, and no version has taken effect since. */
  readonly isFromCommand: boolean;
  /** The names of the current members that have the version in effect. */
  readonly upToDateMembers: readonly string[];
  /** This member has recorded the version in effect. An equal file from before an edit and its revert does not count. */
  readonly wasUpToDate: boolean;
  /** The file would undo a later one (`outdated.ts`). This is only examined if no member is up to date. */
  readonly isOutdated: boolean;
  /** No version is in effect after a restore or an import of users, and this file may undo that (`restored.ts`). */
  readonly undoesRestore: boolean;
  /** The roles, users and issuers that lack a known grant, and to which the file would add access (`grants.ts`). */
  readonly extendedAfterRemoval: readonly string[];
  /** The file requires authentication, but authentication is disabled. */
  readonly lacksAuthentication: boolean;
}

/**
 * - `apply`: the file is applied, and becomes the version in effect.
 * - `skip`: the file has been applied before. It is only recorded as this member's.
 * - `wait`: the member is behind, or the file may undo a change of access. The file is neither applied nor recorded.
 *
 * With `skip` and `wait`, the member still enables authentication if the file requires it, and creates root if necessary.
 */
export type FileAction = "apply" | "skip" | "wait";

/** Decides what a member does with the file that it read at startup. */
export function chooseAction(facts: FileFacts): FileAction {
  // A restart preserves changes made outside the file, unless they disabled authentication that the file requires.
  if (facts.isInEffect) return facts.lacksAuthentication ? "apply" : "skip";
  // A restart without an edit applies nothing, even if the last member with the version in effect has been removed.
  if (facts.isUnchanged) return "skip";
  // Applying only the rest could revoke a grant without adding its replacement, and lock its clients out.
  if (facts.extendedAfterRemoval.length > 0) return "wait";
  // Fast-forward only: an edit is applied only if it was made to the version in effect.
  if (facts.upToDateMembers.length > 0) return facts.wasUpToDate ? "apply" : "wait";
  // No member has the version in effect, so a fast-forward is impossible. Check the file's content instead.
  return facts.isOutdated || facts.undoesRestore ? "wait" : "apply";
}

/**
 * Whether the backup section is applied although the file waits. Otherwise, a restored cluster would have no backups at its
 * own destinations meanwhile.
 */
export function appliesOnlyBackup(facts: FileFacts): boolean {
  return chooseAction(facts) === "wait" && facts.undoesRestore && !facts.isOutdated;
}

/** Returns the action to plan when comparing a file with the cluster. {@link judgeComparison} decides whether to commit it. */
export function chooseTrialAction(file: FileFacts): "apply" | "skip" {
  if (isRevertedByCommand(file)) return "apply";
  const action = chooseAction(file);
  // Plan `wait` as `apply`, so that the plan lists the pending changes.
  return action === "wait" ? "apply" : action;
}

/** Whether `keelson apply` has gone back to this member's file. If the other version stayed in effect, its rollout would be skipped. */
export function isRevertedByCommand(file: FileFacts): boolean {
  return file.isFromCommand && file.isUnchanged && !file.isInEffect;
}

export interface TrialFacts {
  /** The plan changes the cluster's configuration, not only the records that track the file. */
  readonly hasChanges: boolean;
  /** A password comes from an environment variable that the member cannot read until it restarts. */
  readonly hasUnreadPassword: boolean;
}

/**
 * With `record`, the plan is written: the file becomes this member's, and the version in effect if it was planned as `apply`.
 * With any other outcome, nothing is written, and the status reports why.
 */
export type ComparisonOutcome = "record" | "not-in-effect" | "changes-pending" | "password-not-read";

/** A running member records a file only if the cluster already matches it, for example after `keelson apply`. */
export function judgeComparison(file: FileFacts, trial: TrialFacts): ComparisonOutcome {
  // A restart would skip an unchanged file, so its differences are not pending.
  if (trial.hasChanges) return isRevertedByCommand(file) ? "not-in-effect" : "changes-pending";
  // This process's environment may hold an outdated password, which must not be recorded in the baseline.
  if (trial.hasUnreadPassword) return "password-not-read";
  // An outdated file can have an empty plan too, because the flag neither deletes objects nor restores removed access.
  const isBehindOthers =
    chooseAction(file) === "wait" && !file.wasUpToDate && file.upToDateMembers.length > 0;
  return isBehindOthers && !file.isFromCommand ? "not-in-effect" : "record";
}

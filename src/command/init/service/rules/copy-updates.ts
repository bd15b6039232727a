/**
 * Decides when a copy in /etc/keelson is updated from its original. `admin-token.ts` has the rules for the admin token.
 *
 * The service reads a copy of each file that it cannot read in place. A timer applies these rules as root, with no operator
 * present. The installer records the checksum that both files had when they were last equal. An original that differs from
 * this checksum is "changed", and a copy that differs from it is "edited".
 */

/** After a refusal, the member's status reports the copy as outdated until an operator removes the cause. */
export type CopyVerdict =
  { readonly kind: "keep" | "take" } | { readonly kind: "refuse"; readonly reason: string };

export const keep: CopyVerdict = { kind: "keep" };
export const take: CopyVerdict = { kind: "take" };
export const refuse = (reason: string): CopyVerdict => ({ kind: "refuse", reason });

/** An update must not discard the operator's edit of the copy. */
export const bothEdited: CopyVerdict = refuse("both were edited");
/** Another user must not be able to configure the service, or to have root copy a file that only root can read. */
export const untrustedOriginal: CopyVerdict = refuse(
  "the original has another owner, or is behind another user's link",
);

/** Master keys, cluster secrets and backup identities are not overwritten, because the old ones may still be needed. */
export const isNeverReplaced = (variable: string): boolean =>
  /^KEELSON_(?:ENCRYPTION_|CLUSTER_SECRET_|RESTORE_IDENTITY_)/.test(variable);

/** A certificate and its key are one group. The files of a group are copied and updated together, or not at all. */
export const groupOf = (variable: string): string => variable.replace(/_KEY(?=(?:_FILE)?$)/, "_CERT");

export interface ChangedOriginal {
  readonly original: "changed";
  /** The setting that names the file. */
  readonly variable: string;
  /** Whether the original is a configuration file, which the installer has converted into variables. */
  readonly isConverted: boolean;
  readonly equalsCopy: boolean;
  readonly isCopyEdited: boolean;
  /** See {@link countsAsDeleted}. */
  readonly wasDeleted: boolean;
  /**
   * An original is trusted if it belongs to the same ordinary user as before, if it belongs to root and its path has no
   * symbolic link, or if only root can change where its path leads.
   */
  readonly isTrusted: boolean;
}

export type CopyFacts = { readonly original: "missing" | "unchanged" } | ChangedOriginal;

/** The first rule that applies decides. */
export function decideUpdate(facts: CopyFacts): CopyVerdict {
  // The operator may delete the original, or edit only the copy.
  if (facts.original !== "changed") return keep;
  // Both files have the same new content, so the update only records the new checksum.
  if (facts.equalsCopy) return take;
  if (isNeverReplaced(facts.variable) || facts.isConverted)
    return refuse("it is never updated automatically");
  if (facts.isCopyEdited) return bothEdited;
  // A new file at the path of a deleted one may be unrelated.
  if (facts.wasDeleted) return refuse("the original was deleted and created again");
  return facts.isTrusted ? take : untrustedOriginal;
}

export interface DeletionFacts {
  readonly originalExists: boolean;
  /** The result of the timer's previous run. */
  readonly wasDeleted: boolean;
  /** Whether the service uses the copy, and this run has refused nothing in its group. */
  readonly isFollowed: boolean;
}

/**
 * An original counts as deleted until it exists again and is accepted. If it reappears unchanged, it is assumed to have
 * been temporarily unavailable.
 */
export function countsAsDeleted({ originalExists, wasDeleted, isFollowed }: DeletionFacts): boolean {
  return !originalExists || (wasDeleted && !isFollowed);
}

/** Decides whether `--apply-file` sets the recipients, which are the public keys to which backups are encrypted. */
import { checksumsOf, recipientsChecksum } from "../../../state/backup-records";

export interface RecipientFacts {
  readonly inFile: readonly string[];
  /** Empty if backups are not encrypted. */
  readonly inCluster: readonly string[];
  /** The checksum of the list in the previous file. */
  readonly previousChecksum: number | undefined;
  /** The checksums of the recipients that any change has removed. */
  readonly removedChecksums: readonly number[];
}

/** The file's recipient list is either applied in full or ignored. */
export type RecipientAction = "unchanged" | "take-from-file" | "keep-current";

export function chooseRecipients({
  inFile,
  inCluster,
  previousChecksum,
  removedChecksums,
}: RecipientFacts): RecipientAction {
  if (inFile.join() === inCluster.join()) return "unchanged";
  // The backups are not encrypted now, so even a leaked recipient discloses nothing new.
  if (inCluster.length === 0) return "take-from-file";
  // The file never disables encryption.
  if (inFile.length === 0) return "keep-current";
  // The file's list has not changed, so the difference comes from a change outside the file.
  if (recipientsChecksum(...inFile) === previousChecksum) return "keep-current";
  // The private key of a removed recipient may have leaked.
  if (checksumsOf(inFile).some((one) => removedChecksums.includes(one))) return "keep-current";
  return "take-from-file";
}

/**
 * Keeps a new schedule from writing encrypted data to unencrypted backups, unless an operator asks for that. An existing
 * schedule continues, because it is worse to have no backups. It fails the condition `encryption` instead.
 */
import type { ServerOptions } from "../../config/server-options";
import { hasEncryptionChoice, type Records, storedSchedule } from "../../state/backup-records";

/** The section `backup` of a setup file. */
interface FileBackup {
  readonly schedule: string;
  readonly recipients?: readonly string[];
}

/** `setting` names where the recipients belong, and `none` how to ask for unencrypted backups there. */
export const choiceProblem = (setting: string, none: string): string =>
  `the data directory is encrypted, but the backups would not be; set ${setting} to a public key from ` +
  `"keelson keygen --age FILE", or ${none} for unencrypted backups`;

export const flagChoiceProblem = choiceProblem("--backup-recipient", "to none");

/** Whether this member has a master key, but no `--backup-recipient`. */
export function needsChoice(
  options: Partial<Pick<ServerOptions, "encryption" | "backupRecipients">>,
): boolean {
  return options.encryption?.key !== undefined && options.backupRecipients === undefined;
}

/** Whether the cluster has neither a schedule nor a decision about the encryption of one. */
export function lacksChoice(records: Records): boolean {
  const stored = storedSchedule(records);
  return stored?.schedule === undefined && !hasEncryptionChoice(stored);
}

/** Why a new cluster must not be created with these settings, if they schedule backups. */
export function foundingProblem(options: ServerOptions, inFile: FileBackup | undefined): string | undefined {
  if (!needsChoice(options) || inFile?.recipients !== undefined) return undefined;
  const isInFile = (inFile?.schedule ?? "off") !== "off";
  return isInFile || typeof options.backupSchedule === "object" ? flagChoiceProblem : undefined;
}

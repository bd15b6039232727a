/** Decides which backup locations the installer checks, whether a failed check stops it, and whether it stores AWS credentials. */
import type { ServerOptions } from "../../../../config/server-options";
import { isUrl } from "../../../../destination/destination";
import type { Variables } from "../environment-file";
import { without } from "../settings";

/** Each location is a directory or the URL of an S3 bucket. */
export interface BackupLocations {
  /** The destinations of the schedule in the member's database. They are undefined if the database could not be read. */
  readonly stored: readonly string[] | undefined;
  /** The destinations that the settings name, which may replace the stored ones. They are undefined if no setting has a schedule. */
  readonly declared: readonly string[] | undefined;
  /** Where a member without data looks for backups. */
  readonly sources: readonly string[];
}

/** A schedule in the server's flags takes precedence over one in the setup file. */
export function backupLocationsOf(
  {
    backupSchedule,
    restoreFrom,
    preventEmptyStart,
  }: Pick<ServerOptions, "backupSchedule" | "restoreFrom" | "preventEmptyStart">,
  inSetupFile: readonly string[] | undefined,
  stored: readonly string[] | undefined,
): BackupLocations {
  return {
    stored,
    declared: backupSchedule === "off" ? [] : (backupSchedule?.to ?? inSetupFile),
    sources: [restoreFrom?.destination ?? [], preventEmptyStart ?? []].flat(),
  };
}

/** The installer cannot know what a command calls, or which location --restore-from-file will name. */
const settingsThatMayUseAws = /^KEELSON_(?:S3_|RESTORE_FROM_FILE|.*_COMMAND)/;

function mayUseAws(variables: Variables, { stored, declared = [], sources }: BackupLocations): boolean {
  // A schedule that could not be read may name a bucket.
  if (stored === undefined) return true;
  if ([...stored, ...declared, ...sources].some(isUrl)) return true;
  return Object.keys(variables).some((name) => settingsThatMayUseAws.test(name));
}

/**
 * Removes new AWS variables unless the service may need them, because the member may have inherited personal credentials
 * from a user's shell. Variables that are already installed are kept.
 */
export function withoutUnneededAws(
  variables: Variables,
  installed: Variables,
  locations: BackupLocations,
): Variables {
  if (mayUseAws(variables, locations)) return variables;
  return without(variables, (name) => name.startsWith("AWS_") && !(name in installed));
}

export interface BackupChangeFacts {
  readonly isFirstInstallation: boolean;
  /** Whether a member that was started by hand becomes the service. */
  readonly isAdoption: boolean;
  /** The variables of the running service, or else those of its environment file. */
  readonly before: Variables;
  /** The variables of the new environment file. */
  readonly after: Variables;
  /** The variables of the systemd unit, which apply where the environment file has none. */
  readonly inUnit: Variables;
}

/** BACKUP_[ST] matches --backup-schedule and --backup-to. The setup file (APPLY_) may have a schedule too. */
const backupSettings = /^(?:AWS_|KEELSON_(?:S3_|BACKUP_[ST]|RESTORE_|PREVENT_|APPLY_))/;

/**
 * The checks are strict if this run could be the cause of a problem. Otherwise a failed check is only a warning, because a
 * problem that the service has already must not prevent an upgrade or a repair.
 */
export function areChecksStrict(facts: BackupChangeFacts): boolean {
  const { before, after, inUnit } = facts;
  if (facts.isFirstInstallation || facts.isAdoption) return true;
  const isChanged = (name: string): boolean => (before[name] ?? "") !== (after[name] ?? inUnit[name] ?? "");
  return Object.keys({ ...before, ...after }).some((name) => backupSettings.test(name) && isChanged(name));
}

export interface LocationCheck {
  readonly location: string;
  /** Whether the service must be able to write there, and not only to read. */
  readonly writes: boolean;
  /** Whether a failure stops the installation. Otherwise it is a warning. */
  readonly isRequired: boolean;
}

/** Each location is checked once. A source that is also a destination gets the check of a destination. */
export function locationChecksOf(
  { stored = [], declared, sources }: BackupLocations,
  isStrict: boolean,
): LocationCheck[] {
  const destinations = new Set([...(declared ?? []), ...stored]);
  // A failing destination must not block the installation of settings that replace it.
  const isReplaced = (location: string): boolean => declared !== undefined && !declared.includes(location);
  return [
    ...Array.from(destinations, (location) => ({
      location,
      writes: true,
      isRequired: isStrict && !isReplaced(location),
    })),
    ...Array.from(new Set(sources).difference(destinations), (location) => ({
      location,
      writes: false,
      isRequired: isStrict,
    })),
  ];
}

/**
 * Whether an unreadable file of a stored single sign-on issuer stops the installation. With a setup file it does not,
 * because that file may replace the issuers.
 */
export const areIssuerFilesRequired = (isStrict: boolean, hasSetupFile: boolean): boolean =>
  isStrict && !hasSetupFile;

/** Reads the flags of scheduled backups. */
import { BackupError } from "../destination/backup-error";
import { fromWorkingDirectory, isUrl } from "../destination/destination";
import { BadSchedule, checkGivenSchedule } from "./backups/schedule";
import { checkS3Access } from "../destination/s3-access";
import { parseEndpoint } from "../destination/s3-address";
import { parseRecipients, readRecipientsFile } from "../base/crypto/age/keys";
import type { ServerOptions } from "./server-options";
import type { BackupSchedule } from "../destination/options";
import { type FlagName, flagOf, type FlagValues, type Refuse } from "./flags";
import type { ParsedFlags } from "./parsed-flags";
import { parsed, readRestoreSettings } from "./restore-settings";

const flagOfField = {
  when: "backup-schedule",
  to: "backup-to",
  keep: "backup-keep",
  logInterval: "backup-log-interval",
  maxAge: "backup-max-age",
} as const satisfies Record<keyof BackupSchedule, FlagName>;

/** Missing credentials are only a warning: a member that does not start is worse than a backup that fails. */
export function readBackupSettings(
  flags: ParsedFlags,
  environment: Readonly<Record<string, string | undefined>>,
  warnings: string[],
): Pick<ServerOptions, "backupSchedule" | "backupRecipients" | "s3"> &
  ReturnType<typeof readRestoreSettings> {
  const { values, refuse } = flags;
  const s3 = {
    endpoint: values["s3-endpoint"] || undefined,
    region: values["s3-region"] || undefined,
    credentialsFile: values["s3-credentials-file"] || undefined,
    addressingStyle: values["s3-addressing-style"],
    instanceRole: values["s3-instance-role"],
  };
  if (s3.instanceRole && s3.credentialsFile !== undefined)
    refuse("s3-instance-role", "cannot be combined with --s3-credentials-file; remove one of them");
  const backupSchedule = readSchedule(values, refuse);
  if (s3.endpoint !== undefined) parsed("s3-endpoint", s3.endpoint, parseEndpoint, refuse);
  const checkAccess = () => checkS3Access(s3, environment, (warning) => warnings.push(warning));
  const backsUpToS3 =
    s3.credentialsFile !== undefined ||
    s3.instanceRole ||
    (backupSchedule !== "off" && backupSchedule?.to.some(isUrl));
  const problem = backsUpToS3 || isUrl(values["restore-from"]) ? problemOf(checkAccess) : undefined;
  if (problem !== undefined)
    warnings.push(`${backsUpToS3 ? "backups to S3" : "a restore from S3"} will fail: ${problem}`);
  const restore = readRestoreSettings(flags);
  const written = typeof backupSchedule === "object" ? backupSchedule.to : undefined;
  if (restore.restoreFrom !== undefined && written?.includes(restore.restoreFrom.destination) === false)
    warnings.push(
      "--restore-from is not listed in --backup-to, so a later restore will not find this cluster's backups",
    );
  return { backupSchedule, backupRecipients: readRecipients(values, refuse), s3, ...restore };
}

function readRecipients(values: FlagValues, refuse: Refuse): string[] | undefined {
  const { "backup-recipient": given, "backup-recipients-file": path } = values;
  if (given.length === 0 && path === "") return undefined;
  if (given.includes("none"))
    return given.length === 1 && path === ""
      ? []
      : refuse("backup-recipient", '"none" cannot be combined with other recipients');
  const fromFile = path === "" ? [] : parsed("backup-recipients-file", path, readRecipientsFile, refuse);
  return parsed("backup-recipient", [...given, ...fromFile], parseRecipients, refuse);
}

function problemOf(check: () => unknown): string | undefined {
  try {
    return void check();
  } catch (error) {
    if (error instanceof BackupError) return error.message;
    throw error;
  }
}

function readSchedule(values: FlagValues, refuse: Refuse): ServerOptions["backupSchedule"] {
  const when = values["backup-schedule"];
  if (when === "off") return "off";
  if (when === "") {
    const given = Object.values(flagOfField).find(
      (name) => !["", "off", flagOf(name).fallback].includes(String(values[name])),
    );
    return given && refuse(given, "requires --backup-schedule, such as --backup-schedule 1h");
  }
  try {
    return checkGivenSchedule({
      when,
      to: values["backup-to"].map(fromWorkingDirectory),
      keep: values["backup-keep"],
      logInterval: values["backup-log-interval"],
      maxAge: values["backup-max-age"],
    });
  } catch (error) {
    if (error instanceof BadSchedule && error.field !== "recipients")
      refuse(flagOfField[error.field], error.problem);
    throw error;
  }
}

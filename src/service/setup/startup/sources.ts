/**
 * The two sources of a member's setup: `--apply-file` and the `--backup-*` flags. A majority must agree on each
 * separately.
 */
import type { ServerOptions } from "../../../config/server-options";
import { backupSectionOf } from "../sections/backup";
import type { Setup } from "../setup";

/** A setup whose recipients are outside `backup`, because flags can set them without a schedule. */
export interface SetupFile extends Omit<Setup, "backup"> {
  readonly backup?: Omit<NonNullable<Setup["backup"]>, "recipients"> | undefined;
  readonly recipients?: readonly string[] | undefined;
}

export type SourceName = "file" | "flags";

export interface Source {
  readonly name: SourceName;
  readonly file: SetupFile;
}

type BackupFlags = Partial<Pick<ServerOptions, "backupSchedule" | "backupRecipients">>;

export function fileOf(setup: Setup): SetupFile {
  if (setup.backup === undefined) return setup;
  const { recipients, ...backup } = setup.backup;
  return { ...setup, backup, recipients };
}

/** `setup` is the content of `--apply-file`. Validation ensures that it and the flags do not both have a schedule. */
export function sourcesOf(setup: Setup | undefined, flags: BackupFlags): Source[] {
  const { backupSchedule, backupRecipients } = flags;
  if (setup?.backup !== undefined) {
    const file = fileOf(setup);
    return [{ name: "file", file: { ...file, recipients: backupRecipients ?? file.recipients } }];
  }
  const sources: Source[] = setup === undefined ? [] : [{ name: "file", file: setup }];
  if (backupSchedule === undefined && backupRecipients === undefined) return sources;
  const backup = backupSchedule && backupSectionOf(backupSchedule === "off" ? undefined : backupSchedule);
  return [...sources, { name: "flags", file: { backup, recipients: backupRecipients } }];
}

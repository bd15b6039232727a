/**
 * Determines the previous setup file for rules 2 and 3 in `service/setup/README.md`, including after a recovery or an
 * upgrade from release 0.8.0 or earlier.
 */
import { agreedSetupLevel } from "../../../base/feature-level";
import { type BackupSchedule, storedSchedule } from "../../../state/backup-records";
import { appliedFilesKind, baselineKind, comparedSetupKind, replacedUsersKind } from "../../../state/setup";
import type { Plan, SetupObject } from "../section";
import { backupSectionOf, withLogInterval } from "../sections/backup";
import { type Agreed, AgreedRecord, matcherOf } from "./agreed";
import { labelOf, objectsIn, type State } from "./objects";
import type { SetupFile, Source } from "./sources";

export interface Previous {
  readonly file: SetupFile;
  /** Whether the object has been created, changed or deleted outside the setup file. */
  readonly isChanged: (object: SetupObject) => boolean;
}

const isBackupSetting = ({ kind }: SetupObject): boolean => kind === "backup" || kind === "recipients";

/** Whether the file was last applied by release 0.8.0 or earlier, in this cluster. */
export function isAppliedByEarlierRelease({ name }: Source, { namedRecords }: State): boolean {
  return name === "file" && namedRecords.count(appliedFilesKind) > 0;
}

/**
 * True if this cluster has never compared its state with the file or flags. Any existing record of them then comes
 * from a backup or snapshot.
 */
export function isRestored({ name }: Source, { namedRecords }: State): boolean {
  return namedRecords.get(comparedSetupKind, name) === undefined;
}

export function previousOf(source: Source, agreed: Agreed | undefined, state: State): Previous {
  const { name, file } = source;
  if (isAppliedByEarlierRelease(source, state)) return inheritedFile(file);
  if (agreed === undefined && name === "flags") return inheritedFlags(file, state);
  if (agreed === undefined && state.namedRecords.count(baselineKind) === 0)
    return { file: {}, isChanged: () => false };
  const previous = agreed === undefined ? inheritedFile(file) : compared(source, agreed, state);
  if (!isRestored(source, state)) return previous;
  // Restored backup settings belong to the original cluster, so the file overrides them.
  return { ...previous, isChanged: (object) => !isBackupSetting(object) && previous.isChanged(object) };
}

function compared({ name }: Source, agreed: Agreed, state: State): Previous {
  const now = objectsIn(state);
  const matches = matcherOf(agreed, now, state);
  const overridden = new Set(agreed.overridden);
  // If a backup setting has moved between the flags and the file, compare it with its former source.
  const other = new AgreedRecord(state.namedRecords, name === "file" ? "flags" : "file").value;
  const isFromOther = (object: SetupObject): boolean =>
    isBackupSetting(object) &&
    agreed.file[object.kind as "backup" | "recipients"] === undefined &&
    other !== undefined &&
    matcherOf(other, now, state)(object);
  const isChanged = (object: SetupObject): boolean =>
    overridden.has(labelOf(object)) || !(matches(object) || isFromOther(object));
  return { file: agreed.file, isChanged };
}

/**
 * Earlier releases stored only hashes of the file, so every object is left unchanged. The exception is authentication,
 * which those releases enabled at each start if the file required it.
 */
function inheritedFile(file: SetupFile): Previous {
  return { file, isChanged: ({ kind }) => kind !== "authentication" || file.authentication !== true };
}

/** Earlier releases recorded the flags that they had applied. Applying those again could undo a later change. */
function inheritedFlags({ backup, recipients }: SetupFile, { namedRecords }: State): Previous {
  const stored = storedSchedule(namedRecords);
  const isOwnSchedule = (text: string | undefined): boolean => {
    if (text === undefined || backup === undefined) return false;
    const used = JSON.parse(text) as BackupSchedule | "off";
    if (used === "off") return backup.schedule === "off";
    return Bun.deepEquals(backupSectionOf(used), withLogInterval(backup, used.logInterval));
  };
  const isUsed = {
    backup: [stored?.flags, ...(stored?.otherFlags ?? [])].some(isOwnSchedule),
    recipients: [stored?.recipientFlags, ...(stored?.otherRecipientFlags ?? [])].includes(recipients?.join()),
  };
  return { file: {}, isChanged: ({ kind }) => (kind === "backup" ? isUsed.backup : isUsed.recipients) };
}

/**
 * Marks the source as compared. Once a downgrade to release 0.8.0 is impossible, also deletes that release's records.
 */
export function planCompared({ name }: Source, plan: Plan): void {
  const { namedRecords, featureLevel } = plan.member.state;
  if (namedRecords.get(comparedSetupKind, name) === undefined) plan.record(comparedSetupKind, name, {});
  if (name !== "file" || featureLevel < agreedSetupLevel) return;
  for (const kind of [appliedFilesKind, baselineKind, replacedUsersKind])
    for (const one of namedRecords.namesOf(kind)) plan.record<unknown>(kind, one, undefined);
}

/** The section `backup`: the backup schedule, with the values of the `--backup-*` flags. */
import { type Static, Type } from "@sinclair/typebox";
import { hasMissed, inheriting } from "../../../backup/last-recipients";
import type { BackupSchedule } from "../../../destination/options";
import {
  BadSchedule,
  checkGivenSchedule,
  checkRecipients,
  checkSchedule,
  type GivenSchedule,
  logIntervalDefault,
} from "../../../config/backups/schedule";
import {
  backupProgressKind,
  backupScheduleKind,
  checksumsOf,
  hasEncryptionChoice,
  recipientsChecksum,
  replacedOf,
  scheduleName,
  storedRecipients,
  type StoredSchedule,
  storedSchedule,
} from "../../../state/backup-records";
import { choiceProblem, lacksChoice } from "../../backups/encryption-choice";
import { scheduleWrites } from "../../backups/schedule-writes";
import { BadSetup } from "../field";
import { chooseRecipients } from "../rules/recipients";
import { closedObject, type Detail, type Plan, section } from "../section";

const BackupShape = closedObject("SetupBackup", {
  schedule: Type.String({ description: 'A duration, a cron expression in UTC, or "off".' }),
  to: Type.Optional(Type.Array(Type.String(), { description: "Absolute paths of directories, or S3 URLs." })),
  keep: Type.Optional(Type.String({ description: "The retention, as for --backup-keep." })),
  logInterval: Type.Optional(
    Type.String({
      description: `How often the log is archived, or "off". Default: unchanged, or ${logIntervalDefault} in a new schedule.`,
    }),
  ),
  maxAge: Type.Optional(
    Type.String({ description: "The age at which a backup is overdue. Default: two intervals." }),
  ),
  recipients: Type.Optional(
    Type.Array(Type.String(), {
      description:
        "The age public keys for encrypting backups. Unchanged if omitted. Required for a new schedule if the data directory is encrypted; [] disables encryption.",
    }),
  ),
});
type Wanted = Static<typeof BackupShape>;

const fieldNames = ["schedule", "to", "keep", "logInterval", "maxAge", "recipients"] as const;
/** Only bounds the reading. `checkSchedule` has the real limit. */
const listReadMax = 100;
const fileRecipientsMax = 32;

/** Undefined if backups are off. @throws {BadSchedule} */
export function scheduleOf({ schedule, to = [], ...others }: Wanted): BackupSchedule | undefined {
  return schedule === "off" ? undefined : checkSchedule({ when: schedule, to, ...others });
}

function wantedOf(schedule: GivenSchedule | undefined): Wanted {
  if (schedule === undefined) return { schedule: "off" };
  const { when, to, keep, logInterval, maxAge } = schedule;
  return { schedule: when, to: [...to], keep, ...(logInterval && { logInterval }), maxAge };
}

/** The section with this log interval, unless it has one or turns backups off. */
export function withLogInterval({ recipients, ...wanted }: Wanted, logInterval: string): Wanted {
  return { ...wantedOf(scheduleOf({ logInterval, ...wanted })), ...(recipients && { recipients }) };
}

export const backup = section({
  shape: BackupShape,
  read(field) {
    const given = field.fields(fieldNames);
    const schedule =
      given.schedule?.text() ??
      field.refuse('missing field "schedule"; set it to a duration such as 1h, a cron expression, or off');
    const [to = [], recipients] = [given.to, given.recipients].map(
      (one) => one && (one.isList ? one.list(listReadMax) : [one]).map((item) => item.text()),
    );
    const [keep = "", logInterval = "", maxAge = ""] = [given.keep, given.logInterval, given.maxAge].map(
      (one) => one?.text(),
    );
    try {
      const input = { when: schedule, to, keep, logInterval, maxAge };
      const wanted = wantedOf(schedule === "off" ? undefined : checkGivenSchedule(input));
      return { ...wanted, ...(recipients && { recipients: checkRecipients(recipients) }) };
    } catch (error) {
      if (!(error instanceof BadSchedule)) throw error;
      const name = error.field === "when" ? "schedule" : error.field;
      return given[name]?.refuse(error.problem) ?? field.refuse(`missing field "${name}"; ${error.problem}`);
    }
  },
  plan: planGivenBackup,
});

function planGivenBackup(given: Wanted, plan: Plan): void {
  const records = plan.member.state.namedRecords;
  const isNew = given.schedule !== "off" && given.recipients === undefined;
  if (isNew && plan.needsEncryptionChoice && lacksChoice(records))
    throw new BadSetup(choiceProblem("backup.recipients", "to []"));
  // An empty list is recorded as a choice even if it changes nothing.
  const isFirstChoice = given.recipients?.length === 0 && !hasEncryptionChoice(storedSchedule(records));
  planBackup(given, plan, isFirstChoice ? {} : undefined);
}

function planBackup(given: Wanted, plan: Plan, noted?: Partial<StoredSchedule>): void {
  const records = plan.member.state.namedRecords;
  const wanted = withLogInterval(given, storedSchedule(records)?.schedule?.logInterval ?? logIntervalDefault);
  const { recipients } = wanted;
  const present: Wanted = {
    ...wantedOf(storedSchedule(records)?.schedule),
    ...(recipients && { recipients: [...storedRecipients(records)] }),
  };
  const details = fieldNames.flatMap((field): Detail[] => {
    const [before, after] = [present[field], wanted[field]].map((value) =>
      Array.isArray(value) ? value.join(", ") || "none" : value,
    );
    return before === after
      ? []
      : [{ field, ...(before !== undefined && { before }), ...(after !== undefined && { after }) }];
  });
  if (!plan.put({ kind: "backup" }, true, details) && noted === undefined) return;
  const { stored, restarts } = scheduleWrites(
    records,
    { schedule: scheduleOf(wanted), ...(recipients && { recipients }), ...noted },
    plan.member.logTimeMs(),
  );
  for (const { name, value } of restarts) plan.record(backupProgressKind, name, value);
  plan.record(backupScheduleKind, scheduleName, stored);
}

/** Plans the section for `--apply-file`. Returns true if the cluster keeps recipients that differ from the file's. */
export function planFileBackup({ recipients, ...rest }: Wanted, plan: Plan): boolean {
  if (recipients === undefined) {
    planGivenBackup(rest, plan);
    return false;
  }
  const stored = historyFor(recipients, plan);
  const { recipients: current = [], fileRecipients: lists = [] } = stored;
  const inherited = plan.member.state.lineage?.lastRecipients?.replacedRecipients;
  const replacedRecipients = replacedOf(stored, stored.replacedRecipients, inherited);
  const [previousChecksum] = lists;
  const action = chooseRecipients({
    inFile: recipients,
    inCluster: current,
    previousChecksum,
    removedChecksums: replacedRecipients,
  });
  const wanted = action === "take-from-file" ? { ...rest, recipients } : rest;

  // The file's list is recorded even if it does not take effect, so that the next file can be compared with it.
  const checksum = recipientsChecksum(...recipients);
  const isSameList = checksum === previousChecksum;
  const fileRecipients = isSameList ? lists : [checksum, ...lists].slice(0, fileRecipientsMax);
  const isRecorded =
    isSameList && storedSchedule(plan.member.state.namedRecords)?.fileRecipients !== undefined;
  planBackup(wanted, plan, isRecorded ? undefined : { fileRecipients, replacedRecipients });
  return action === "keep-current";
}

/** The schedule's record, including what a recovered or upgraded cluster has not stored yet. */
function historyFor(listed: readonly string[], { member: { state } }: Plan): StoredSchedule {
  const [own, last] = [storedSchedule(state.namedRecords) ?? { setAtMs: 0 }, state.lineage?.lastRecipients];
  const stored = last && hasMissed(own, last) ? inheriting(own, last, own.setAtMs) : own;
  // Release 0.5.0 did not record replaced recipients, so assume that the file lists them. The first change is ignored,
  // because it only enabled encryption.
  const untracked = (stored.recipientChanges ?? 0) - (own.trackedChanges ?? 0);
  return untracked > 1 ? withEarlierFile(stored, listed) : stored;
}

function withEarlierFile(stored: StoredSchedule, listed: readonly string[]): StoredSchedule {
  if (stored.fileRecipients !== undefined) return stored;
  const replacedRecipients = replacedOf(stored, checksumsOf(listed), stored.replacedRecipients);
  return { ...stored, fileRecipients: [recipientsChecksum(...listed)], replacedRecipients };
}

/** Records the recipients of a file that release 0.5.0 or earlier has applied. */
export function noteFileRecipients(recipients: readonly string[], plan: Plan): void {
  const stored = storedSchedule(plan.member.state.namedRecords);
  if (stored !== undefined && stored.fileRecipients === undefined)
    plan.record(backupScheduleKind, scheduleName, withEarlierFile(stored, recipients));
}

/** The section `backup`: the backup schedule, with the values of the `--backup-*` flags. */
import { type Static, Type } from "@sinclair/typebox";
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
  hasEncryptionChoice,
  scheduleName,
  storedRecipients,
  storedSchedule,
} from "../../../state/backup-records";
import { choiceProblem, lacksChoice } from "../../backups/encryption-choice";
import { scheduleWrites } from "../../backups/schedule-writes";
import { BadSetup } from "../field";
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

/** Undefined if backups are off. @throws {BadSchedule} */
export function scheduleOf({ schedule, to = [], ...others }: Wanted): BackupSchedule | undefined {
  return schedule === "off" ? undefined : checkSchedule({ when: schedule, to, ...others });
}

export function backupSectionOf(schedule: GivenSchedule | undefined): Wanted {
  if (schedule === undefined) return { schedule: "off" };
  const { when, to, keep, logInterval, maxAge } = schedule;
  return { schedule: when, to: [...to], keep, ...(logInterval && { logInterval }), maxAge };
}

/** The section with this log interval, unless it has one or turns backups off. */
export function withLogInterval({ recipients, ...wanted }: Wanted, logInterval: string): Wanted {
  return { ...backupSectionOf(scheduleOf({ logInterval, ...wanted })), ...(recipients && { recipients }) };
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
      const wanted = backupSectionOf(schedule === "off" ? undefined : checkGivenSchedule(input));
      return { ...wanted, ...(recipients && { recipients: checkRecipients(recipients) }) };
    } catch (error) {
      if (!(error instanceof BadSchedule)) throw error;
      const name = error.field === "when" ? "schedule" : error.field;
      return given[name]?.refuse(error.problem) ?? field.refuse(`missing field "${name}"; ${error.problem}`);
    }
  },
  plan: planBackup,
});

function planBackup(given: Wanted, plan: Plan): void {
  const records = plan.member.state.namedRecords;
  const isNew = given.schedule !== "off" && given.recipients === undefined;
  if (isNew && plan.needsEncryptionChoice && lacksChoice(records))
    throw new BadSetup(choiceProblem("backup.recipients", "to []"));
  // An empty list is recorded as a choice even if it changes nothing.
  const isFirstChoice = given.recipients?.length === 0 && !hasEncryptionChoice(storedSchedule(records));
  const wanted = withLogInterval(given, storedSchedule(records)?.schedule?.logInterval ?? logIntervalDefault);
  const { recipients } = wanted;
  const present: Wanted = {
    ...backupSectionOf(storedSchedule(records)?.schedule),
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
  if (!plan.put({ kind: "backup" }, true, details) && !isFirstChoice) return;
  const { stored, restarts } = scheduleWrites(
    records,
    { schedule: scheduleOf(wanted), ...(recipients && { recipients }) },
    plan.member.logTimeMs(),
  );
  for (const { name, value } of restarts) plan.record(backupProgressKind, name, value);
  plan.record(backupScheduleKind, scheduleName, stored);
}

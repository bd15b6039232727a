/** `keelson backup schedule`: shows, sets and removes the backup schedule of a running cluster. */
import {
  BadSchedule,
  checkSchedule,
  keepDefault,
  logIntervalDefault,
  scheduleTexts,
  splitDestinations,
} from "../../config/backups/schedule";
import { BadUsage } from "../../config/bad-usage";
import { boolean } from "../../config/flag-types";
import type { BackupScheduleJson } from "../../rest/operations/backups";
import { type Command, command } from "../framework/command-line";
import { confirm, confirmFlags } from "../framework/confirm";
import { Failure } from "../framework/failure";
import { flag, nonEmpty } from "../framework/flag";
import { complain } from "../framework/output";
import { clusterFlags, Remote } from "../inspect/remote";
import { safe } from "../inspect/screen";
import { sendRequest } from "../rest-request";
import { recipientFlags, recipientsOf } from "../snapshot/age-files";
import { destinationTimeoutMs, factLines, noScheduleText } from "./common";
import { printResult } from "../result";

const path = "/backups/schedule";
const checkWith = "keelson backup schedule show";
const flagNames = { logInterval: "log-interval", maxAge: "max-age" } as Readonly<Record<string, string>>;

export function scheduleLines(schedule: BackupScheduleJson, withDestinations = true): string[] {
  const texts = scheduleTexts(schedule);
  return factLines([
    ["Schedule", texts.when],
    ["Destinations", withDestinations ? schedule.to.join(", ") : undefined],
    ["Retention", texts.keep],
    ["Log archive", texts.logInterval],
    ["Alarm", texts.maxAge],
    ["Recipients", schedule.recipients?.join(", ") || "None (not encrypted)"],
  ]);
}

async function read(remote: Remote): Promise<BackupScheduleJson | undefined> {
  return (await sendRequest(remote, { method: "GET", path, allowsMissing: true })).body;
}

const showCommand = command({
  summary: "show the backup schedule",
  details: "Exits with 1 if no backups are scheduled.",
  examples: ["%"],
  flags: clusterFlags,
  async run({ flags }) {
    const schedule = await read(await Remote.of(flags));
    if (schedule === undefined) throw new Failure(1, noScheduleText);
    printResult(flags, schedule, ...scheduleLines(schedule));
  },
});

const setCommand = command({
  summary: "schedule backups, or change the schedule",
  details:
    "Settings that are not specified keep their current values. Each new destination is tested first. S3 endpoints " +
    "and credentials come from the --s3-* flags of each member. If backups are paused, because the cluster is a copy, " +
    "they resume at the destinations in --to.",
  examples: ["% --when daily --to s3://backups/prod", "% --log-interval 10s"],
  flags: {
    when: flag(
      nonEmpty("schedule"),
      'an interval such as 6h, "daily", or a cron expression in UTC such as "30 2 * * *"',
    ),
    to: flag(
      nonEmpty("destination"),
      "s3://bucket/prefix, or the absolute path of a directory that all members share",
      { repeats: true },
    ),
    keep: flag(nonEmpty("rules"), `retention rules (initially ${keepDefault})`),
    "log-interval": flag(
      nonEmpty("duration"),
      `how often to archive the log for point-in-time restores, or "off" (initially ${logIntervalDefault})`,
    ),
    "max-age": flag(
      nonEmpty("duration"),
      'raise the alarm when the newest backup is older than this; "auto" means two scheduled runs (initially auto)',
    ),
    recipient: {
      ...recipientFlags.recipient,
      help: "encrypt backups to this age public key",
    },
    "recipients-file": {
      ...recipientFlags["recipients-file"],
      help: "encrypt backups to the public keys in this file",
    },
    "no-encryption": flag(boolean, "store unencrypted backups, even if the data directory is encrypted", {
      conflicts: ["recipient", "recipients-file"],
      group: "Encryption",
    }),
    ...clusterFlags,
  },
  async run({ flags }) {
    const { when, keep, logInterval, maxAge, noEncryption = false } = flags;
    const to = flags.to?.flatMap(splitDestinations);
    const recipients = recipientsOf(flags);
    const given = Object.entries({ when, to, keep, logInterval, maxAge }).filter(([, value]) => value);
    const encryption = (recipients.length > 0 || noEncryption) && { recipients };
    if (given.length === 0 && !encryption)
      throw new BadUsage("no settings specified; for a new schedule, pass --when and --to");
    const remote = await Remote.of(flags);
    // Recipients that are left out of the request stay as they are.
    const { recipients: _, ...before } = (await read(remote)) ?? {};
    const wanted: Partial<BackupScheduleJson> = { ...before, ...Object.fromEntries(given) };
    if (wanted.when === undefined || wanted.to === undefined)
      throw new BadUsage("a new schedule requires --when and --to");
    if (to === undefined) await refuseIfPaused(remote);
    const { body } = await sendRequest(remote, {
      method: "PUT",
      path,
      body: { ...checked(wanted as BackupScheduleJson), ...encryption },
      checkWith,
      timeoutMinMs: destinationTimeoutMs,
    });
    printResult(flags, body, ...scheduleLines(body!));
    for (const warning of body!.warnings ?? []) complain(safe(`warning: ${warning}`));
  },
});

/** Setting the schedule resumes paused backups, which a change of another setting must not do in passing. */
async function refuseIfPaused(remote: Remote): Promise<void> {
  const { body } = await sendRequest(remote, { method: "GET", path: "/backups/status" });
  const paused = body!.destinations.find((one) => one.paused === true);
  if (paused !== undefined) throw new Failure(1, safe(`--to is required: ${paused.problem}`));
}

/** Reports an invalid setting under the name of its flag. */
function checked(schedule: BackupScheduleJson) {
  try {
    return checkSchedule(schedule);
  } catch (error) {
    if (!(error instanceof BadSchedule)) throw error;
    throw new BadUsage(safe(`--${flagNames[error.field] ?? error.field}: ${error.problem}`));
  }
}

const offCommand = command({
  summary: "stop scheduled backups and log archiving; existing backups are retained",
  examples: ["%", "% --yes"],
  flags: { ...confirmFlags, ...clusterFlags },
  async run({ flags }) {
    const remote = await Remote.of(flags);
    const schedule = await read(remote);
    const report = (removed: boolean, text: string) =>
      printResult(flags, { removed, schedule, dryRun: flags.dryRun }, safe(text));
    if (schedule === undefined) return report(false, "No backups are scheduled.");
    const backups = `backups to ${schedule.to.join(", ")}`;
    if (flags.dryRun === true) return report(false, `Would stop ${backups}.`);
    await confirm(flags, safe(`Stop ${backups}?`));
    await sendRequest(remote, { method: "DELETE", path, checkWith });
    report(true, `Stopped ${backups}. Existing backups are retained.`);
  },
});

export const scheduleCommand: Command = {
  summary: "show, set or remove the backup schedule",
  examples: ["% set --when daily --to s3://backups/prod", "% show"],
  commands: { show: showCommand, set: setCommand, off: offCommand },
};

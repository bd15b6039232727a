/** The command `keelson backup`, for the scheduled backups of a running cluster. */
import type { ListingJson } from "../../backup/json";
import type { Verification } from "../../backup/verify";
import { countOf } from "../../base/text/format";
import { printableJson } from "../../base/text/printable-json";
import type { JobJson } from "../../rest/operations/maintenance";
import type { Activity } from "../../service/backups/leader-calls";
import { type Command, command } from "../framework/command-line";
import { Failure } from "../framework/failure";
import { printLines } from "../framework/output";
import { progressOf, reportFlags } from "../framework/report";
import { Remote } from "../inspect/remote";
import { safe } from "../inspect/screen";
import { followJob } from "../rest-job";
import { sendRequest } from "../rest-request";
import { identityFlags } from "../snapshot/age-files";
import { clusterFlags, destinationTimeoutMs, factLines, seriesFlag, withQuery } from "./common";
import { identityHeaders } from "./identity-header";
import { printListing, shownTime } from "./listing";
import { scheduleCommand } from "./schedule";
import { statusCommand } from "./status";

const destinationText =
  "The destination is a directory on the member or s3://bucket/prefix. The default is the first " +
  "destination in the backup schedule.";

const nowCommand = command({
  summary: "back up to all scheduled destinations now",
  examples: ["%"],
  flags: { ...clusterFlags, ...reportFlags },
  async run({ flags }) {
    const checkWith = "keelson backup list";
    const remote = await Remote.of(flags);
    const { client, body } = await sendRequest<JobJson>(remote, {
      method: "POST",
      path: "/backups",
      checkWith,
    });
    const result = await followJob<{ backups: Activity[] }>(client, body!.id, {
      what: "the backup",
      progress: progressOf(flags),
      ifCanceled: "stopped waiting; the leader continues the backup",
      checkWith,
    });
    printLines(
      flags.writeOut === "json"
        ? [printableJson(result)]
        : result.backups.map(({ destination, backup }) => safe(`Stored backup ${backup} in ${destination}.`)),
    );
  },
});

const listCommand = command({
  summary: "list the backups and the restorable time ranges",
  details: `${destinationText} Without a running cluster, use keelson snapshot list.`,
  usage: "[destination]",
  examples: ["%", "% s3://backups/prod -w json"],
  flags: clusterFlags,
  async run({ arguments: [destination], flags, say }) {
    const { body } = await sendRequest<ListingJson>(await Remote.of(flags), {
      method: "GET",
      path: withQuery("/backups", { destination }),
      timeoutMinMs: destinationTimeoutMs,
    });
    printListing(body!, flags.writeOut, say);
  },
});

const verifyCommand = command({
  summary: "test a restore of the latest state, without changing the store",
  details:
    `${destinationText} The member restores the latest state into a temporary directory and compares ` +
    "the resulting hash with the recorded hash. For encrypted backups, only checksums are verified " +
    "unless you pass --identity. Exits with 1 if a file is damaged or missing.",
  usage: "[destination]",
  examples: ["%", "% s3://backups/prod --identity key.txt"],
  flags: { series: seriesFlag, ...identityFlags, ...clusterFlags, ...reportFlags },
  async run({ arguments: [destination], flags, say }) {
    const remote = await Remote.of(flags);
    const { client, body } = await sendRequest<JobJson>(remote, {
      method: "POST",
      path: withQuery("/backups/verify", { destination, series: flags.series }),
      headers: identityHeaders(flags, remote, say),
      isReadOnly: true,
      timeoutMinMs: destinationTimeoutMs,
    });
    const result = await followJob<Verification>(client, body!.id, {
      what: "the test restore",
      progress: progressOf(flags),
    });
    if (flags.writeOut === "json") printLines([printableJson(result)]);
    else if (result.revision !== undefined) printLines(verificationLines(result));
    if (!result.sound) throw new Failure(1, safe(result.problem ?? "the test restore failed"));
  },
});

function verificationLines(result: Verification): string[] {
  const { destination, verification, backup, revision, time, keys, compared } = result;
  return [
    verification === "restore"
      ? "The latest state can be restored."
      : "The checksums match. The files are encrypted; pass --identity to test a restore.",
    ...factLines([
      ["Destination", destination],
      ["Base backup", backup],
      ["Revision", revision],
      ["Point in time", time && shownTime(time)],
      ["Keys", keys === undefined ? undefined : countOf(keys)],
      ["Checks", compared],
    ]),
  ];
}

export const backupCommand: Command = {
  details: "To restore from a backup, use keelson restore.",
  examples: ["% schedule set --when daily --to s3://backups/prod", "% status", "% now"],
  commands: {
    status: statusCommand,
    now: nowCommand,
    list: listCommand,
    verify: verifyCommand,
    schedule: scheduleCommand,
  },
};

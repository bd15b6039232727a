/** The command `keelson backup`, for the scheduled backups of a running cluster. */
import type { Verification } from "../../backup/verify";
import { countOf } from "../../base/text/format";
import { type Command, command } from "../framework/command-line";
import { Failure } from "../framework/failure";
import { printLines } from "../framework/output";
import { progressOf, reportFlags } from "../framework/report";
import { clusterFlags, Remote } from "../inspect/remote";
import { safe } from "../inspect/screen";
import { runJob } from "../rest-job";
import { getBody } from "../rest-request";
import { identityFlags } from "../snapshot/age-files";
import { destinationTimeoutMs, factLines, seriesFlag, withQuery } from "./common";
import { identityHeaders } from "./identity-header";
import { printListing } from "./listing";
import { scheduleCommand } from "./schedule";
import { statusCommand } from "./status";
import { printResult, timeOf } from "../result";

const destinationText =
  "The destination is a directory on the member or s3://bucket/prefix. The default is the first " +
  "destination in the backup schedule.";

const nowCommand = command({
  summary: "back up to all scheduled destinations now",
  examples: ["%"],
  flags: { ...clusterFlags, ...reportFlags },
  async run({ flags }) {
    const result = await runJob(
      await Remote.of(flags),
      { path: "/backups" },
      {
        what: "the backup",
        progress: progressOf(flags),
        ifCanceled: "stopped waiting; the leader continues the backup",
        checkWith: "keelson backup list",
      },
    );
    const lines = result.backups.map(
      ({ destination, backup }) => `Stored backup ${backup} in ${destination}.`,
    );
    printResult(flags, result, ...lines.map(safe));
  },
});

const listCommand = command({
  summary: "list the backups and the restorable time ranges",
  details: `${destinationText} Without a running cluster, use keelson snapshot list.`,
  usage: "[destination]",
  examples: ["%", "% s3://backups/prod -w json"],
  flags: clusterFlags,
  async run({ arguments: [destination], flags, say }) {
    const path = withQuery("/backups", { destination });
    const listing = await getBody(await Remote.of(flags), path, {
      timeoutMinMs: destinationTimeoutMs,
    });
    printListing(listing, flags.writeOut, say);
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
    const request = {
      path: withQuery("/backups/verify", { destination, series: flags.series }),
      headers: identityHeaders(flags, remote, say),
      isReadOnly: true,
      timeoutMinMs: destinationTimeoutMs,
    };
    const options = { what: "the test restore", progress: progressOf(flags) };
    const result = await runJob(remote, request, options);
    if (flags.writeOut === "json") printResult(flags, result);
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
      ["Point in time", time && timeOf(time)],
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

/** `keelson backup status`: reports whether every destination has a recent backup that can be restored. */
import { backupStateOf, lossText } from "../../backup/backup-state";
import { countOf } from "../../base/text/format";
import { boolean } from "../../config/flag-types";
import type { BackupStatusJson } from "../../rest/operations/backups";
import { command } from "../framework/command-line";
import { Failure } from "../framework/failure";
import { flag } from "../framework/flag";
import { paint, printLines } from "../framework/output";
import { whileWaiting } from "../framework/progress";
import { clusterFlags, Remote } from "../inspect/remote";
import { bytes, safe, span } from "../inspect/screen";
import { getBody, sendRequest } from "../rest-request";
import { destinationTimeoutMs, factLines, noScheduleText } from "./common";
import { scheduleLines } from "./schedule";
import { printResult, timeOf } from "../result";

type Destination = BackupStatusJson["destinations"][number];

const styles = { ok: "green", warn: "yellow", bad: "red", muted: "yellow" } as const;

export const statusCommand = command({
  summary: "check that each destination has a recent backup that can be restored",
  details:
    "Exit code: 0 all destinations are up to date; 1 backups are not scheduled, missing, overdue or failing, or their " +
    "state is unknown; 2 invalid usage.",
  examples: ["%", "% --no-check -w json"],
  flags: {
    "no-check": flag(boolean, "use the result of the leader's last periodic check, instead of checking now"),
    ...clusterFlags,
  },
  async run({ flags }) {
    const remote = await Remote.of(flags);
    const { body: known, client } = await sendRequest(remote, {
      method: "GET",
      path: "/backups/status",
    });
    let status = known!;
    if (flags.noCheck !== true && status.schedule !== undefined && doubtOf(status) === undefined) {
      const path = "/backups/status?check=true";
      const checking = getBody(remote, path, {
        client,
        timeoutMinMs: destinationTimeoutMs,
      });
      status = await whileWaiting("Checking the destinations", checking);
    }
    const doubt = doubtOf(status);
    const { schedule, recipients, destinations } = status;
    const ok =
      schedule !== undefined &&
      destinations.every((one) => backupStateOf(one, doubt === undefined).tone === "ok");
    if (flags.writeOut === "json") printResult(flags, { ok, ...status });
    else if (schedule !== undefined) {
      printLines([
        ...destinations.flatMap((one) => [...destinationLines(one, doubt === undefined), ""]),
        ...scheduleLines({ ...schedule, ...(recipients && { recipients }) }, false),
      ]);
    }
    if (schedule === undefined) throw new Failure(1, noScheduleText);
    if (doubt !== undefined) throw new Failure(1, doubt);
    return ok ? 0 : 1;
  },
});

/** Returns a warning if the status may be incomplete or stale. */
function doubtOf({ stale, checked }: BackupStatusJson): string | undefined {
  if (stale === true) return "the member cannot reach the leader, so the status may be stale";
  return checked === false
    ? "the check of the destinations did not finish; pass --no-check to use the last periodic check"
    : undefined;
}

function destinationLines(one: Destination, isConfirmed: boolean): string[] {
  const { newest, archivedUntil, recoveryPointAgeMs: ageMs, unencryptedBackups = 0 } = one;
  const { label, tone } = backupStateOf(one, isConfirmed);
  const nextBackup = one.running ? "in progress" : timeOf(one.dueAt);
  const withAge = (time: string) => `${timeOf(time)} (${span(Date.now() - Date.parse(time))} ago)`;
  return [
    `${paint("bold", safe(one.destination))}: ${paint(styles[tone], label)}`,
    ...factLines([
      ["Problem", one.problem],
      ["Notice", one.notice],
      ["Data at risk", ageMs === undefined ? undefined : lossText(ageMs)],
      ["Newest backup", newest?.name],
      [
        "Taken",
        newest && `${withAge(newest.takenAt)}, revision ${newest.revision}, ${bytes(Number(newest.bytes))}`,
      ],
      ["Log archived", one.unrestorable === true ? undefined : archivedUntil && withAge(archivedUntil)],
      ["Next backup", one.paused ? undefined : nextBackup],
      [
        "Unencrypted",
        unencryptedBackups > 0 ? `${countOf(unencryptedBackups)} of the older backups` : undefined,
      ],
    ]).map((line) => `  ${line}`),
  ];
}

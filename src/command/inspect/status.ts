/** The command `keelson status`. It shows the cluster's health, its members, alarms and the last backup. */
import { isFreezeAlarm } from "../../base/domain/migration-freeze";
import { gapText, sizeText, versionText } from "../../service/standby/texts";
import { formatTime } from "../../base/text/time";
import type { OverviewJson } from "../../rest/operations/overview";
import {
  encryptedMembers,
  masterKeysText,
  statesText,
  usesEncryption,
} from "../../service/status/encryption-summary";
import { availabilityConditions } from "../../service/status/conditions/availability";
import { conditionCounts, isProblem } from "../../service/status/conditions/list";
import { copyKind, isUnrestorable } from "../../service/snapshots/last-backup";
import type { MemberReport as Member } from "../../service/status/report";
import { canWrite } from "../../service/status/verdict-types";
import { boolean } from "../../config/flag-types";
import { command } from "../framework/command-line";
import { Failure } from "../framework/failure";
import { flag, nonEmpty } from "../framework/flag";
import { exitCodes, formOf, inspectConventions, printInForm } from "./conventions";
import { memberLines } from "./member-details";
import { nameOf, nameOfId, roleText, stateStyle, stateText } from "./members";
import { getBody, groupedByCause } from "../rest-request";
import { Remote, remoteFlags } from "./remote";
import { type OverviewWithProblems, survey } from "./survey";
import type { Style } from "../framework/output";
import { type Column, hanging, type Screen, table } from "../framework/screen";
import { askSafeToStop, stopExitCodes } from "./safe-to-stop";
import { bytes, count, counted, milliseconds, rate, safe, span } from "./screen";

const linesMax = 10;

/** An unset shell variable must not turn the question into an ordinary status that exits with 0. */
const memberName = nonEmpty("name", "requires a member name or ID");

export const statusCommand = command({
  conventions: inspectConventions(exitCodes.down),
  details:
    "Exit code: 0 healthy, 1 needs attention or has no redundancy, 2 not writable or unreachable, 128 invalid usage.\n" +
    "With --member: 0 in sync, 1 any other state, 2 request failed.\n" +
    "With --safe-to-stop: 0 safe, 1 not safe, 2 unknown.",
  examples: [
    "%",
    "% --endpoints db-1,db-2,db-3 --cluster-secret-file cluster.secret",
    "% -w json",
    "% --events",
    "% --member db-2",
    "% --safe-to-stop db-2",
  ],
  flags: {
    ...remoteFlags,
    events: flag(boolean, "also list recent events, such as elections and alarms"),
    member: flag(memberName, "show the details, settings and recent log lines of one member", {
      conflicts: ["events", "safe-to-stop"],
    }),
    "safe-to-stop": flag(
      memberName,
      "only check whether this member can be stopped without losing availability",
      { conflicts: ["events"] },
    ),
  },
  async run({ flags, say }) {
    const form = formOf(flags);
    const remote = await Remote.of(flags);
    if (flags.safeToStop !== undefined) {
      const found = await askSafeToStop(remote, flags.safeToStop);
      printInForm(form, found, () => [safe(found.message)]);
      return stopExitCodes[found.answer];
    }
    if (flags.member !== undefined) {
      const path = `/members/${encodeURIComponent(flags.member)}` as const;
      const found = await getBody(remote, path).catch(asDown);
      printInForm(form, found, (screen) => memberLines(found, screen));
      return found.member.state === "in-sync" ? exitCodes.ok : exitCodes.attention;
    }
    const { overview, problems } = await survey(remote).catch(asDown);
    for (const problem of groupedByCause(problems)) say(safe(problem));
    printInForm(form, { ...overview, endpointProblems: problems }, (screen) => [
      ...statusLines(overview, screen),
      ...(flags.events === true ? eventLines(overview, screen) : []),
    ]);
    return exitCodeOf({ overview, problems });
  },
});

/** Exits with code 2 on any error, even a permission error. Code 1 would mean that the cluster accepts writes. */
function asDown({ message }: Error): never {
  throw new Failure(exitCodes.down, message);
}

function exitCodeOf({ overview, problems }: OverviewWithProblems): number {
  if (!canWrite(overview)) return exitCodes.down;
  return overview.verdict.kind === "healthy" && problems.length === 0 ? exitCodes.ok : exitCodes.attention;
}

export function verdictLines(overview: OverviewJson, screen: Screen): string[] {
  const { kind, label, sentence, singleMember } = overview.verdict;
  const style: Style = kind === "healthy" ? "green" : canWrite(overview) ? "yellow" : "red";
  const head = screen.paint(singleMember === true ? undefined : style, `${safe(label!)}:`);
  return hanging(`${screen.paint("bold", head)} `, safe(sentence), screen);
}

/** Empty unless the cluster is a single local member. */
function firstSteps({ verdict, members, standby }: OverviewJson, screen: Screen): string[] {
  if (verdict.singleMember !== true || standby !== undefined) return [];
  const url = members[0]?.clientUrls[0] ?? "";
  const endpoint = /^http:\/\/(?:localhost|127\.0\.0\.1):2379$/.test(url) ? "" : ` --endpoints ${url}`;
  const steps = [
    ["Write a key", `keelson ctl${endpoint} put greeting hello`],
    ...(url.startsWith("http") ? [["Browse keys", `${url}/ui/keys`]] : []),
    ["Try a cluster", "keelson demo"],
    ["Set up for production", "keelson init --help"],
  ];
  return [
    "",
    screen.paint("bold", "Getting started"),
    ...steps.map(([title, text]) => screen.paint("dim", title!.padEnd(23)) + safe(text!)),
  ];
}

function eventLines({ events }: OverviewJson, screen: Screen): string[] {
  const styles = { info: undefined, warn: "yellow", error: "red" } as const;
  return [
    "",
    screen.paint("bold", "Events"),
    ...events!
      .toReversed()
      .flatMap(({ time, level, text }) =>
        hanging(`${formatTime(Date.parse(time))}  `, screen.paint(styles[level], safe(text)), screen),
      ),
  ];
}

function memberColumns({ leader }: OverviewJson): Column<Member>[] {
  const figure = (
    head: string,
    cell: (figures: NonNullable<Member["figures"]>) => string,
    optional = true,
  ): Column<Member> => ({
    head,
    right: true,
    optional,
    cell: ({ figures }) => (figures === null ? "-" : cell(figures)),
  });
  return [
    { head: "MEMBER", cell: nameOf },
    {
      head: "ROLE",
      cell: (member) => roleText(member, leader),
      style: ({ id, figures }) => (figures !== null && id === leader ? "cyan" : undefined),
    },
    { head: "STATE", cell: stateText, style: stateStyle },
    figure("LAG", ({ lagEntries }) => count(lagEntries), false),
    figure("VERSION", ({ version }) => safe(version)),
    figure("LEVEL", ({ featureLevel }) => count(featureLevel)),
    figure("REQ/S", ({ requestsPerSecond }) => rate(requestsPerSecond)),
    figure("p99", ({ requestP99Ms }) => milliseconds(requestP99Ms)),
    figure("FSYNC", ({ fsyncP99Ms }) => milliseconds(fsyncP99Ms)),
    figure("SIZE", ({ databaseBytes }) => bytes(databaseBytes)),
    figure("UPTIME", ({ uptimeSeconds }) => span(1_000 * uptimeSeconds)),
    { head: "ENDPOINT", optional: true, cell: ({ clientUrls }) => safe(clientUrls[0] ?? "-") },
    { head: "ID", optional: true, cell: ({ id }) => safe(id) },
  ];
}

function managedText({ size, paused, shrinking }: NonNullable<OverviewJson["managed"]>): string {
  if (size === null) return "not active yet";
  return `intended size ${size}${shrinking ? ", scaling down" : ""}${paused ? ", paused" : ""}`;
}

/** Empty unless the cluster is a standby that has reached its source. */
function sourceTexts({ standby }: OverviewJson): string[] {
  const source = standby?.source;
  if (source === undefined) return [];
  const { leader, alarms, checkedAt } = source;
  return [
    `${versionText(source)}, ${leader === undefined ? "no leader" : `leader ${leader}`}, ${sizeText(source)}`,
    `${alarms.length === 0 ? "no alarms" : `alarms: ${alarms.join(", ")}`}; checked at ${formatTime(Date.parse(checkedAt))}`,
  ];
}

/** Empty unless the cluster is a standby. */
function standbyTexts({ standby }: OverviewJson): string[] {
  if (standby === undefined) return [];
  const { state, completeUntil, comparedAt, closedGap } = standby;
  const at = (time: string): string => formatTime(Date.parse(time));
  return [
    `read-only, ${state}${completeUntil ? `; has all writes up to ${at(completeUntil)}` : ""}`,
    comparedAt
      ? `keys compared with the source at ${at(comparedAt)}`
      : "keys not compared with the source yet",
    ...(closedGap ? [gapText(closedGap)] : []),
  ];
}

/** Empty unless a member uses encryption. */
function encryptionTexts(overview: OverviewJson): string[] {
  const members = encryptedMembers(overview);
  if (!usesEncryption(members)) return [];
  const details = members.flatMap(({ name, encryption }) => {
    const text = encryption?.problem ?? encryption?.pending.map(({ message }) => message).join("; ");
    return text ? [`${name}: ${text}`] : [];
  });
  return [statesText(members), ...details, masterKeysText(members, overview.conditions!)];
}

export function statusLines(overview: OverviewJson, screen: Screen): string[] {
  const { members, memberId, alarms, verdict, managed, label, conditions } = overview;
  const own = members.find(({ id }) => id === memberId)?.figures;
  const encryption = encryptionTexts(overview);
  const fact = (title: string, text: string): string[] =>
    hanging(screen.paint("dim", title.padEnd(encryption.length === 0 ? 8 : 11)), text, screen);
  const size = own
    ? `, ${counted(own.keys, "key")}, ${bytes(own.databaseBytes)}${own.quotaBytes ? ` of ${bytes(own.quotaBytes)}` : ""}`
    : "";
  const raised = alarms.map((alarm) =>
    isFreezeAlarm(alarm)
      ? "frozen by a migration"
      : `${safe(alarm.type.toUpperCase())} on ${nameOfId(overview, alarm.member)}`,
  );
  const head = verdictLines(overview, screen);
  const rest = [
    ...table(memberColumns(overview), members, screen),
    ...(label === undefined ? [] : fact("Cluster", safe(`${label.name} (${overview.clusterId})`))),
    ...fact("Data", safe(`revision ${overview.revision}${size}, feature level ${overview.featureLevel}`)),
    ...standbyTexts(overview).flatMap((text, at) => fact(at === 0 ? "Standby" : "", safe(text))),
    ...sourceTexts(overview).flatMap((text, at) => fact(at === 0 ? "Source" : "", safe(text))),
    ...(managed === undefined ? [] : fact("Managed", managedText(managed))),
    ...fact("Alarms", raised.length === 0 ? "none" : screen.paint("red", raised.join(", "))),
    ...fact("Backup", safe(backupText(overview))),
  ];
  const hasFindings = conditions!.some((one) => isProblem(one) && one.member !== undefined);
  for (const reason of verdict.reasons) {
    const lines = hanging("  ", safe(reason), screen);
    // Advice is never left out while clients cannot work, or in managed mode, where it says what is waiting.
    const isUrgent = !canWrite(overview) || verdict.cause !== undefined || managed !== undefined;
    if (isUrgent || hasFindings || head.length + lines.length + rest.length <= linesMax) head.push(...lines);
  }
  return [
    ...head,
    ...rest,
    ...encryption.flatMap((text, at) => fact(at === 0 ? "Encryption" : "", safe(text))),
    ...fact("Checks", safe(conditionCounts([...availabilityConditions(overview), ...conditions!]))),
    ...firstSteps(overview, screen),
  ];
}

function backupText(overview: OverviewJson): string {
  const { lastBackup, backupSchedule, time } = overview;
  if (isUnrestorable(overview)) return "not restorable";
  if (!lastBackup) return "none found";
  const snapshot = `${backupSchedule ? "" : "none scheduled; "}last snapshot `;
  const age = span(Date.parse(time) - Date.parse(lastBackup.takenAt));
  return `${copyKind(lastBackup) === "backup" ? "" : snapshot}${age} ago, revision ${lastBackup.revision}, ${lastBackup.place}`;
}

/** The page of states, from the lists that define them and their comments. */
import { conditionTable, entryOf } from "../base/domain/condition-table";
import { code, generatedMark, prose, table } from "../base/text/reference-page";
import { type MemberState, stateLabels } from "../service/status/member-state";
import { documentedMembers } from "./source";

export function statesPage(): string[] {
  return [
    "# States",
    generatedMark,
    "This page lists the states that the console, `keelson status` and `keelson doctor` report, by their names in JSON output.",
    "## Verdicts",
    "The verdict summarizes the health of the cluster. `verdict.kind` is its severity, and `verdict.cause` is set if clients are affected.",
    table(["Kind", "Meaning"], rowsOf("service/status/verdict.ts", "verdictKinds")),
    table(["Cause", "Meaning"], rowsOf("service/status/verdict-types.ts", "verdictCauses")),
    "## Member states",
    table(["State", "Label", "Meaning"], memberStateRows()),
    "## Wait reasons",
    "A member in managed mode that cannot continue logs a message with the cause, the fix and one of these reasons. The reason `master-key` means that the [KMS or key command](encryption.md#use-a-kms) is unavailable.",
    table(["Reason", "Cause"], rowsOf("member/managed/protocol.ts", "waitReasons")),
    "## Conditions",
    "A [condition](monitoring.md#conditions) is the result of one check. Doctor reports it under the same name. The problems marked as warnings do not change the verdict.",
    table(
      ["Condition", "Title", "Detected problems", "Usual fix", "Own alerts"],
      documentedMembers("base/domain/condition-table.ts", "conditionTable").map(([name, comment]) => {
        const { title, remedy, alerts = [] } = entryOf(name)!;
        const links = alerts.map((alert) => `[${alert}](alerts.md#keelson${alert.toLowerCase()})`);
        return [code(name), title, comment, prose(remedy), links.join(", ")];
      }),
    ),
    "## Condition states",
    "The state of a condition determines its effect on the verdict, on doctor and on the alerts.",
    table(["State", "Meaning", "Verdict", "Doctor", "Alert"], conditionStateRows),
    "Doctor shows `fail` instead of `warn`, and exits with code 2, for a lost quorum, an active alarm, blocked writes, an expired certificate and `--unsafe-no-fsync`.",
    "No alert fires for a single member, a lagging member, a broken link between followers, a migration, or slow or failing requests, although a condition has failed. To be notified, add a rule on `keelson_availability_condition`.",
    "## Thresholds",
    "A condition reports a problem from the warning level on. Its own alert fires at the critical level.",
    table(["Condition", "Measure", "Warning level", "Critical level"], thresholdRows()),
  ];
}

const conditionStateRows = [
  ["Verified", "The check passed.", "Unchanged", "`ok`", "None"],
  ["Not checked", "It is not due yet, or does not apply.", "Unchanged", "`?`", "None"],
  [
    "Warning",
    "Something needs attention, such as a slow disk.",
    "Unchanged",
    "`warn`",
    "At its [critical level](#thresholds), if it has one",
  ],
  ["Overdue", "A result should have arrived by now.", "At risk", "`warn`", "`KeelsonConditionOverdue`"],
  [
    "Failed",
    "Data or availability is at risk.",
    "Not healthy",
    "`warn`",
    "Its own alerts, or else `KeelsonConditionFailed`",
  ],
];

function rowsOf(path: string, list: string): string[][] {
  return documentedMembers(path, list).map(([name, comment]) => [code(name), comment]);
}

function memberStateRows(): string[][] {
  const states = documentedMembers("service/status/member-state.ts", "stateLabels");
  return states.map(([name, comment]) => [code(name), stateLabels[name as MemberState], comment]);
}

function thresholdRows(): string[][] {
  const { backup, certificates, clock, compaction, descriptors, disk, space } = conditionTable;
  const percent = (share: number): string => `${100 * share} %`;
  const { warningDays, criticalDays, imminentDays } = certificates.levels;
  const { quotaWarningShare, quotaCriticalShare, freeWarningBytes, freeCriticalShare } = space.levels;
  return [
    ["`space`", "Use of the database quota", percent(quotaWarningShare), percent(quotaCriticalShare)],
    ["`space`", "Free disk space", `${freeWarningBytes / 1024 ** 3} GiB`, percent(freeCriticalShare)],
    ["`disk`", "p99 fsync latency", `${disk.levels.fsyncWarningMs} ms`, `${disk.levels.fsyncCriticalMs} ms`],
    [
      "`certificates`",
      "Time until expiry",
      `${warningDays} days`,
      `${criticalDays} days, and again at ${imminentDays}`,
    ],
    [
      "`backup`",
      "Age of the last snapshot, without a schedule",
      `${backup.levels.ageWarningHours} hours`,
      "",
    ],
    ["`clock`", "Difference between two members", `${clock.levels.skewWarningMs} ms`, ""],
    ["`compaction`", "Age of the oldest revision", `${compaction.levels.ageWarningDays} days`, ""],
    ["`descriptors`", "Open file limit", `below ${descriptors.levels.limitMin}`, ""],
    ["`descriptors`", "Use of that limit", percent(descriptors.levels.usedWarningShare), ""],
  ];
}

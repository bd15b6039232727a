/** The page of states, from the lists that define them and their comments. */
import { code, generatedMark, table } from "../base/text/reference-page";
import { checks } from "../console/pages/doctor";
import { type MemberState, stateLabels } from "../service/status/member-state";
import { documentedMembers } from "./source";

function tableOf(
  titles: readonly string[],
  path: string,
  list: string,
  label?: (name: string) => string,
): string {
  return table(
    titles,
    documentedMembers(path, list).map(([name, comment]) => [
      code(name),
      ...(label ? [label(name)] : []),
      comment,
    ]),
  );
}

export function statesPage(): string[] {
  return [
    "# States",
    generatedMark,
    "This page lists the states that the console, `keelson status` and `keelson doctor` report, by their names in JSON output.",
    "## Verdicts",
    "The verdict summarizes the health of the cluster. `verdict.kind` is its severity, and `verdict.cause` is set if clients are affected.",
    tableOf(["Kind", "Meaning"], "service/status/verdict.ts", "verdictKinds"),
    tableOf(["Cause", "Meaning"], "service/status/verdict-types.ts", "verdictCauses"),
    "## Member states",
    tableOf(
      ["State", "Label", "Meaning"],
      "service/status/member-state.ts",
      "stateLabels",
      (name) => stateLabels[name as MemberState],
    ),
    "## Wait reasons",
    "A member in managed mode that cannot continue logs a message with the cause, the fix and one of these reasons. The reason `master-key` means that the [KMS or key command](encryption.md#use-a-kms) is unavailable.",
    tableOf(["Reason", "Cause"], "member/managed/protocol.ts", "waitReasons"),
    "## Conditions",
    "A [condition](monitoring.md#conditions) is the result of one background check. The problems marked as warnings do not change the verdict.",
    tableOf(
      ["Condition", "Title", "Detected problems"],
      "console/pages/conditions.tsx",
      "conditionChecks",
      (name) => checks[name]![0],
    ),
    "## Doctor checks",
    "Doctor reports each condition as a check of the same name, and adds the following checks.",
    tableOf(
      ["Check", "Title", "Detected problems"],
      "console/pages/doctor.tsx",
      "checks",
      (name) => checks[name]![0],
    ),
  ];
}

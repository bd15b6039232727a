/** The checks of `keelson doctor` for a running cluster. */
import { Type } from "@sinclair/typebox";
import { examineCluster, findingStates } from "../../service/status/doctor";
import { clusterReport } from "../../service/status/collect-report";
import { json } from "../../api/http/answer";
import { jsonAnswer, operation } from "../operation";
import * as field from "../fields";
import { HexId, named, oneOf, Time } from "../schemas";

const DoctorShape = named("Diagnosis", {
  memberId: HexId,
  time: Time,
  findings: Type.Array(
    named("Finding", {
      check: field.text("Name of the check, such as quorum or backup. More may be added."),
      state: oneOf(findingStates),
      text: Type.String(),
      fix: field.optionalText("Suggested action for a warning or failure."),
      informational: field.optionalBoolean(
        "True if the warning is expected for a single-member cluster on loopback.",
      ),
    }),
  ),
});

export const getDoctor = operation({
  id: "getDoctor",
  method: "GET",
  path: "/doctor",
  memory: "medium",
  summary: "Run diagnostic checks",
  description:
    "Runs the same cluster checks as keelson doctor. The checks take up to 4 s and do not require a " +
    "quorum. The root role is required to check quotas, list settings that differ between members, and " +
    "recheck the backup destinations.",
  rules: { permission: "user", learner: "serve" },
  answers: { 200: jsonAnswer("The findings. The status is 200 even if checks fail.", DoctorShape) },
  examples: [{ summary: "Run all checks", target: "/doctor" }],
  async handle(request, services) {
    const overview = await clusterReport(services, request.call(), true);
    const { memberId, time } = overview;
    return json(200, { memberId, time, findings: examineCluster({ overview }) });
  },
});

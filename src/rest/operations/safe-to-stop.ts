/** The operation that says whether a member can be stopped. */
import { type Static, Type } from "@sinclair/typebox";
import { stopAnswers } from "../../service/status/stop-verdict";
import { json } from "../../api/http/answer";
import { jsonAnswer, operation } from "../operation";
import * as field from "../fields";
import { HexId, named, oneOf } from "../schemas";
import { firstMember, Quorum } from "./cluster";
import { memberParameter } from "./member-parameter";

const SafeToStop = named("SafeToStop", {
  clusterId: HexId,
  id: HexId,
  name: Type.String(),
  safe: field.boolean("True only if `answer` is `safe`."),
  answer: oneOf(stopAnswers),
  message: Type.String(),
  after: Type.Optional(Quorum),
});
export type SafeToStopJson = Static<typeof SafeToStop>;

export const getSafeToStop = operation({
  id: "getSafeToStop",
  method: "GET",
  path: "/members/{id}/safe-to-stop",
  memory: "medium",
  summary: "Check whether a member can be stopped",
  description:
    "Stopping a member is safe if the other voting members form a quorum, and the member could restart. " +
    "A member counts if it is connected and has synced an empty Raft entry that the check writes. A damaged " +
    "member cannot take the place of an intact one. The check can take several seconds. It does not prevent other members from being stopped, so stop only one member at a time.",
  rules: { permission: "user", learner: "serve" },
  pathParameters: { id: memberParameter() },
  answers: {
    200: jsonAnswer("The result. In `after`, only the voting members that count are reachable.", SafeToStop),
  },
  problems: ["bad-parameter", "member-not-found"],
  examples: [{ summary: "Check a member", target: "/members/{id}/safe-to-stop", ...firstMember }],
  async handle(request, { stopCheck }) {
    const report = await stopCheck.of(request.path.id);
    return json(200, { safe: report.answer === "safe", ...report }, { "cache-control": "no-store" });
  },
});

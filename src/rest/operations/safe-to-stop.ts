/** The operation that says whether a member can be stopped. */
import { type Static, Type } from "@sinclair/typebox";
import { stopAnswers } from "../../service/status/stop-verdict";
import { json } from "../../transport/http/answer";
import { operation, type Operation } from "../operation";
import { textParameter } from "../parameters";
import { HexId, named } from "../schemas";
import { firstMember, Quorum } from "./cluster";

const SafeToStop = named("SafeToStop", {
  clusterId: HexId,
  id: HexId,
  name: Type.String(),
  safe: Type.Boolean({ description: "True only if the answer is safe." }),
  answer: Type.Union(stopAnswers.map((answer) => Type.Literal(answer))),
  message: Type.String(),
  after: Type.Optional(Quorum),
});
export type SafeToStopJson = Static<typeof SafeToStop>;

export const getSafeToStop: Operation = operation({
  id: "getSafeToStop",
  method: "GET",
  path: "/members/{id}/safe-to-stop",
  tag: "cluster",
  summary: "Check whether a member can be stopped",
  description:
    "Safe if all other voters are connected, in sync, undamaged and have disk space, and if they are a quorum. " +
    "They are asked now, for up to 3.5 s. The answer reserves nothing: stop one member at a time.",
  rules: { permission: "user", learner: "serve" },
  write: "no",
  pathParameters: { id: textParameter("The name or id of the member.", { example: "m1" }) },
  answers: {
    200: {
      description: "The answer. In after, only healthy voters count as reachable.",
      content: [{ kind: "json", schema: SafeToStop }],
    },
  },
  problems: ["bad-parameter", "member-not-found"],
  examples: [{ summary: "Check", target: "/members/{id}/safe-to-stop", status: 200, ...firstMember }],
  async handle(request, { stopCheck }) {
    const report = await stopCheck.of(Buffer.from(request.path.id).toString());
    return json(200, { safe: report.answer === "safe", ...report }, { "cache-control": "no-store" });
  },
});

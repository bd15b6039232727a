/** Resolves a time or a moment's name to a revision, for operations and clients that accept only revisions. */
import { type Static } from "@sinclair/typebox";
import { json } from "../../api/http/answer";
import { resolvePoint } from "../../service/browse/history-point";
import { Problem } from "../../api/http/problem";
import { jsonAnswer, operation } from "../operation";
import * as field from "../fields";
import { Decimal, named } from "../schemas";
import { pointParameter, timeText } from "../times";

const Revision = named("ResolvedRevision", {
  revision: Decimal,
  compacted: field.boolean("True if the revision has been compacted, but a moment still retains its keys."),
  time: field.optionalTime("The requested time, if `at` is a time."),
  moment: field.optionalText("The name of the moment, if `at` is a moment."),
  writtenAt: field.optionalTime("When the revision was written."),
});
export type RevisionJson = Static<typeof Revision>;

export const getRevision = operation({
  id: "getRevision",
  method: "GET",
  path: "/revision",
  memory: "small",
  summary: "Find the revision at a point in time",
  rules: { permission: "user", learner: "refuse" },
  query: { at: pointParameter("Defaults to now.") },
  answers: { 200: jsonAnswer("The revision.", Revision) },
  problems: ["bad-parameter", "compacted", "conflict", "corrupt"],
  examples: [{ summary: "Get the current revision", target: "/revision?at=now" }],
  async handle(request, services) {
    const call = request.call();
    await services.history.catchUp(call);
    const context = { services, call, nowMs: Date.now() };
    const point = await resolvePoint(context, request.query.at ?? "now");
    if (point instanceof Problem) throw point;
    return json(200, {
      revision: String(point.revision),
      compacted: point.isCompacted,
      time: point.timeMs === undefined ? undefined : new Date(point.timeMs).toISOString(),
      moment: point.moment?.name,
      writtenAt: timeText(BigInt(point.revision), services),
    });
  },
});

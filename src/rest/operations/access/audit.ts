/** Reads the audit logs of all members. */
import { type Static, Type } from "@sinclair/typebox";
import { pageEntriesMax } from "../../../service/audit/audit-reader";
import { auditKinds, auditResults } from "../../../service/audit/entry";
import { json } from "../../../api/http/answer";
import { jsonAnswer, operation } from "../../operation";
import { choice, integer } from "../../parameters";
import * as field from "../../fields";
import { named, oneOf, Time } from "../../schemas";
import { timeParameter } from "../../times";
import { nameParameter } from "./shared";

const AuditPage = named("AuditPage", {
  entries: Type.Array(
    named("AuditEntry", {
      time: Time,
      member: field.text("The member that recorded the entry."),
      kind: oneOf(auditKinds),
      as: field.text("The type of caller: `user`, `certificate`, `admin token`, `member` or `anonymous`."),
      user: Type.String(),
      subject: field.optionalText("Who acted as the user, if an identity provider authenticated the caller."),
      remote: field.text("The client address."),
      action: Type.String(),
      title: field.optionalText(
        "For REST and the console, the action in words. May change between releases.",
      ),
      detail: field.text("The target of the action. Never contains passwords, tokens or values."),
      result: {
        ...oneOf(auditResults),
        description:
          "`unknown`: the request failed, but may have been applied. A job has two entries: `started`, and then `ok`, `failed` or `canceled`.",
      },
      job: field.optionalText("The ID of the job that this entry belongs to."),
      error: Type.Optional(Type.String()),
      count: field.optionalInteger("The number of repeated events that this entry represents."),
    }),
  ),
  before: Type.Optional({
    ...Time,
    description: "Pass this as `before` to get the next page. Absent on the last page.",
  }),
  unreachable: field.texts("Members whose entries are missing because they did not respond."),
});
export type AuditPageJson = Static<typeof AuditPage>;

/** Times are compared as text, which works only for years of four digits. */
const latestMs = Date.UTC(9999, 11, 31);
const timeText = (timeMs: number | undefined): string =>
  timeMs === undefined ? "" : new Date(Math.min(Math.max(0, timeMs), latestMs)).toISOString();

export const listAudit = operation({
  id: "listAudit",
  method: "GET",
  path: "/audit",
  memory: "large",
  summary: "Read the audit log",
  description:
    "Returns recent entries from all members, newest first. Each member retains the last 1,000 logins, 1,000 " +
    "rejected requests and 1,000 changes per user. Older entries are only in its audit log file.",
  rules: { permission: "root", learner: "serve" },
  query: {
    kind: choice(auditKinds, "Return only entries of this type."),
    result: choice(auditResults, "Return only entries with this result."),
    user: nameParameter("Return only entries for this user.", "alice"),
    search: nameParameter("Return only entries that contain this text in any field, ignoring case.", "roles"),
    since: timeParameter("Return only entries at or after this time.", "1 h ago"),
    before: timeParameter("Return only entries before this time."),
    limit: integer(
      `The page size. Defaults to ${pageEntriesMax}. Entries with the same timestamp are never split across pages, so a page may be larger.`,
      1,
      pageEntriesMax,
    ),
  },
  answers: { 200: jsonAnswer("A page of audit log entries.", AuditPage) },
  problems: ["bad-parameter"],
  examples: [{ summary: "List the changes of the last hour", target: "/audit?kind=change&since=1h" }],
  async handle(request, { auditReader }) {
    const { kind = "", result = "", user = "", search = "", since, before, limit } = request.query;
    const question = { kind, result, user, text: search, since: timeText(since), before: timeText(before) };
    const page = await auditReader.entries(question, request.call(), limit);
    return json(200, { entries: page.entries, before: page.before, unreachable: page.silent });
  },
});

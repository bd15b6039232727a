/** The details of one member, as on its page in the console and in `keelson status --member`. */
import { type Static, Type } from "@sinclair/typebox";
import { refuse } from "../../base/errors";
import { hex16 } from "../../base/ids";
import type { ClusterView } from "../../service/status/cluster-status";
import type { MemberStatus } from "../../service/status/member-status";
import { memberReportOf } from "../../service/status/report";
import { json } from "../../api/http/answer";
import { jsonAnswer, operation } from "../operation";
import * as field from "../fields";
import { Decimal, HexId, named, oneOf, orNull, Time } from "../schemas";
import { firstMember } from "./cluster";
import { memberIdOf, memberParameter } from "./member-parameter";
import { OverviewMemberShape } from "./overview";

const DetailsShape = named("MemberRuntime", {
  term: Decimal,
  commitIndex: Decimal,
  appliedIndex: Decimal,
  firstIndex: Decimal,
  lastIndex: Decimal,
  logBytes: field.number("Size of the Raft log."),
  databaseBytesInUse: Type.Number(),
  memoryBytes: Type.Number(),
  longestStallMs: field.number("Longest event loop stall since the member started."),
  watchers: Type.Number(),
  leaderChanges: field.number("Leader changes since the member started."),
  roundTrips: Type.Array(named("RoundTrip", { id: HexId, name: Type.String(), ms: Type.Number() })),
});

const SettingShape = named("MemberSetting", {
  name: field.text("Flag name."),
  value: Type.String(),
  source: field.optionalText("The source of the value. Omitted if the default is used."),
});

const LogLineShape = named("MemberLogLine", {
  time: Time,
  level: oneOf(["info", "warn", "error"]),
  message: Type.String(),
  fields: field.optionalText("Fields of the latest occurrence, as name=value."),
  count: field.integer("Number of occurrences."),
});

const forRoot = "Omitted if the member is unreachable or the caller does not have the root role.";
const MemberDetailsShape = named("MemberDetails", {
  member: OverviewMemberShape,
  details: orNull(DetailsShape, "Null if the member is unreachable."),
  settings: field.optionalList(`Effective settings. ${forRoot}`, SettingShape),
  log: field.optionalList(`Recent log lines, newest first. ${forRoot}`, LogLineShape),
});
export type MemberDetailsJson = Static<typeof MemberDetailsShape>;

function detailsOf(status: MemberStatus, { members }: ClusterView) {
  const { logBytes, databaseBytesInUse, memoryBytes, watchers, leaderChanges } = status;
  return {
    term: String(status.term),
    commitIndex: String(status.commit),
    appliedIndex: String(status.applied),
    firstIndex: String(status.firstIndex),
    lastIndex: String(status.lastIndex),
    logBytes,
    databaseBytesInUse,
    memoryBytes,
    longestStallMs: Math.round(status.longestStallMs),
    watchers,
    leaderChanges,
    roundTrips: members.flatMap(({ id, name }) => {
      const ms = status.roundTripsMs[id];
      return ms === undefined ? [] : [{ id, name, ms }];
    }),
  };
}

export const getMember = operation({
  id: "getMember",
  method: "GET",
  path: "/members/{id}",
  memory: "small",
  summary: "Get member details",
  description:
    "Returns the role, state and resource usage of a member. If the caller has the root role, the " +
    "response also includes the member's settings and recent log lines. Does not require a quorum.",
  rules: { permission: "user", learner: "serve" },
  pathParameters: { id: memberParameter() },
  answers: { 200: jsonAnswer("The member's details.", MemberDetailsShape) },
  problems: ["bad-parameter", "member-not-found"],
  examples: [{ summary: "Get a member", target: "/members/{id}", ...firstMember }],
  async handle(request, services) {
    const { status, rights, logs } = services;
    const call = request.call();
    const id = memberIdOf(services, request.path.id);
    const view = await status.askedView(call, id);
    const found = view.members.find((one) => one.id === hex16(id));
    if (found === undefined) throw refuse("memberNotFound");
    const member = memberReportOf(found, view);
    if (member.figures === null) return json(200, { member, details: null });
    const [settings, log] = rights.of(call).root
      ? await Promise.all([status.settings(id).catch(() => undefined), logs.of(id, call)])
      : [];
    return json(200, {
      member,
      details: detailsOf(found.status!, view),
      settings: settings?.map(({ name, value, from }) => ({ name, value, source: from })),
      log: log?.map(({ atMs, text, ...line }) => ({
        time: new Date(atMs).toISOString(),
        message: text,
        ...line,
      })),
    });
  },
});

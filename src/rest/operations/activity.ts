/** The operation that reports client activity, as shown by `keelson top` and the console's Activity page. */
import { type Static, Type } from "@sinclair/typebox";
import { fromBinaryString } from "../../base/bytes";
import type { ActivityRow, ActivityView } from "../../service/status/activity/activity";
import { errorCauses } from "../../service/status/activity/error-causes";
import type { Subject } from "../../service/status/activity/report";
import { json } from "../../api/http/answer";
import { byteField } from "../../api/http/byte-fields";
import { jsonAnswer, operation } from "../operation";
import * as field from "../fields";
import { bytesProperties, HexId, named } from "../schemas";
import { windowParameter } from "../times";
import { memberIdOf, memberParameter } from "./member-parameter";

const subject = {
  method: field.optionalText("RPC name, REST operation, or Console."),
  client: field.optionalText('Client address. Aggregated rows omit the port. "@" stands for a Unix socket.'),
  user: field.optionalText("User name. Present only if authentication is enabled."),
  agent: field.optionalText("The first word of the User-Agent header."),
  ...bytesProperties("key", "The key"),
  ...bytesProperties("prefix", "The common prefix of the keys"),
};
const RowShape = named("ActivityRow", {
  ...subject,
  oneByOne: field.optionalBoolean(
    "Only in `loads`. True if the requests are for single keys rather than ranges.",
  ),
  requests: Type.Number(),
  samples: field.number(
    "Number of sampled requests. If this is less than `requests`, the other values are estimates.",
  ),
  perSecond: Type.Number(),
  writes: Type.Number(),
  failed: Type.Number(),
  keysFound: Type.Number(),
  bytesPerSecond: field.number("Combined traffic of requests and responses."),
  busyShare: field.number("Fraction of one member's processing time spent on these requests."),
  meanMs: field.optionalNumber("Mean latency. Omitted for streams and lock waits."),
  longestMs: field.optionalNumber("Highest latency among the sampled requests."),
});
const Rows = Type.Array(RowShape);

const ErrorsShape = named("ActivityErrors", {
  cause: field.text(`One of ${errorCauses.join(", ")}. More may be added.`),
  client: subject.client,
  user: subject.user,
  agent: subject.agent,
  count: Type.Number(),
  perSecond: Type.Number(),
});

const ActivityShape = named("Activity", {
  seconds: field.number("Length of the period that the statistics cover."),
  members: Type.Array(named("ActivityMember", { id: HexId, name: Type.String(), answered: Type.Boolean() })),
  restricted: field.boolean(
    "True if the results are limited to the caller's own requests and readable keys.",
  ),
  total: RowShape,
  methods: Rows,
  clients: Rows,
  prefixes: Rows,
  keys: {
    ...Rows,
    description: "The hottest keys. Keys whose counts are within the sampling noise are omitted.",
  },
  loads: Type.Array(RowShape, {
    description: "Requests grouped by client, method and prefix, most expensive first.",
  }),
  errorsPerSecond: field.optionalNumber("Total error rate, including rejected connections."),
  causes: field.optionalList("Errors by cause.", ErrorsShape),
  errors: field.optionalList("Errors by cause and client.", ErrorsShape),
  slowMs: field.number("Latency threshold for slow requests."),
  slowRequests: Type.Array(
    named("SlowRequest", {
      ...subject,
      member: HexId,
      startedAt: Type.String({ format: "date-time" }),
      durationMs: Type.Number(),
      stagesMs: named("Stages", {
        receive: field.number("Reading and validating the request."),
        consensus: field.number(
          "For a write: waiting until it is committed and ready to be applied. For a read: waiting for the read index.",
        ),
        queue: field.number("Waiting for other reads to finish."),
        execute: field.number("Executing the read or applying the write."),
        respond: field.number("Encoding the response and writing it to the connection."),
      }),
      keysFound: Type.Number(),
      requestBytes: Type.Number(),
      responseBytes: Type.Number(),
      error: field.optionalText("A gRPC code or an HTTP status."),
    }),
  ),
  slowWatchers: Type.Array(
    named("SlowWatcher", {
      ...subject,
      member: HexId,
      watchers: field.number("Number of lagging watchers on this stream."),
      revisionsBehind: Type.Number(),
      blocked: field.boolean("True if the client is not reading from the stream."),
    }),
  ),
  connections: Type.Array(
    named("Connection", {
      ...subject,
      member: HexId,
      ageSeconds: Type.Number(),
      calls: Type.Number(),
      openCalls: Type.Number(),
      unreadBytes: Type.Number(),
    }),
    { description: "The busiest gRPC connections." },
  ),
  delays: field.optionalList(
    "Clients delayed by fair scheduling in the last 30 to 60 seconds, regardless of the window.",
    named("DelayedFlow", {
      ...subject,
      member: HexId,
      kind: field.text("One of read, list, write or watch."),
      waits: field.number("Number of times that a request, or part of one, waited for 2 ms or more."),
      totalMs: Type.Number(),
      longestMs: Type.Number(),
    }),
  ),
  counts: named("ActivityCounts", {
    slowRequests: Type.Number(),
    watchers: Type.Number(),
    slowWatchers: Type.Number(),
    grpcConnections: Type.Number(),
    httpConnections: Type.Number(),
  }),
});
export type ActivityJson = Static<typeof ActivityShape>;

const rounded = (value: number): number => Number(value.toPrecision(4));

function clientJson({ client, user, agent }: Subject) {
  return { ...(client ? { client } : {}), ...(user ? { user } : {}), ...(agent ? { agent } : {}) };
}

function subjectJson(subject: Subject) {
  const { method, key, isPrefix } = subject;
  return {
    ...(method ? { method } : {}),
    ...clientJson(subject),
    ...(key === undefined ? {} : byteField(isPrefix === true ? "prefix" : "key", fromBinaryString(key))),
  };
}

function rowJson(row: ActivityRow) {
  return {
    ...subjectJson(row.of),
    ...(row.of.oneByOne === true ? { oneByOne: true } : {}),
    requests: row.requests,
    samples: row.samples,
    perSecond: rounded(row.perSecond),
    writes: row.writes,
    failed: row.failed,
    keysFound: row.found,
    bytesPerSecond: Math.round(row.bytesPerSecond),
    busyShare: rounded(row.busyShare),
    ...(row.timed === 0
      ? {}
      : { meanMs: rounded(row.totalMs / row.timed), longestMs: rounded(row.longestMs) }),
  };
}

function errorsJson({ of, requests, perSecond }: ActivityRow) {
  return { cause: of.cause ?? "other", ...clientJson(of), count: requests, perSecond: rounded(perSecond) };
}

function activityJson(view: ActivityView) {
  return {
    seconds: Math.round(view.coveredMs / 1_000),
    members: [...view.members],
    restricted: view.restricted,
    total: rowJson(view.total),
    methods: view.methods.map(rowJson),
    clients: view.clients.map(rowJson),
    prefixes: view.prefixes.map(rowJson),
    keys: view.keys.map(rowJson),
    loads: view.loads.map(rowJson),
    errorsPerSecond: rounded(view.errorsPerSecond),
    causes: view.causes.map(errorsJson),
    errors: view.errors.map(errorsJson),
    slowMs: view.slowMs,
    slowRequests: view.slowRequests.map(({ of, atMs, found, durationMs, stagesMs, ...rest }) => ({
      ...subjectJson(of),
      ...rest,
      startedAt: new Date(atMs).toISOString(),
      durationMs: rounded(durationMs),
      stagesMs: {
        receive: rounded(stagesMs.receive),
        consensus: rounded(stagesMs.consensus),
        queue: rounded(stagesMs.queue),
        execute: rounded(stagesMs.execute),
        respond: rounded(stagesMs.respond),
      },
      keysFound: found,
    })),
    slowWatchers: view.slowWatchers.map(({ of, ...rest }) => ({ ...subjectJson(of), ...rest })),
    connections: view.connections.map(({ of, ageMs, ...rest }) => ({
      ...subjectJson(of),
      ...rest,
      ageSeconds: Math.round(ageMs / 1_000),
    })),
    delays: view.delays.map(({ of, totalMs, longestMs, ...rest }) => ({
      ...subjectJson(of),
      ...rest,
      totalMs: rounded(totalMs),
      longestMs: rounded(longestMs),
    })),
    counts: view.counts,
  };
}

export const getActivity = operation({
  id: "getActivity",
  method: "GET",
  path: "/activity",
  memory: "medium",
  summary: "Get client activity",
  description:
    "Returns requests by method, client, prefix and key, and errors by cause and client. Also lists " +
    "slow requests, slow watchers and connections. Each list has up to 30 rows. Counts by method and " +
    "by cause are exact; the other values are sampled. Does not require a quorum.",
  rules: { permission: "user", learner: "serve" },
  query: {
    window: windowParameter("Time window, ending now. Default: 5m."),
    member: memberParameter("Name or ID of the member to report on. Default: all members."),
  },
  answers: { 200: jsonAnswer("The activity statistics.", ActivityShape) },
  problems: ["bad-parameter", "member-not-found"],
  examples: [{ summary: "Last minute", target: "/activity?window=1m" }],
  async handle(request, services) {
    const { window = "5m", member } = request.query;
    const only = member === undefined ? undefined : memberIdOf(services, member);
    return json(200, activityJson(await services.activity.view(window, only, request.call())));
  },
});

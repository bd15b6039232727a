/** A member's report of client activity. It is sent between members, so new fields must be optional. */
import { type Static, Type } from "@sinclair/typebox";

const span = { key: Type.Optional(Type.String()), isPrefix: Type.Optional(Type.Boolean()) };
const client = {
  /** The client's address. Aggregated rows omit the port. */
  client: Type.Optional(Type.String()),
  user: Type.Optional(Type.String()),
  /** The first word of the User-Agent header. */
  agent: Type.Optional(Type.String()),
};

/** Identifies a group of requests in the statistics, by method, client, key or prefix. `key` is a binary string. */
const SubjectShape = Type.Object({
  method: Type.Optional(Type.String()),
  /** The cause of the errors in this group; see `error-causes.ts`. */
  cause: Type.Optional(Type.String()),
  ...client,
  ...span,
  /** True if each request in this group was for a single key under the prefix, rather than for a range. */
  oneByOne: Type.Optional(Type.Boolean()),
});
export type Subject = Readonly<Static<typeof SubjectShape>>;

export const RowShape = Type.Object({
  of: SubjectShape,
  requests: Type.Number(),
  /** Number of sampled requests. If it is less than `requests`, the other figures are estimates. */
  samples: Type.Number(),
  /** The variance of the estimate `requests`. */
  variance: Type.Optional(Type.Number()),
  writes: Type.Number(),
  failed: Type.Number(),
  found: Type.Number(),
  bytes: Type.Number(),
  busyMs: Type.Number(),
  /** Number of requests included in the latencies. Streams and lock waits are excluded. */
  timed: Type.Number(),
  totalMs: Type.Number(),
  longestMs: Type.Number(),
});
export type Row = Static<typeof RowShape>;

const SlowRequestShape = Type.Object({
  of: SubjectShape,
  member: Type.String(),
  atMs: Type.Number(),
  durationMs: Type.Number(),
  stagesMs: Type.Object({
    receive: Type.Number(),
    consensus: Type.Number(),
    queue: Type.Number(),
    execute: Type.Number(),
    respond: Type.Number(),
  }),
  found: Type.Number(),
  requestBytes: Type.Number(),
  responseBytes: Type.Number(),
  error: Type.Optional(Type.String()),
});
export type SlowRequest = Readonly<Static<typeof SlowRequestShape>>;

/** A lagging watch stream. `of` gives the key or prefix of the stream's slowest watcher. */
const SlowWatcherShape = Type.Object({
  of: SubjectShape,
  member: Type.String(),
  watchers: Type.Number(),
  revisionsBehind: Type.Number(),
  /**
   * True if the stream is behind because the client is not reading. False if it is still catching up from
   * history.
   */
  blocked: Type.Boolean(),
});
export type SlowWatcher = Readonly<Static<typeof SlowWatcherShape>>;

const ConnectionShape = Type.Object({
  of: SubjectShape,
  member: Type.String(),
  ageMs: Type.Number(),
  calls: Type.Number(),
  openCalls: Type.Number(),
  unreadBytes: Type.Number(),
});
export type ClientConnection = Readonly<Static<typeof ConnectionShape>>;

/** A flow that fair scheduling has delayed within the last minute. `of.client` is empty if there is a user. */
const DelayShape = Type.Object({
  of: SubjectShape,
  member: Type.String(),
  kind: Type.String(),
  waits: Type.Number(),
  totalMs: Type.Number(),
  longestMs: Type.Number(),
});
export type Delay = Readonly<Static<typeof DelayShape>>;

/**
 * The groupings of the statistics. "loads" has one row per combination of client, method and prefix. "errors"
 * has one per cause and client, and "causes" one per cause; in both, `requests` is the number of errors.
 */
export const tableNames = ["methods", "clients", "prefixes", "keys", "loads", "errors", "causes"] as const;
export type TableName = (typeof tableNames)[number];

const Rows = Type.Array(RowShape);
export const ReportShape = Type.Object({
  /** The length of the time window that the report covers, ending now. */
  coveredMs: Type.Number(),
  slowMs: Type.Number(),
  total: RowShape,
  methods: Rows,
  clients: Rows,
  prefixes: Rows,
  keys: Rows,
  loads: Rows,
  errors: Type.Array(RowShape, { default: [] }),
  causes: Type.Array(RowShape, { default: [] }),
  slowRequests: Type.Array(SlowRequestShape),
  slowWatchers: Type.Array(SlowWatcherShape),
  connections: Type.Array(ConnectionShape),
  delays: Type.Array(DelayShape, { default: [] }),
  counts: Type.Object({
    slowRequests: Type.Number(),
    watchers: Type.Number(),
    slowWatchers: Type.Number(),
    grpcConnections: Type.Number(),
    httpConnections: Type.Number(),
  }),
});
export type Report = Readonly<Static<typeof ReportShape>>;

/** The maximum length of each list in a report. */
export const reportRowsMax = 30;

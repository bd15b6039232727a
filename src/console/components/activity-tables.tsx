/** @jsxImportSource #console */
/** The tables on the Activity page, and their columns. */
import { fromBinaryString } from "../../base/bytes";
import type { ActivityRow, ActivityView } from "../../service/status/activity/activity";
import type {
  ClientConnection,
  Delay,
  SlowRequest,
  SlowWatcher,
  Subject,
} from "../../service/status/activity/report";
import { factsOf } from "../../service/status/activity/error-causes";
import { stageNames } from "../../base/trace";
import type { Child, Html } from "../html";
import { address } from "../query";
import {
  bytesOf,
  countOf,
  type Measured,
  millisecondsOf,
  plural,
  spanOf,
  written,
} from "../../base/text/format";
import { nameOf, plainText } from "../words";
import { formats } from "./plot";
import { State } from "./state";
import { type Column, Table } from "./table";
import { Amount, Bytes, ExactTime, Meter } from "./values";

interface Field<Row> extends Omit<Column<Row>, "cell"> {
  readonly cell: (row: Row, view: ActivityView) => Child;
  readonly value?: (row: Row) => number | undefined;
  /** The column is shown only in the full-page view of the list. */
  readonly extra?: boolean;
}

type Sorting = NonNullable<Parameters<typeof Table>[0]["sorting"]>;

export interface ActivityList {
  readonly title: string;
  lead?(view: ActivityView): string;
  count(view: ActivityView): number;
  /**
   * Renders up to `rowsMax` rows. Only the full-page view passes `sorting`. The table then includes the `extra`
   * columns.
   */
  table(view: ActivityView, rowsMax: number, sorting?: Sorting): Html;
}

function list<Row>(
  words: Pick<ActivityList, "title" | "lead"> & { readonly empty: string },
  rowsOf: (view: ActivityView) => readonly Row[],
  fields: readonly Field<Row>[],
): ActivityList {
  return {
    ...words,
    count: (view) => rowsOf(view).length,
    table(view, rowsMax, sorting) {
      const value = sorting && fields.find(({ sort }) => sort === sorting.by)?.value;
      const sign = sorting?.descending === true ? -1 : 1;
      const rows = value
        ? rowsOf(view).toSorted((a, b) => sign * ((value(a) ?? 0) - (value(b) ?? 0)))
        : rowsOf(view);
      const columns = fields
        .filter(({ extra }) => extra !== true || sorting !== undefined)
        .map((field, at): Column<Row> => ({
          ...field,
          names: at === 0,
          cell: (row) => field.cell(row, view),
        }));
      return (
        <Table
          class="activity"
          caption={words.title}
          columns={columns}
          rows={rows.slice(0, rowsMax)}
          empty={words.empty}
          {...(sorting && { sorting })}
        />
      );
    },
  };
}

const none = <span class="unknown">–</span>;
const whole = (value: number): Measured => ({ value: countOf(Math.round(value)), unit: "" });
const share = (value: number): Measured => ({
  value: value > 0 && value < 0.005 ? "< 1" : String(Math.round(100 * value)),
  unit: "%",
});
export const trafficOf = (bytes: number): Measured => ({
  ...bytesOf(bytes),
  unit: `${bytesOf(bytes).unit}/s`,
});
const extra = { extra: true };

function figure<Row>(
  head: string,
  format: (value: number) => Measured,
  value: (row: Row) => number | undefined,
): Field<Row> {
  const cell = (row: Row): Html => (value(row) === undefined ? none : <Amount of={format(value(row)!)} />);
  return { head, numeric: true, sort: head.toLowerCase().replaceAll(" ", "-"), value, cell };
}

function Keys({ of: { key, isPrefix, oneByOne, method } }: { readonly of: Subject }): Html {
  if (key === undefined) return none;
  if (key === "" && isPrefix !== true) return <span class="unknown">empty</span>;
  if (key === "")
    return (
      <a href="/ui/keys">{oneByOne === true || method === undefined ? "no prefix" : "across prefixes"}</a>
    );
  const bytes = fromBinaryString(key);
  return (
    <a href={isPrefix === true ? address("/ui/keys", { prefix: bytes }) : address("/ui/key", { k: bytes })}>
      <Bytes of={bytes} bytesMax={56} />
      {isPrefix === true && <span class="muted">…</span>}
    </a>
  );
}

type Of = { readonly of: Subject };
const method: Field<Of> = {
  head: "Method",
  bare: true,
  cell: ({ of }) => <span class="unbroken">{of.method}</span>,
};
const keys: Field<Of> = { head: "Keys", bare: true, cell: ({ of }) => <Keys of={of} /> };
const client: Field<Of> = {
  head: "Client",
  bare: true,
  cell: ({ of }) => (
    <>
      {of.user && `${plainText(of.user)} at `}
      <span class="unbroken">{of.client === "@" ? "Unix socket" : (of.client ?? "others")}</span>{" "}
      <span class="muted unbroken">{of.agent}</span>
    </>
  ),
};
const member: Field<{ readonly member: string }> = {
  head: "Member",
  cell: ({ member: id }, view) => nameOf(view.members.find((one) => one.id === id) ?? { id, name: "" }),
};

const rate = figure<ActivityRow>("Requests", formats.rate, (row) => row.perSecond);
const mean = figure<ActivityRow>("Mean time", millisecondsOf, (row) =>
  row.timed === 0 ? undefined : row.totalMs / row.timed,
);
const busy = figure<ActivityRow>("Busy", share, (row) => row.busyShare);
const writes = figure<ActivityRow>("Writes", share, (row) => row.writes / row.requests);
const failed = figure<ActivityRow>("Failed", whole, (row) => row.failed || undefined);
const found = figure<ActivityRow>("Keys per read", whole, (row) => row.found / row.requests || undefined);
const traffic = figure<ActivityRow>("Traffic", trafficOf, (row) => row.bytesPerSecond);
const total = figure<ActivityRow>("Total", whole, (row) => row.requests);
const figures = (...first: readonly Field<ActivityRow>[]): Field<ActivityRow>[] => [
  ...first,
  ...[total, mean, busy, writes, found, traffic, failed]
    .filter((field) => !first.some(({ head }) => head === field.head))
    .map((field) => ({ ...field, ...extra })),
];

/** A bar of the time that a request spent in each stage. Stages below 1 % are omitted. */
function Stages({ of: { stagesMs, durationMs } }: { readonly of: SlowRequest }): Html {
  const stages = stageNames.filter((stage) => stagesMs[stage] >= durationMs / 100);
  const percent = (ms: number): string => `${((100 * ms) / durationMs).toFixed(1)}%`;
  let doneMs = 0;
  return (
    <div class="stages">
      <svg width="100%" height="6" aria-hidden="true">
        {stages.map((stage) => {
          doneMs += stagesMs[stage];
          return (
            <rect
              class={stage}
              x={percent(doneMs - stagesMs[stage])}
              width={percent(stagesMs[stage])}
              height="6"
            />
          );
        })}
      </svg>
      {stages.map((stage) => (
        <span class={stage}>{`${stage} ${written(millisecondsOf(stagesMs[stage]))} `}</span>
      ))}
    </div>
  );
}

const twoLines = (first: Child, second: Child): Html => (
  <>
    {first} <span class="second-line">{second}</span>
  </>
);
function causeText({ of }: Of): string {
  const text = plainText(factsOf(of.cause ?? "other").text);
  return text.charAt(0).toUpperCase() + text.slice(1);
}
const quiet = "No requests in this period.";

export const activityLists = {
  load: list<ActivityRow>(
    {
      title: "Heaviest load",
      lead: ({ loads }) =>
        loads.length === 0
          ? quiet
          : "Busy is the share of one member's processing time spent on these requests.",
      empty: quiet,
    },
    ({ loads }) => loads,
    [
      client,
      method,
      keys,
      ...figures(rate, found, traffic, mean, {
        ...busy,
        cell: (row, view) => (
          <span class="busy">
            <Meter
              share={row.busyShare}
              label="Busy"
              {...(row.busyShare >= 0.3 && { tone: "warn" as const })}
            />
            {busy.cell(row, view)}
          </span>
        ),
      }),
    ],
  ),
  slow: list<SlowRequest>(
    {
      title: "Slow requests",
      lead: ({ counts, slowMs }) =>
        `${counts.slowRequests === 0 ? "No requests" : plural(counts.slowRequests, "request")} took ${written(millisecondsOf(slowMs))} or longer.`,
      empty: "No slow requests.",
    },
    ({ slowRequests }) => slowRequests,
    [
      {
        head: "Request",
        cell: (row, view) =>
          twoLines(
            <>
              {row.of.method} {row.of.key !== undefined && <Keys of={row.of} />}{" "}
              {row.error !== undefined && <State tone="bad">{row.error}</State>}
            </>,
            <>
              <ExactTime atMs={row.atMs} nowMs={Date.now()} /> on {member.cell(row, view)}
            </>,
          ),
      },
      {
        ...client,
        cell: ({ of }, view) => twoLines(client.cell({ of: { ...of, agent: "" } }, view), of.agent),
      },
      figure("Keys read", whole, (row) => row.found || undefined),
      figure("Size", bytesOf, (row) => row.requestBytes + row.responseBytes),
      figure("Duration", millisecondsOf, (row) => row.durationMs),
      { head: "Stages", bare: true, cell: (row) => <Stages of={row} /> },
    ],
  ),
  errors: list<ActivityRow>(
    {
      title: "Errors",
      lead: ({ causes }) =>
        causes.length === 0
          ? "No errors in this period."
          : `${causes.map((row) => `${causeText(row)}: ${countOf(row.requests)}`).join(". ")}.`,
      empty: "No errors.",
    },
    ({ errors }) => errors,
    [{ head: "Cause", cell: causeText }, client, { ...rate, head: "Errors" }, total],
  ),
  delays: list<Delay>(
    {
      title: "Delayed clients",
      lead: ({ delays }) =>
        `${delays.length === 0 ? "No" : "These"} clients were delayed by fair scheduling in the last minute.`,
      empty: "No delayed clients.",
    },
    ({ delays }) => delays,
    [
      { ...client, cell: (row, view) => (row.of.user ? plainText(row.of.user) : client.cell(row, view)) },
      { head: "Kind", bare: true, cell: ({ kind }) => plainText(kind) },
      keys,
      member,
      figure("Waits", whole, (row) => row.waits),
      figure("Mean wait", millisecondsOf, (row) => row.totalMs / row.waits),
      figure("Longest wait", millisecondsOf, (row) => row.longestMs),
    ],
  ),
  keys: list<ActivityRow>(
    { title: "Hottest keys", empty: "No hot keys in this period." },
    (view) => view.keys,
    [{ ...keys, head: "Key" }, ...figures(rate, writes)],
  ),
  prefixes: list<ActivityRow>({ title: "By prefix", empty: quiet }, (view) => view.prefixes, [
    { ...keys, head: "Prefix" },
    ...figures(rate, writes, traffic),
  ]),
  methods: list<ActivityRow>({ title: "By method", empty: quiet }, (view) => view.methods, [
    method,
    ...figures(rate, mean, failed),
  ]),
  clients: list<ActivityRow>({ title: "By client", empty: quiet }, (view) => view.clients, [
    client,
    ...figures(rate, mean, traffic),
  ]),
  watchers: list<SlowWatcher>(
    {
      title: "Slow watchers",
      lead: ({ counts }) =>
        counts.watchers === 0
          ? "No active watchers."
          : `${countOf(counts.slowWatchers)} of ${plural(counts.watchers, "watcher")} currently lagging.`,
      empty: "No slow watchers.",
    },
    ({ slowWatchers }) => slowWatchers,
    [
      client,
      keys,
      member,
      {
        head: "Reason",
        bare: true,
        cell: ({ blocked }) => (blocked ? <State tone="warn">Client not reading</State> : "Catching up"),
      },
      figure("Watchers", whole, (row) => row.watchers),
      figure("Revisions behind", whole, (row) => row.revisionsBehind),
    ],
  ),
  connections: list<ClientConnection>(
    {
      title: "Connections",
      lead: ({ counts }) =>
        `${plural(counts.grpcConnections, "gRPC connection")} (busiest first) and ${plural(counts.httpConnections, "HTTP/1.1 connection")}.`,
      empty: "No gRPC connections.",
    },
    ({ connections }) => connections,
    [
      client,
      member,
      figure("Calls", whole, (row) => row.calls),
      figure("Open calls", whole, (row) => row.openCalls),
      figure("Unread", bytesOf, (row) => row.unreadBytes || undefined),
      figure("Age", spanOf, (row) => row.ageMs),
    ],
  ),
} as const;
export type ListName = keyof typeof activityLists;

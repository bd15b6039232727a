/** @jsxImportSource #console */
/** Plots the members' recorded metrics over time. */
import { remember } from "../../service/auth/remember";
import { methodKinds } from "../../service/status/activity/sampler";
import type { ClusterView } from "../../service/status/cluster-status";
import type { Series, SeriesName } from "../../service/status/series";
import { slowFsyncMs, slowRequestMs, slowRoundTripMs, slowStallMs } from "../../service/status/slowness";
import type { Html } from "../html";
import type { PageRequest } from "../page";
import { lastSpan, type PlotSpan } from "../plot-span";
import { nameOf } from "../words";
import { Live } from "./live";
import { formats, type Line, Plot, type PlotInput, PlotLegend, Sparkline } from "./plot";
import { Figure } from "./state";
import { Amount } from "./values";

type Drawn = Pick<PlotInput, "title" | "about" | "unit" | "limit"> & { readonly id: SeriesName | "methods" };
type AllSeries = ReadonlyMap<string, Series>;
type Values = Line["values"];

const colours = 7;
const plots: readonly Drawn[] = [
  {
    id: "requestsPerSecond",
    title: "Requests",
    about: "Completed per second, across all APIs.",
    unit: "rate",
  },
  {
    id: "errorsPerSecond",
    title: "Errors",
    about: "Failed requests and connections per second.",
    unit: "rate",
  },
  { id: "methods", title: "Requests by method", about: "Completed per second.", unit: "rate" },
  {
    id: "requestP99Ms",
    title: "Latency, p99",
    about: "Key reads and writes.",
    unit: "ms",
    limit: slowRequestMs,
  },
  { id: "cpuPercent", title: "CPU", about: "100 % equals one core.", unit: "percent" },
  { id: "fsyncP99Ms", title: "fsync, p99", about: "Raft log sync latency.", unit: "ms", limit: slowFsyncMs },
  {
    id: "stallMs",
    title: "Longest stall",
    about: "Stalls longer than one heartbeat interval.",
    unit: "ms",
    limit: slowStallMs,
  },
  { id: "commitsPerSecond", title: "Raft", about: "Entries committed per second.", unit: "rate" },
  { id: "applyP99Ms", title: "Apply, p99", about: "Time to apply one entry.", unit: "ms" },
  {
    id: "roundTripMs",
    title: "Round trip",
    about: "Round-trip time to the most distant member.",
    unit: "ms",
    limit: slowRoundTripMs,
  },
  { id: "watchEventsPerSecond", title: "Watch", about: "Events sent per second.", unit: "rate" },
  { id: "databaseBytes", title: "Database", about: "Database file size.", unit: "bytes" },
  { id: "memoryBytes", title: "Memory", about: "Resident memory.", unit: "bytes" },
];

const sum = (a: number, b: number): number => a + b;

/** Combines one metric of several members into a single plot line. */
function combined(
  all: Iterable<Series>,
  name: SeriesName,
  { from, to, together }: PlotSpan,
  join: typeof sum,
): Values {
  let total: Values = [];
  for (const series of all) {
    const before = total;
    total = series
      .column(name, from, to, together)
      .map((value, at) => (value === null ? (before[at] ?? null) : join(value, before[at] ?? 0)));
  }
  return total;
}

/** The data for all plots, or for those in `ids`. If `only` is a member's id, the other members are left out. */
export function plotInputs(
  view: ClusterView,
  all: AllSeries,
  span: PlotSpan,
  only?: string,
  ids?: readonly Drawn["id"][],
): PlotInput[] {
  const members = view.members.flatMap((member, at) => {
    const series = only === undefined || member.id === only ? all.get(member.id) : undefined;
    return series === undefined
      ? []
      : [{ name: nameOf(member), colour: `member-${(at % colours) + 1}`, series }];
  });
  const shown = members.map(({ series }) => series);
  const linesOf = (id: Drawn["id"]): Line[] =>
    id === "methods"
      ? methodKinds
          .map((kind, at) => ({
            name: kind,
            colour: `method-${at + 1}`,
            values: combined(shown, `${kind}PerSecond`, span, sum),
          }))
          .filter(({ values }, at) => at < 2 || values.some(Boolean))
      : members.map(({ name, colour, series }) => ({
          name,
          colour,
          values: combined([series], id, span, sum),
        }));
  const marks = combined(all.values(), "marks", span, (a, b) => a | b);
  return plots
    .filter(({ id }) => ids?.includes(id) ?? true)
    .map((plot) => ({ ...plot, span, marks, lines: linesOf(plot.id) }));
}

export function Plots({ inputs }: { readonly inputs: readonly PlotInput[] }): Html {
  return (
    <div class="plots">
      {inputs.map((input) => (
        <Live id={`plot-${input.id}`} as="div" still>
          <Plot {...input} />
        </Live>
      ))}
    </div>
  );
}

const drawnMax = 16;
const drawn = new Map<string, Html>();

/** Returns cached plots, and calls `draw` only if the data has changed. Open pages are re-rendered every second. */
export function drawnOnce(
  name: string,
  view: ClusterView,
  all: AllSeries,
  span: PlotSpan,
  draw: () => Html,
): Html {
  const newest = view.members.map(({ id, name: member }) => [
    id,
    member,
    Math.min(span.to, all.get(id)?.last ?? 0),
  ]);
  const key = JSON.stringify([name, span, newest]);
  if (!drawn.has(key)) remember(drawn, drawnMax, key, draw());
  return drawn.get(key)!;
}

/** Plots of one member's requests, latency, CPU and fsync time over the last 15 minutes. */
export async function memberPlots(
  { services, nowMs }: PageRequest,
  view: ClusterView,
  id: string,
): Promise<Html> {
  const span = lastSpan("15m", nowMs);
  const all = await services.status.series();
  return drawnOnce(id, view, all, span, () => (
    <div class="stack">
      <Plots
        inputs={plotInputs(view, all, span, id, ["methods", "requestP99Ms", "cpuPercent", "fsyncP99Ms"])}
      />
      <PlotLegend />
    </div>
  ));
}

const vitals = [
  { name: "requestsPerSecond", label: "Requests", unit: "rate", join: sum, href: "/ui/activity" },
  {
    name: "errorsPerSecond",
    label: "Errors",
    unit: "rate",
    join: sum,
    href: "/ui/activity?range=1m&list=errors",
  },
  { name: "requestP99Ms", label: "Latency, p99", unit: "ms", join: Math.max, href: "/ui/metrics" },
  { name: "fsyncP99Ms", label: "fsync, p99", unit: "ms", join: Math.max, href: "/ui/metrics" },
] as const;

/**
 * The cluster's request and error rates and its slowest member's latencies, each with a five-minute sparkline.
 * `isWarning` says whether a sample is marked.
 */
export function Vitals(props: {
  readonly all: AllSeries;
  readonly nowMs: number;
  readonly isWarning: (name: (typeof vitals)[number]["name"], sample: number) => boolean;
}): Html {
  const { all, nowMs, isWarning } = props;
  const span = lastSpan("5m", nowMs);
  return (
    <Live id="vitals" as="div" class="vitals" still>
      {vitals.map(({ name, label, unit, join, href }) => {
        const values = combined(all.values(), name, span, join);
        const last = values.at(-1) ?? null;
        return (
          <a href={href}>
            <span class="label">{label}</span>
            <span class="vital" title="Latest sample">
              {last === null ? (
                <span class="unknown">–</span>
              ) : (
                <Figure isWarning={isWarning(name, last)}>
                  <Amount of={formats[unit](last)} />
                </Figure>
              )}
            </span>
            <Sparkline values={values} />
          </a>
        );
      })}
    </Live>
  );
}

/** @jsxImportSource #console */
/**
 * Line plots as SVG. The y axis starts at zero and has four grid lines. Lines have gaps where values are missing,
 * and a legend below shows their names and last values. The plot scales with the window, but the text does not.
 */
import { marks as markBits } from "../../service/status/series";
import type { Child, Html } from "../html";
import { clockOf, type PlotSpan } from "../plot-span";
import { bytesOf, type Measured, millisecondsOf, written } from "../../base/text/format";
import { shortName } from "../words";
import { Disclosure } from "./boxes";
import { type Column, Table } from "./table";

const height = 120;
/** A value is an outlier if it exceeds the 95th percentile by this factor. */
const outlierFactor = 4;

function perSecond(value: number): Measured {
  if (value >= 999_500) return { value: (value / 1e6).toPrecision(3), unit: "M/s" };
  if (value >= 9_995) return { value: String(Math.round(value / 1_000)), unit: "k/s" };
  if (value >= 1_000) return { value: (value / 1_000).toFixed(1), unit: "k/s" };
  if (value > 0 && value < 0.01) return { value: "< 0.01", unit: "/s" };
  return {
    value: String(value >= 10 ? Math.round(value) : Number(value.toFixed(value < 1 ? 2 : 1))),
    unit: "/s",
  };
}

export const formats = {
  rate: perSecond,
  ms: millisecondsOf,
  bytes: bytesOf,
  percent: (value: number): Measured => ({ value: value.toFixed(value < 10 ? 1 : 0), unit: "%" }),
} as const;

/** Markers for events on the time axis. They differ in shape, because colors already identify the lines. */
const markShapes = [
  { bit: markBits.election, text: "election", path: "M0 -5v10" },
  { bit: markBits.snapshot, text: "snapshot", path: "M-3 0a3 3 0 1 0 6 0a3 3 0 1 0 -6 0" },
  { bit: markBits.membership, text: "membership change", path: "M0 -4l4 4l-4 4l-4 -4z" },
] as const;
/** As a share of the plot's width. */
const markDistanceMin = 0.04;
const outlierShape = "M0 -7l4 6h-8z";

/** One line of a plot: the values of a member or method, oldest first. Null where a value is missing. */
export interface Line {
  readonly name: string;
  /** The CSS class of the line's colour. A member has the same colour in all plots. */
  readonly colour: string;
  readonly values: readonly (number | null)[];
}

export interface PlotInput {
  readonly id: string;
  readonly title: string;
  /** One sentence about what the plot shows. */
  readonly about: string;
  readonly lines: readonly Line[];
  readonly unit: keyof typeof formats;
  /** The threshold above which the health verdict may report a member as slow. */
  readonly limit?: number;
  /** For each data point, a bit mask of the events at that time, such as elections and snapshots. */
  readonly marks: Line["values"];
  readonly span: PlotSpan;
  /** Whether the y axis extends to the highest value. Otherwise outliers are clipped. */
  readonly whole?: boolean;
}

/** Rounds `max` up to get the top of the y axis, so that all four grid lines fall on round numbers. */
function axisEnd(max: number, base: 10 | 1024 = 10): number {
  if (max <= 0) return base === 10 ? 4 : 4 * 1024;
  const unit = base === 1024 ? 1024 ** Math.floor(Math.log(max) / Math.log(1024)) : 1;
  const scaled = max / unit;
  const power = 10 ** Math.floor(Math.log10(scaled));
  for (const step of [1, 2, 4, 6, 8, 10]) if (step * power >= scaled) return step * power * unit;
  return 10 * power * unit;
}

/**
 * Returns the highest value (`peak`) and the highest value that is not an outlier (`usual`).
 * The newest point never counts as an outlier, because it may be the start of a lasting rise.
 */
function peaksOf(lines: readonly Pick<Line, "values">[]): {
  readonly peak: number;
  readonly usual: number;
} {
  const highest = (lines[0]?.values ?? []).map((_, at) =>
    Math.max(...lines.map(({ values }) => values[at] ?? 0)),
  );
  const sorted = highest.filter((value) => value > 0).sort((a, b) => a - b);
  const bound = outlierFactor * (sorted[Math.ceil(0.95 * sorted.length) - 1] ?? 0);
  const usual = Math.max(sorted.findLast((value) => value <= bound) ?? 0, highest.at(-1) ?? 0);
  return { peak: sorted.at(-1) ?? 0, usual };
}

const percent = (share: number): string => `${(100 * share).toFixed(1)}%`;

const tickIntervalsMs = [5, 10, 15, 30, 60, 120, 180, 300, 600, 900, 1_800, 3_600, 7_200, 10_800, 14_400].map(
  (seconds) => 1_000 * seconds,
);

/** The labels of the time axis, at round times. `at` is the position, from 0 to 1. */
export function ticksOf(fromMs: number, toMs: number): { at: number; timeMs: number; text: string }[] {
  const spanMs = toMs - fromMs;
  // Labels with seconds are wider, so fewer of them fit.
  const intervalMs =
    tickIntervalsMs.find((ms) => spanMs / ms < (ms < 60_000 ? 4.5 : 6.5)) ?? tickIntervalsMs.at(-1)!;
  const ticks = [];
  for (let timeMs = Math.ceil(fromMs / intervalMs) * intervalMs; timeMs <= toMs; timeMs += intervalMs)
    ticks.push({ at: (timeMs - fromMs) / spanMs, timeMs, text: clockOf(timeMs, intervalMs < 60_000) });
  return ticks;
}

/** The labels are `<time>` elements, so that they follow the viewer's time zone. */
function TimeAxis({ fromMs, toMs }: { readonly fromMs: number; readonly toMs: number }): Html {
  return (
    <div class="times" aria-hidden="true">
      <svg>
        {ticksOf(fromMs, toMs).map(({ at, timeMs, text }) => (
          <svg x={percent(at)}>
            <path d="M0 0v4" />
            <foreignObject x="-28" y="18" width="56" height="16">
              <time datetime={new Date(timeMs).toISOString()}>{text}</time>
            </foreignObject>
          </svg>
        ))}
      </svg>
    </div>
  );
}

/**
 * Events get a lane below the plot. One that would overlap the previous marker of its kind is not drawn, but the
 * readout still names it.
 */
function Marks({ of, last }: { readonly of: Line["values"]; readonly last: number }): Html {
  const markers = markShapes.map(({ bit, text, path }) => {
    let drawnAt = -Infinity;
    return of.map((bits, at) => {
      if (((bits ?? 0) & bit) === 0) return undefined;
      if ((at - drawnAt) / last >= markDistanceMin) drawnAt = at;
      return (
        <svg x={percent(at / last)} y="100%" data-mark={text} data-at={at}>
          {drawnAt === at && <path class="plot-mark" d={path} transform="translate(0 10)" />}
        </svg>
      );
    });
  });
  return <>{markers}</>;
}

export function Plot(input: PlotInput): Html {
  const { id, title, about, lines, unit, limit, marks, span, whole } = input;
  const format = formats[unit];
  const last = (span.to + 1 - span.from) / span.together - 1;
  const toMs = span.fromMs + last * span.pointMs;
  const { peak, usual } = peaksOf(lines);
  const end = axisEnd(whole === true ? peak : usual, unit === "bytes" ? 1024 : 10);
  const y = (value: number): number => height - Math.min(1, value / end) * height;
  const rule = (classes: string, value: number): Html => (
    <line class={classes} x1="0" x2={last} y1={y(value).toFixed(1)} y2={y(value).toFixed(1)} />
  );
  const measured = lines.some(({ values }) => values.some((value) => value !== null));
  return (
    <figure
      class="plot"
      data-plot={id}
      data-unit={unit}
      data-last={last}
      data-from-ms={span.fromMs}
      data-point-ms={span.pointMs}
    >
      <figcaption>
        <h2>{title}</h2>
        <span class="readout" aria-hidden="true"></span>
        <span class="about">
          {about}
          {peak > end && ` Outliers are clipped (peak: ${written(format(peak))}).`}
        </span>
      </figcaption>
      <div class="plot-frame">
        <div class="axis" aria-hidden="true">
          {[1, 0.75, 0.5, 0.25, 0].map((share) => (
            <span>{share === 0 ? "0" : written(rounded(format(end * share)))}</span>
          ))}
        </div>
        <div class="canvas">
          <svg
            viewBox={`0 0 ${last} ${height}`}
            preserveAspectRatio="none"
            role="img"
            aria-label={`${title}. ${described(input)}`}
          >
            {[1, 0.75, 0.5, 0.25].map((share) => rule("grid", end * share))}
            {rule("grid base", 0)}
            {limit !== undefined && limit <= end && rule("plot-limit", limit)}
            {lines.map(({ name, colour, values }) => (
              <g class={colour}>
                <path
                  class="line"
                  d={pathOf(values, y)}
                  data-name={name}
                  data-values={values.map((value) => value && Number(value.toPrecision(4))).join()}
                />
                <path class="dots" d={lonePoints(values, y)} />
              </g>
            ))}
          </svg>
          <svg class="signs" aria-hidden="true">
            <Marks of={marks} last={last} />
            {peak > end &&
              lines.map(({ colour, values }) =>
                values.map(
                  (value, at) =>
                    (value ?? 0) > end && (
                      <svg x={percent(at / last)}>
                        <path class={`plot-outlier ${colour}`} d={outlierShape} />
                      </svg>
                    ),
                ),
              )}
          </svg>
          <span class="crosshair" hidden></span>
          {!measured && <p class="no-points">No data</p>}
        </div>
      </div>
      <TimeAxis fromMs={span.fromMs} toMs={toMs} />
      <div class="line-names" aria-hidden="true">
        {measured &&
          lines.map(({ name, colour, values }) => (
            <span class={colour}>
              {shortName(name, 16)}{" "}
              <span class="value">
                {values.at(-1) === null ? "–" : written(rounded(format(values.at(-1)!)))}
              </span>
            </span>
          ))}
        <time datetime={new Date(toMs).toISOString()}>UTC</time>
      </div>
    </figure>
  );
}

export function PlotLegend(): Html {
  const entry = (text: string, shape: Child): Html => (
    <li>
      <svg width="12" height="12" viewBox="-6 -6 12 12" aria-hidden="true">
        {shape}
      </svg>
      {text}
    </li>
  );
  return (
    <ul class="plot-legend">
      {markShapes.map(({ text, path }) => entry(text, <path class="plot-mark" d={path} />))}
      {entry("outlier", <path class="plot-outlier" d={outlierShape} transform="translate(0 4)" />)}
      {entry("slow threshold", <path class="plot-limit" d="M-5 0h10" />)}
    </ul>
  );
}

/** A small line chart without axes, scaled from zero to the highest value. Leading nulls are skipped. */
export function Sparkline({ values: all }: Pick<Line, "values">): Html {
  const values = all.slice(
    Math.min(
      Math.max(
        0,
        all.findIndex((value) => value !== null),
      ),
      all.length - 12,
    ),
  );
  const { peak } = peaksOf([{ values }]);
  const y = (value: number): number => height - (value / (peak || 1)) * height;
  // An idle cluster has few latency samples. A fainter line joins them, and continues to both edges.
  const known = values.flatMap((value, at) => (value === null ? [] : [{ at, top: y(value).toFixed(1) }]));
  const hasGaps = known.length > 0 && known.length < values.length;
  return (
    <svg
      class="sparkline"
      viewBox={`0 0 ${values.length - 1} ${height}`}
      preserveAspectRatio="none"
      aria-hidden="true"
    >
      {hasGaps && (
        <path
          class="gaps"
          d={`M0 ${known[0]!.top}${known.map(({ at, top }) => `L${at} ${top}`).join("")}H${values.length - 1}`}
        />
      )}
      <path d={pathOf(values, y)} />
    </svg>
  );
}

/** Removes trailing zeros after the decimal point, because values on the axis are round. */
function rounded({ value, unit }: Measured): Measured {
  return { value: value.replace(/\.0+$|(\.\d*[1-9])0+$/, "$1"), unit };
}

function pathOf(values: readonly (number | null)[], y: (value: number) => number): string {
  let path = "";
  let drawing = false;
  values.forEach((value, at) => {
    if (value !== null) path += `${drawing ? "L" : "M"}${at} ${y(value).toFixed(1)}`;
    drawing = value !== null;
  });
  return path;
}

/** The SVG path for points that have a gap on both sides. Each is a zero-length line, whose round cap makes a dot. */
function lonePoints(values: readonly (number | null)[], y: (value: number) => number): string {
  const known = (at: number): boolean => (values[at] ?? null) !== null;
  return values
    .map((value, at) =>
      value === null || known(at - 1) || known(at + 1) ? "" : `M${at} ${y(value).toFixed(1)}h0`,
    )
    .join("");
}

function described({ lines, unit }: PlotInput): string {
  return lines
    .map(({ name, values }) => {
      const last = values.at(-1);
      return `${name}: ${last === null || last === undefined ? "no data" : written(formats[unit](last))}.`;
    })
    .join(" ");
}

const tableRows = 12;

/** The plot's values as a table, with a dozen rows. */
export function PlotTable({ title, lines, unit, span }: PlotInput): Html {
  const points = Math.max(0, ...lines.map(({ values }) => values.length));
  const step = Math.max(1, Math.floor(points / tableRows));
  const rows = Array.from(
    { length: Math.min(tableRows, points) },
    (_, row) => points - 1 - row * step,
  ).filter((at) => at >= 0);
  const columns: readonly Column<number>[] = [
    {
      head: "Time",
      names: true,
      cell(at) {
        const timeMs = span.fromMs + at * span.pointMs;
        return (
          <time class="nowrap" datetime={new Date(timeMs).toISOString()}>
            {`${clockOf(timeMs, span.pointMs < 60_000)} UTC`}
          </time>
        );
      },
    },
    ...lines.map(({ name, values }): Column<number> => ({
      head: name,
      numeric: true,
      cell: (at) => {
        const value = values[at];
        return value === null || value === undefined ? (
          <span class="unknown">–</span>
        ) : (
          written(formats[unit](value))
        );
      },
    })),
  ];
  return (
    <Disclosure summary={`${title} as a table`}>
      <Table caption={title} columns={columns} rows={rows} />
    </Disclosure>
  );
}

/** From the samples of both sides to medians, ratios and what they are held to. */
import Table from "cli-table3";
import type { Measure, Outcome, Row } from "./scenario";

/** Ours is this build; theirs is what it is compared with. */
export type Side = "ours" | "theirs";

export interface RowResult {
  readonly row: Row;
  readonly ours: number | undefined;
  readonly theirs: number | undefined;
  readonly ratio: number | undefined;
  /** The ratio of each pair. Their spread shows how noisy the machine was. */
  readonly pairRatios: readonly number[];
  readonly met: boolean | undefined;
  readonly oursCpuMicroseconds: number | undefined;
  readonly theirsCpuMicroseconds: number | undefined;
  readonly saturated: boolean;
  readonly doesNotCount?: true;
}

/** Against another build every row has the same goal: not more than this much worse. */
const buildTolerance = 0.05;

export function againstBuild(row: Row): Row {
  const { ownGoal: _, ...rest } = row;
  return { ...rest, ratioGoal: row.better === "higher" ? 1 - buildTolerance : 1 + buildTolerance };
}

export function median(values: readonly number[]): number {
  const sorted = values.toSorted((a, b) => a - b);
  const middle = sorted.length / 2;
  return sorted.length % 2 === 1 ? sorted[Math.floor(middle)]! : (sorted[middle - 1]! + sorted[middle]!) / 2;
}

export function rowResult(row: Row, outcomes: Readonly<Record<Side, readonly Outcome[]>>): RowResult {
  const measures = (side: Side): Measure[] =>
    outcomes[side].flatMap(({ measures: all }) => (all[row.key] === undefined ? [] : [all[row.key]!]));
  const middle = (side: Side, of: (measure: Measure) => number | undefined): number | undefined => {
    const values = measures(side).flatMap((measure) => of(measure) ?? []);
    return values.length === 0 ? undefined : median(values);
  };
  const ours = middle("ours", ({ value }) => value);
  const theirs = middle("theirs", ({ value }) => value);
  return {
    ...compared(row, ours, theirs),
    pairRatios: measures("ours").flatMap(
      ({ value }, pair) => compared(row, value, measures("theirs")[pair]?.value).ratio ?? [],
    ),
    oursCpuMicroseconds: middle("ours", ({ serverCpuMicroseconds }) => serverCpuMicroseconds),
    theirsCpuMicroseconds: middle("theirs", ({ serverCpuMicroseconds }) => serverCpuMicroseconds),
    saturated: [...measures("ours"), ...measures("theirs")].some(({ saturated }) => saturated === true),
    ...(measures("ours").some(({ doesNotCount }) => doesNotCount === true) && {
      met: undefined,
      doesNotCount: true,
    }),
  };
}

/** A row whose two values are known already. */
export function compared(row: Row, ours: number | undefined, theirs: number | undefined): RowResult {
  const ratio = ours === undefined || theirs === undefined || theirs === 0 ? undefined : ours / theirs;
  return {
    row,
    ours,
    theirs,
    ratio,
    pairRatios: [],
    met: goalMet(row, ours, ratio),
    oursCpuMicroseconds: undefined,
    theirsCpuMicroseconds: undefined,
    saturated: false,
  };
}

function goalMet(row: Row, ours: number | undefined, ratio: number | undefined): boolean | undefined {
  const reaches = (value: number, goal: number) => (row.better === "higher" ? value >= goal : value <= goal);
  if (row.ownGoal !== undefined) {
    if (ours === undefined) return undefined;
    if (!reaches(ours, row.ownGoal) || row.ratioGoal === undefined) return reaches(ours, row.ownGoal);
  }
  if (row.ratioGoal === undefined || ratio === undefined) return undefined;
  return reaches(ratio, row.ratioGoal);
}

export function shown(value: number | undefined): string {
  if (value === undefined) return "-";
  return value >= 100 ? Math.round(value).toLocaleString("en") : value.toPrecision(3);
}

export function goalText(row: Row): string {
  const relation = row.better === "higher" ? ">=" : "<=";
  const own = row.ownGoal === undefined ? [] : [`ours ${relation} ${row.ownGoal} ${row.unit}`];
  const ratio = row.ratioGoal === undefined ? [] : [`${relation} ${row.ratioGoal}`];
  return [...own, ...ratio].join(", ");
}

function spread(ratios: readonly number[]): string {
  return ratios.length < 2 ? "" : `${Math.min(...ratios).toFixed(2)}-${Math.max(...ratios).toFixed(2)}`;
}

function verdict({ met, saturated, doesNotCount }: RowResult): string {
  if (doesNotCount) return "does not count";
  const goal = met === undefined ? "" : met ? "met" : "missed";
  return [goal, saturated ? "generator saturated" : ""].filter(Boolean).join(", ");
}

export function tableOf(results: readonly RowResult[], names: Readonly<Record<Side, string>>): string {
  const table = new Table({
    head: ["work", names.ours, names.theirs, "ratio", "of pairs", "goal", "", "CPU/op us", "their CPU/op us"],
    style: { head: [], border: [] },
    colAligns: ["left", "right", "right", "right", "right", "left", "left", "right", "right"],
  });
  for (const result of results) {
    table.push([
      `${result.row.title} [${result.row.unit}]`,
      shown(result.ours),
      shown(result.theirs),
      result.ratio === undefined ? "-" : result.ratio.toFixed(2),
      spread(result.pairRatios),
      goalText(result.row),
      verdict(result),
      shown(result.oursCpuMicroseconds),
      shown(result.theirsCpuMicroseconds),
    ]);
  }
  return table.toString();
}

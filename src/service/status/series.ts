/**
 * One member's statistics, as time series in two ring buffers. One covers the last hour, the other the last day. Time
 * is divided into steps (five seconds and one minute, respectively), and each step has one data point. Recording is
 * always on and takes 180 KB.
 */
import { Type } from "@sinclair/typebox";

/** The metrics of a data point. Members exchange the values in this order, so add new names only at the end. */
export const seriesNames = [
  "requestsPerSecond",
  "requestP99Ms",
  "fsyncP99Ms",
  "applyP99Ms",
  "commitsPerSecond",
  "roundTripMs",
  "watchEventsPerSecond",
  "databaseBytes",
  "memoryBytes",
  "term",
  "marks",
  "cpuPercent",
  "stallMs",
  "rangePerSecond",
  "putPerSecond",
  "txnPerSecond",
  "deletePerSecond",
  "otherPerSecond",
  "errorsPerSecond",
] as const;
export type SeriesName = (typeof seriesNames)[number];
export type Figures = Readonly<Partial<Record<SeriesName, number | null | undefined>>>;

/** The bits of the `marks` series, which records the events since the previous point. */
export const marks = { election: 1, snapshot: 2, membership: 4 } as const;

export const seriesStepMs = 5_000;
export const seriesPoints = 720;
export const rings = {
  hour: { stepMs: seriesStepMs, points: seriesPoints },
  day: { stepMs: 60_000, points: 1_440 },
} as const;
export type RingName = keyof typeof rings;

/** The figures of one point, in the order of `seriesNames`. A figure that was not measured is null. */
type SeriesPoint = readonly (number | null)[];

/** Consecutive points, one for each step. A step for which there is no point is null. */
interface SeriesPiece {
  /** The step number of the first point: its Unix time in milliseconds, divided by `stepMs`. */
  readonly from: number;
  readonly points: unknown[];
}
/**
 * This schema does not validate the items of `points`, because that is slow for thousands of numbers. {@link
 * Series.take} checks them instead.
 */
export const SeriesPieceShape = Type.Object({
  from: Type.Integer({ minimum: 0 }),
  points: Type.Array(Type.Unknown()),
});

const width = seriesNames.length;

export class Series {
  readonly stepMs: number;
  readonly points: number;
  readonly #steps: Int32Array;
  /** The values of all points, `width` per point. NaN where nothing was measured. */
  readonly #figures: Float32Array;
  #last = -1;

  constructor(ring: RingName = "hour") {
    ({ stepMs: this.stepMs, points: this.points } = rings[ring]);
    this.#steps = new Int32Array(this.points).fill(-1);
    this.#figures = new Float32Array(this.points * width);
  }

  /** The step number (wall time / `stepMs`) of the latest point, or -1 if there is none yet. */
  get last(): number {
    return this.#last;
  }

  add(wallMs: number, figures: Figures): void {
    this.#put(
      Math.floor(wallMs / this.stepMs),
      seriesNames.map((name) => figures[name]),
    );
  }

  /** Computes the point for `step` by downsampling `finer`, a series with shorter steps. */
  addFrom(finer: Series, step: number): void {
    const count = this.stepMs / finer.stepMs;
    this.#put(
      step,
      seriesNames.map((name) => finer.column(name, step * count, (step + 1) * count - 1, count)[0]),
    );
  }

  #put(step: number, point: readonly unknown[]): void {
    const slot = step % this.points;
    this.#steps[slot] = step;
    for (let at = 0; at < width; at++) {
      const figure = point[at];
      this.#figures[slot * width + at] = typeof figure === "number" && Number.isFinite(figure) ? figure : NaN;
    }
    this.#last = step;
  }

  #has(step: number): boolean {
    return this.#steps[step % this.points] === step && step > this.#last - this.points;
  }

  at(step: number): SeriesPoint | null {
    if (!this.#has(step)) return null;
    const first = (step % this.points) * width;
    // Three decimals are enough for a plot, and keep the messages between members small.
    return Array.from(this.#figures.subarray(first, first + width), (figure) =>
      Number.isNaN(figure) ? null : Math.round(figure * 1_000) / 1_000,
    );
  }

  /** Returns the points after `step` that are still in the ring buffer. */
  after(step: number): SeriesPiece {
    const from = Math.max(step + 1, this.#last - this.points + 1, 0);
    const points: (SeriesPoint | null)[] = [];
    for (let at = from; at <= this.#last; at++) points.push(this.at(at));
    return { from, points };
  }

  take({ from, points }: SeriesPiece): void {
    points.forEach((point, at) => {
      if (Array.isArray(point)) this.#put(from + at, point);
    });
  }

  /**
   * Returns the values of one metric for the steps `from` to `to`, with null for gaps. `together` is the number of
   * steps to merge into each value. Rates are averaged and `marks` are ORed. Other metrics use the maximum, so that
   * peaks stay visible.
   */
  column(name: SeriesName, from: number, to: number, together = 1): (number | null)[] {
    const column = seriesNames.indexOf(name);
    const isRate = name.endsWith("PerSecond") || name === "cpuPercent";
    const values: (number | null)[] = [];
    for (let first = from; first <= to; first += together) {
      let value = 0;
      let count = 0;
      for (let step = first; step < first + together; step++) {
        const figure = this.#has(step) ? this.#figures[(step % this.points) * width + column]! : NaN;
        if (Number.isNaN(figure)) continue;
        count++;
        value = isRate ? value + figure : name === "marks" ? value | figure : Math.max(value, figure);
      }
      values.push(count === 0 ? null : isRate ? value / count : value);
    }
    return values;
  }
}

/** A histogram of all samples since the process started. `bounds` are the buckets' upper bounds, in seconds. */
export interface Buckets {
  readonly bounds: ArrayLike<number>;
  readonly counts: ArrayLike<number>;
}

/** Counts the samples that were added to a histogram between two calls of `next`. */
export class BucketWindow {
  #before: Float64Array | undefined;

  /** Returns how much each bucket has grown since the last call. Undefined at the first call. */
  next({ counts }: Buckets): Float64Array | undefined {
    const now = Float64Array.from(counts);
    const before = this.#before;
    this.#before = now;
    return before === undefined || before.length !== now.length
      ? undefined
      : now.map((count, at) => count - before[at]!);
  }
}

/**
 * Estimates a quantile (`share`, from 0 to 1) of a histogram, in milliseconds. Undefined if the histogram is
 * empty.
 */
export function quantileMs(
  bounds: ArrayLike<number>,
  counts: ArrayLike<number>,
  share: number,
): number | undefined {
  let total = 0;
  for (let at = 0; at < counts.length; at++) total += counts[at]!;
  if (total === 0) return undefined;
  let left = total * share;
  for (let at = 0; at < counts.length; at++) {
    const count = counts[at]!;
    if (left > count) {
      left -= count;
      continue;
    }
    const low = at === 0 ? 0 : bounds[at - 1]!;
    const high = at < bounds.length ? bounds[at]! : low * 2;
    return (low + (high - low) * (count === 0 ? 1 : left / count)) * 1_000;
  }
  return undefined;
}

import { expect, test } from "bun:test";
import sheet from "../../../web/plots.css" with { type: "text" };
import { marks as markBits } from "../../service/status/series";
import { lastSpan, rangeNames, spanIn } from "../plot-span";
import { Query } from "../query";
import { Plot, Sparkline, ticksOf } from "./plot";

const nowMs = 1_800_000_000_000;

function drawn(spikeAt: number, whole = false, marks: number[] = []): string {
  const values = Array.from({ length: 60 }, (_, at) => (at === spikeAt ? 19_000 : 200));
  return Plot({
    id: "a",
    title: "Raft",
    about: "",
    unit: "rate",
    marks,
    span: lastSpan("5m", nowMs),
    whole,
    lines: [{ name: "m1", colour: "member-1", values }],
  }).text;
}

test("a single spike is clipped and marked, unless it is the newest point or the full range is requested", () => {
  expect(drawn(10)).toMatch(/clipped \(peak: 19 k\/s.*<span>200 \/s<.*plot-outlier/);
  for (const text of [drawn(59), drawn(10, true)]) expect(text).not.toContain("plot-outlier");
});

test("frequent events are thinned out and drawn below the plot, and the readout has all of them", () => {
  const text = drawn(0, false, Array<number>(60).fill(markBits.snapshot));
  expect(text.match(/y="100%" data-mark=/g)).toHaveLength(60);
  expect(text.match(/class="plot-mark"[^>]*translate\(0 10\)/g)).toHaveLength(20);
});

test("a sparkline joins sparse samples, and draws nothing without any", () => {
  const values = Array<number | null>(12).fill(null);
  expect(Sparkline({ values }).text).not.toContain('d="M');
  expect(Sparkline({ values: values.with(2, 1).with(7, 2) }).text).toContain('d="M0 60.0L2 60.0L7 0.0H11"');
});

test("the number of plotted points stays within bounds for any URL", () => {
  const now = nowMs / 1_000;
  for (const query of [
    ...rangeNames.map((name) => `range=${name}`),
    "range=x",
    "from=0&to=999999999999999",
    `from=${now - 2}&to=${now - 1}`,
    "from=5&to=9",
    "to=x",
  ]) {
    const { from, to, together } = spanIn(new Query(query), "1h", nowMs).span;
    expect((to + 1 - from) / together).toBeWithin(4, 181);
  }
});

type Matrix = readonly (readonly number[])[];
const times = (matrix: Matrix, vector: readonly number[]): number[] =>
  matrix.map((row) => row.reduce((sum, factor, at) => sum + factor * vector[at]!, 0));
/** Dichromacy in linear RGB, after Viénot, Brettel and Mollon (1999). */
const eyes = {
  deuteranopia: [
    [0.2928, 0.7072, 0],
    [0.2928, 0.7072, 0],
    [-0.022, 0.022, 1],
  ],
  protanopia: [
    [0.112, 0.888, 0],
    [0.112, 0.888, 0],
    [0.004, -0.004, 1],
  ],
};
/** From linear RGB to XYZ, relative to white. */
const toXyz = [
  [0.4339, 0.376, 0.19],
  [0.213, 0.715, 0.072],
  [0.018, 0.109, 0.873],
];

function labOf(hex: string, eye: Matrix): number[] {
  const linear = [...Buffer.from(hex, "hex")].map((byte) => ((byte / 255 + 0.055) / 1.055) ** 2.4);
  const [x = 0, y = 0, z = 0] = times(toXyz, times(eye, linear)).map(Math.cbrt);
  return [116 * y - 16, 500 * (x - y), 200 * (y - z)];
}

const palettes = [
  ["members", /--member-\d: light-dark\(#(\w+), #(\w+)\)/g, 7],
  ["methods", /--colour: light-dark\(#(\w+), #(\w+)\)/g, 5],
] as const;

test.each(
  palettes.flatMap(([of, pattern, count]) =>
    Object.entries(eyes).map(([name, eye]) => ({ of, pattern, count, name, eye })),
  ),
)("the colours of $of differ for $name, in both themes", ({ pattern, count, eye }) => {
  const pairs = [...sheet.matchAll(pattern)];
  expect(pairs).toHaveLength(count);
  for (const theme of [1, 2]) {
    const colours = pairs.map((pair) => labOf(pair[theme]!, eye));
    const alike = colours.flatMap((one, a) =>
      colours.slice(0, a).flatMap((other, b) => {
        const distance = Math.hypot(...one.map((value, at) => value - other[at]!));
        const differ = a < 3 ? distance >= 30 && Math.abs(one[0]! - other[0]!) >= 6 : distance >= 15;
        return differ ? [] : [`${b + 1} and ${a + 1} in theme ${theme}: ${distance}`];
      }),
    );
    expect(alike).toEqual([]);
  }
});

test.each([
  [0.5, "12:00:20 12:00:30 12:00:40"],
  [5, "12:01 12:02 12:03 12:04 12:05"],
  [15, "12:03 12:06 12:09 12:12 12:15"],
  [60, "12:10 12:20 12:30 12:40 12:50 13:00"],
  [1_440, "16:00 20:00 00:00 04:00 08:00 12:00"],
])("the time axis of %d minutes has labels at round times", (minutes, labels) => {
  const fromMs = Date.parse("2030-01-15T12:00:15Z");
  const ticks = ticksOf(fromMs, fromMs + minutes * 60_000);
  expect(ticks.map(({ text }) => text).join(" ")).toBe(labels);
  expect(ticks.filter(({ at }) => at < 0 || at > 1)).toEqual([]);
});

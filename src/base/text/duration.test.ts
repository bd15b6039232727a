import { expect, test } from "bun:test";

import * as fc from "fast-check";
import { dayMs, formatDurationMs, inGoFormat, parseDurationMs, parseSeconds } from "./duration";
import { spanOf, written } from "./format";

test.each([
  ["0", 0],
  ["1h30m", 5_400_000],
  ["100ms", 100],
  ["1.5s", 1500],
  ["-2m", -120_000],
  ["+1us", 0.001],
  [".5s", 500],
  ["1h1m1s1ms", 3_661_001],
  ["250µs", 0.25],
  ["7d", 7 * dayMs],
  ["2w", 14 * dayMs],
  ["1.5 days", 1.5 * dayMs],
  ["5 min", 300_000],
  ["1 h 30 min", 5_400_000],
])("%s is %d milliseconds", (text, durationMs) => {
  expect(parseDurationMs(text)).toBe(durationMs);
});

test.each([
  "",
  "5",
  "1y",
  "1M",
  "5 months",
  "h",
  "1  h",
  " 1h",
  "1h ",
  "1h 5",
  "--1s",
  "1e3s",
  "300000000h",
  ".s",
])("%j is not a duration", (text) => {
  expect(parseDurationMs(text)).toBeUndefined();
});

test.each([0, 0.25, 100, 1500, 60_000, 5_400_000, 3_661_001, -1000])(
  "a formatted duration of %d ms parses back",
  (durationMs) => {
    expect(parseDurationMs(formatDurationMs(durationMs))).toBe(durationMs);
  },
);

test.each([
  ["90", 90],
  ["0", 0],
  ["1.1m", 66],
  ["7d", 604_800],
  ["1.5s", undefined],
  ["1.5", undefined],
  ["-5s", undefined],
  ["", undefined],
  ["9".repeat(20), undefined],
])("%j in seconds is %p", (text, seconds) => expect(parseSeconds(text)).toBe(seconds));

test("only durations that Go cannot parse are rewritten", () => {
  const texts = ["7d", "5 min", "90m", "1.5h", "0", "off", "30 2 * * *"];
  expect(texts.map(inGoFormat)).toEqual(["168h", "5m", ...texts.slice(2)]);
});

test("a duration is the sum of its parts, also after it was rewritten in Go's format", async () => {
  const units = { ms: 1, s: 1e3, sec: 1e3, m: 6e4, minutes: 6e4, h: 36e5, d: dayMs, weeks: 7 * dayMs };
  const space = fc.constantFrom("", " ");
  const part = fc.tuple(fc.nat(99), space, fc.constantFrom(...Object.entries(units)));
  await fc.assert(
    fc.property(fc.array(part, { minLength: 1, maxLength: 4 }), space, (parts, separator) => {
      const text = parts.map(([count, gap, [unit]]) => `${count}${gap}${unit}`).join(separator);
      const sumMs = parts.reduce((sum, [count, , [, unitMs]]) => sum + count * unitMs, 0);
      expect(parseDurationMs(text)).toBeCloseTo(sumMs, 3);
      expect(inGoFormat(text)).toMatch(/^(?:[\d.]+(?:ms|s|m|h))+$/);
      expect(parseDurationMs(inGoFormat(text))).toBeCloseTo(sumMs, 3);
    }),
    { seed: 1 },
  );
});

test("a displayed duration parses back", async () => {
  await fc.assert(
    fc.property(fc.nat(2 ** 31 - 1), (ms) => {
      const text = written(spanOf(ms));
      expect(written(spanOf(parseDurationMs(text)!))).toBe(text);
    }),
    { seed: 2 },
  );
});

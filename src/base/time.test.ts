import { expect, test } from "bun:test";
import { parseInformalTimeMs, parseTimeMs } from "./time";

const nowMs = Date.parse("2030-01-02T12:00Z");

test.each([
  ["5 min ago", "02T11:55"],
  ["1h30m", "02T10:30"],
  ["1 day ago", "01T12:00"],
  ["9:05", "02T09:05"],
  ["15:40", "01T15:40"],
  ["11:40:07 UTC", "02T11:40:07"],
  ["13:00+02:00", "02T11:00"],
  ["2030-01-01", "01T00:00"],
  ["2030-01-01 03:04:05", "01T03:04:05"],
])("%s", (text, time) => {
  expect(parseInformalTimeMs(text, nowMs)).toBe(Date.parse(`2030-01-${time}Z`));
});

test.each(["soon", "25:00", "5 months ago", "1.5 h ago", "Z"])("%s is no time", (text) => {
  expect(parseInformalTimeMs(text, nowMs)).toBeUndefined();
});

test("a day that does not exist is refused, instead of meaning a day of the next month", () => {
  expect(parseTimeMs("2030-02-28T03:04:05+01:00")).toBe(Date.UTC(2030, 1, 28, 2, 4, 5));
  expect(parseTimeMs("2030-02-30T03:04:05Z")).toBeUndefined();
  expect(parseInformalTimeMs("2030-02-30", nowMs)).toBeUndefined();
});

test.each(["2030-01-02T03:04", "2030-01-02Z", "03:04Z", "5 min ago"])("%s is not a complete time", (text) => {
  expect(parseTimeMs(text)).toBeUndefined();
});

import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { dayMs } from "./duration";
import { formatTime, isTimeZone, parseExpiryMs, parseInformalTimeMs, parseTimeMs } from "./time";

const nowMs = Date.parse("2030-01-02T12:00Z");

test.each([
  ["5 min ago", "02T11:55"],
  ["now", "02T12:00"],
  ["1h30m", "02T10:30"],
  ["1.5 h ago", "02T10:30"],
  ["-2H  30M", "02T09:30"],
  ["12:30 Europe/Paris", "02T11:30"],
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

test.each(["soon", "25:00", "5 months ago", "Z", "0", "812", "+5m", "ago", "9:05 Mars/Base", "9:05+25:00"])(
  "%s is not a time",
  (text) => {
    expect(parseInformalTimeMs(text, nowMs)).toBeUndefined();
  },
);

test("a nonexistent date is rejected instead of rolling over into the next month", () => {
  expect(parseTimeMs("2030-02-28T03:04:05+01:00")).toBe(Date.UTC(2030, 1, 28, 2, 4, 5));
  expect(parseTimeMs("2030-02-30T03:04:05Z")).toBeUndefined();
  expect(parseInformalTimeMs("2030-02-30", nowMs)).toBeUndefined();
});

test.each(["2030-01-02T03:04", "2030-01-02Z", "03:04Z", "5 min ago"])("%s is not a complete time", (text) => {
  expect(parseTimeMs(text)).toBeUndefined();
});

test.each([
  ["2030-07-01 12:00", "Europe/Paris", "2030-07-01T10:00Z"],
  ["2030-01-01 12:00", "Europe/Paris", "2030-01-01T11:00Z"],
  ["2030-01-01 12:00", "-03:30", "2030-01-01T15:30Z"],
  ["2030-01-01 12:00 UTC", "Europe/Paris", "2030-01-01T12:00Z"],
  ["00:30", "Pacific/Auckland", "2030-01-02T11:30Z"],
  ["2030-10-27 02:30", "Europe/Paris", "2030-10-27T00:30Z"],
])("%s in %s", (text, zone, time) => {
  expect(parseInformalTimeMs(text, nowMs, zone)).toBe(Date.parse(time));
});

test("a local time that daylight saving time skips is rejected, and so is an unknown zone", () => {
  expect(parseInformalTimeMs("2030-03-31 02:30", nowMs, "Europe/Paris")).toBeUndefined();
  expect(parseInformalTimeMs("15:40", nowMs, "Mars/Base")).toBeUndefined();
  expect(["Europe/Paris", "+02:00", "UTC", "Mars/Base", ""].map(isTimeZone)).toEqual([
    true,
    true,
    true,
    false,
    false,
  ]);
});

test.each([
  ["7d", "09T12:00"],
  ["in 2 hours", "02T14:00"],
  ["15:40", "02T15:40"],
  ["9:05", "03T09:05"],
  ["2030-01-05", "05T00:00"],
])("the expiry %s", (text, time) => {
  expect(parseExpiryMs(text, nowMs)).toBe(Date.parse(`2030-01-${time}Z`));
});

test.each(["5 min ago", "-1d", "7", ""])("%j is not an expiry", (text) => {
  expect(parseExpiryMs(text, nowMs)).toBeUndefined();
});

const seconds = fc.integer({ min: 1e9, max: 4e9 }).map((count) => count * 1_000);
const zones = fc.constantFrom("UTC", "Europe/Paris", "America/St_Johns", "Australia/Lord_Howe");

test("a displayed time and an RFC 3339 time parse back in every zone", async () => {
  await fc.assert(
    fc.property(seconds, zones, (timeMs, zone) => {
      for (const text of [formatTime(timeMs), new Date(timeMs).toISOString()])
        expect([parseInformalTimeMs(text, nowMs, zone), parseExpiryMs(text, nowMs, zone)]).toEqual([
          timeMs,
          timeMs,
        ]);
    }),
    { seed: 1 },
  );
});

test("a time of day within the last 22 hours resolves to that occurrence", async () => {
  await fc.assert(
    fc.property(seconds, fc.nat((dayMs * 22) / 24_000), zones, (timeMs, ageSeconds, timeZone) => {
      const text = new Date(timeMs).toLocaleTimeString("en-GB", { timeZone });
      expect(parseInformalTimeMs(text, timeMs + ageSeconds * 1_000, timeZone)).toBe(timeMs);
    }),
    { seed: 2, numRuns: 50 },
  );
});

test("any text is rejected or results in a valid date", async () => {
  const unit = fc.constantFrom(..."0129:-+. TZdwm", "2030-01-02", "15:40", " ago", "UTC", "99999");
  await fc.assert(
    fc.property(fc.string({ unit, maxLength: 6 }), (text) => {
      for (const timeMs of [parseInformalTimeMs(text, nowMs), parseExpiryMs(text, nowMs)])
        if (timeMs !== undefined) expect(new Date(timeMs).getTime()).toBe(timeMs);
    }),
    { seed: 3, numRuns: 1_000 },
  );
});

test.each(["3M", "3 M ago", "-1.5M", "in 3M", "1M 2d"])("%s is not read as minutes", (text) => {
  expect([parseInformalTimeMs(text, nowMs), parseExpiryMs(text, nowMs)]).toEqual([undefined, undefined]);
});

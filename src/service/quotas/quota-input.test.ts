import { expect, test } from "bun:test";
import { limitEntries, type QuotaInput, readLimits } from "./quota-input";

const prefix = { kind: "prefix", name: "/a/" } as const;

test("sizes and numbers are parsed, also from strings, and round-trip through formatting", () => {
  const limits = readLimits(prefix, {
    warnOnly: true,
    bytes: "500MB",
    keys: "10",
    weight: "0.5",
    watches: 0,
  });
  expect(JSON.stringify(limits)).toBe(
    '{"bytes":500000000,"keys":10,"watches":0,"weight":0.5,"warnOnly":true}',
  );
  expect(limitEntries(limits)[0]).toEqual(["bytes", "500MB"]);
  expect(readLimits(prefix, { ...Object.fromEntries(limitEntries(limits)), warnOnly: true })).toEqual(limits);
});

test("omitted fields are unchanged, and null or none removes a field", () => {
  const base = { bytes: 1, keys: 2, leases: 3, warnOnly: true };
  expect(readLimits(prefix, { bytes: null, keys: "none", watches: 4, warnOnly: false }, base)).toEqual({
    watches: 4,
    leases: 3,
  });
});

test.each<[QuotaInput, string]>([
  [{ bytes: "500 megabytes" }, "bytes must be a size such as 500MB"],
  [{ bytes: -1 }, "bytes must be a size"],
  [{ writeBytesPerSecond: "" }, "writeBytesPerSecond must be a size"],
  [{ keys: "5kB" }, "keys must be a non-negative integer"],
  [{ keys: 1.5 }, "keys must be a non-negative integer"],
  [{ leases: 1e30 }, "leases must be a non-negative integer"],
  [{ requestsPerSecond: 0 }, "requestsPerSecond must be at least 1"],
  [{ weight: 0 }, "weight must be a number from 0.01 to 100"],
  [{ weight: Number.NaN }, "weight must be"],
  [{ keys: 1, warnOnly: "yes" }, "warnOnly must be true or false"],
  [{ warnOnly: true }, "prefix requires at least one limit"],
  [JSON.parse('{"byte":1}'), '"byte" is not a valid field'],
])("%j is refused with the field's name", (input, text) => {
  expect(() => readLimits(prefix, input)).toThrow(`invalid quota: ${text}`);
});

test("the target is checked", () => {
  expect(() => readLimits({ kind: "prefix", name: "" }, { keys: 1 })).toThrow("prefix must not be empty");
  expect(() => readLimits({ kind: "user", name: "é".repeat(251) }, { watches: 1 })).toThrow(
    "user must not be longer",
  );
  expect(() => readLimits({ kind: "user", name: "alice" }, { bytes: 1 })).toThrow(
    "bytes applies only to a prefix",
  );
});

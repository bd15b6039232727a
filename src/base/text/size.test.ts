import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { bytesOf, written } from "./format";
import { formatSize, parseSizeBytes } from "./size";

test.each([
  ["0", 0],
  ["123", 123],
  ["7B", 7],
  ["500MB", 500_000_000],
  ["2GiB", 2 * 1024 ** 3],
  ["1.5 GiB", 1.5 * 1024 ** 3],
  ["4.35kB", 4_350],
  ["0.1KiB", 102],
  ["1KB", 1_000],
  ["8Gi", 8 * 1024 ** 3],
])("%s is %d bytes", (text, bytes) => expect(parseSizeBytes(text)).toBe(bytes));

test.each([
  "",
  "MB",
  "-1MB",
  "1e3",
  "0x10",
  "1.5",
  "1.5B",
  "500M",
  "2i",
  "5mb",
  "5Mb",
  "1,000",
  " 1MB",
  "1MB\n",
  "9999999TiB",
])("%j is not a size", (text) => expect(parseSizeBytes(text)).toBeUndefined());

test("a formatted size parses back", async () => {
  expect([500e6, 2 * 1024 ** 3, 1_001, 0].map(formatSize)).toEqual(["500MB", "2GiB", "1001B", "0B"]);
  await fc.assert(
    fc.property(fc.maxSafeNat(), (bytes) => parseSizeBytes(formatSize(bytes)) === bytes),
    { seed: 1 },
  );
});

test("a displayed size parses back to three significant digits", async () => {
  await fc.assert(
    fc.property(fc.integer({ min: 1, max: 2 ** 49 }), (bytes) => {
      expect(parseSizeBytes(written(bytesOf(bytes)))! / bytes).toBeCloseTo(1, 1.9);
    }),
    { seed: 2 },
  );
});

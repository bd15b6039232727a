import { expect, test } from "bun:test";
import { readCpuTicks, stealShare } from "./steal";

test("steal time is a share of all ticks between two readings, with guest ticks counted once", () => {
  const before = readCpuTicks("cpu  100 0 50 800 10 0 5 35 40 0\ncpu0 1 2 3 4 5 6 7 8 9 10\n");
  const after = readCpuTicks("cpu  160 0 70 900 10 0 5 55 90 0\ncpu0 1 2 3 4 5 6 7 8 9 10\n");
  expect(stealShare(before, after)).toBe(0.1);
  expect(stealShare(before, before)).toBe(0);
});

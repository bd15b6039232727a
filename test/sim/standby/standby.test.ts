import { expect, test } from "bun:test";
import { byLevel } from "../../tools/level";
import { runInOrder } from "../batch";

test("a standby follows under faults and is promoted, and its seed always has the same trace", async () => {
  const seconds = byLevel({ quick: 4, ci: 25 });
  const [first, second] = await runInOrder([577, 577].map((seed) => ({ seed, seconds })));
  const count = (what: string) => first!.counts[`standby: ${what}`] ?? 0;
  expect(first!.violation).toBeUndefined();
  expect(count("members compared with the source")).toBeGreaterThan(0);
  expect(count("confirmations")).toBeGreaterThan(0);
  expect(count("cut over") + count("released")).toBe(1);
  expect(second).toEqual(first);
});

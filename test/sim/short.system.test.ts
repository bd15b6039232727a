/** The simulator's runs in CI: a few seeds of each kind. */
import { expect, test } from "bun:test";
import { failures, numbered, run } from "./batch";

test("three seeds in managed mode satisfy every invariant", async () => {
  expect(failures(await run(numbered(3, { seconds: 30, managed: true })))).toEqual([]);
});

test("members that change --compression satisfy every invariant, also across restarts", async () => {
  const results = await run([206, 216, 221].map((seed) => ({ seed, seconds: 30 })));
  expect(failures(results)).toEqual([]);
  expect(results.some(({ counts }) => (counts["rows: start that needs a conversion"] ?? 0) > 0)).toBe(true);
});

test("the same seeds have the same traces in another process", async () => {
  const results = await run(numbered(6, { seconds: 10, twice: true }));
  expect(results.map(({ repeated }) => repeated)).toEqual(results.map(({ traceHash }) => traceHash));
});

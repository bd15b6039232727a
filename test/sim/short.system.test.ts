/** The simulator's runs in CI: a few seeds of each kind, and the seeds that failed in the past. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { shortRunSettings } from "../runtime/short-run";
import { failures, numbered } from "./batch";
import { runPool, type SeedResult } from "./pool";
import { regressions } from "./regressions";
import type { SeedRequest } from "./serve-seeds";

const repeated = numbered(6, { seconds: 10, twice: true });
const compressing = [206, 216, 221].map((seed) => ({ seed, seconds: 30 }));
const onceFailed = regressions();
const managed = numbered(3, { seconds: 30, managed: true });

const seeds: SeedRequest[] = [...repeated, ...compressing, ...onceFailed, ...managed];
const results = seeds.map(() => Promise.withResolvers<SeedResult>());
const resultsOf = (some: readonly SeedRequest[]): Promise<SeedResult[]> =>
  Promise.all(some.map((seed) => results[seeds.indexOf(seed)]!.promise));

// One process runs all seeds in order, because JIT compilation costs each new process as much as several seeds.
let pool: Promise<void>;
beforeAll(() => {
  Object.assign(process.env, shortRunSettings);
  let finished = 0;
  const done = (result: SeedResult): boolean => {
    results[finished++]!.resolve(result);
    return true;
  };
  pool = runPool({ workers: 1, seeds, done });
});
afterAll(() => pool);

test("the same seeds have the same traces in another process", async () => {
  const runs = await resultsOf(repeated);
  expect(runs.map((run) => run.repeated)).toEqual(runs.map(({ traceHash }) => traceHash));
});

test("members that change --compression satisfy every invariant, also across restarts", async () => {
  const runs = await resultsOf(compressing);
  expect(failures(runs)).toEqual([]);
  expect(runs.some(({ counts }) => (counts["rows: start that needs a conversion"] ?? 0) > 0)).toBe(true);
});

test.each(onceFailed)("seed $seed: $name", async (seed) => {
  expect(failures(await resultsOf([seed]))).toEqual([]);
});

test("three seeds in managed mode satisfy every invariant", async () => {
  expect(failures(await resultsOf(managed))).toEqual([]);
});

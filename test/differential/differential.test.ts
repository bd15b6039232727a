/**
 * A few seeds of the differential test; `bun test/differential/run.ts --seeds 20 --requests 10000` is the full run.
 */
import { expect, test } from "bun:test";
import { isFullLevel } from "../tools/level";
import { knownDifferences } from "./known-differences";
import { runSeeds } from "./run";

const seeds = Number(process.env["KEELSON_DIFFERENTIAL_SEEDS"] ?? (isFullLevel ? 6 : 3));
const requests = Number(process.env["KEELSON_DIFFERENTIAL_REQUESTS"] ?? "2500");
const calibrating = process.env["KEELSON_TEST_SUBJECT"] === "etcd";

test(`${seeds} seeds of ${requests} requests get the same responses as from a real etcd`, async () => {
  const firstSeed = Number(process.env["KEELSON_DIFFERENTIAL_FIRST_SEED"] ?? "1");
  const { failures, known, codes } = await runSeeds({ firstSeed, seeds, requests, shrinkMs: 20_000 });
  expect(failures).toEqual([]);

  // The run has to have been about something: successes, and each kind of refusal.
  const total = [...codes.values()].reduce((sum, count) => sum + count, 0);
  expect(codes.get(0) ?? 0).toBeGreaterThan(total / 3);
  for (const refused of [3, 5, 8, 9, 11, 15]) expect(codes.get(refused) ?? 0).toBeGreaterThan(0);

  if (!calibrating) {
    const unmet = knownDifferences.map(({ name }) => name).filter((name) => !known.has(name));
    expect(unmet).toEqual([]);
  }
});

/**
 * Runs the seeds that it receives as lines of JSON, and answers each with a line.
 * There is one such process per core.
 */
import { createInterface } from "node:readline";
import { plant } from "./planted";
import type { RunOptions } from "./simulation";

export interface SeedRequest extends Omit<RunOptions, "trace"> {
  readonly seed: number;
  /** Whether the machines run in managed mode (`managed/simulation.ts`). */
  readonly managed?: boolean;
  /** Runs the seed twice, to compare the traces. */
  readonly twice?: boolean;
}

const planted = process.argv[2];
if (planted !== undefined) plant(planted);
// Imported only now, so that the planted bug is in the loaded code.
const { runSeed: runPlainSeed } = await import("./simulation");
const { runManagedSeed } = await import("./managed/run-seed");

for await (const line of createInterface({ input: process.stdin })) {
  const { seed, twice, managed, ...options } = JSON.parse(line) as SeedRequest;
  const runSeed = managed === true ? runManagedSeed : runPlainSeed;
  const before = process.cpuUsage();
  const result = runSeed(seed, options);
  const { user, system } = process.cpuUsage(before);
  const tookMs = (user + system) / 1_000;
  const repeated = twice === true ? runSeed(seed, options).traceHash : result.traceHash;
  const answer = `${JSON.stringify({ ...result, tookMs, repeated })}\n`;
  await new Promise((resolve) => process.stdout.write(answer, resolve));
  // Waits for the rest of this turn, because it must not run during the next seed,
  // when real time is not allowed.
  await new Promise(setImmediate);
}

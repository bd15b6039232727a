/** Runs the seeds that arrive on standard input as lines of JSON, and answers each with a line. */
import { createInterface } from "node:readline";
import { withContents } from "./contents";
import { runManagedSeed } from "./managed/run-seed";
import { runSeed as runPlainSeed } from "./simulation";
import type { SeedRequest } from "./worker";

export async function serveSeeds(): Promise<void> {
  for await (const line of createInterface({ input: process.stdin })) {
    const { seed, twice, managed, recordsContents, ...options } = JSON.parse(line) as SeedRequest;
    const runSeed = managed === true ? runManagedSeed : runPlainSeed;
    const before = process.cpuUsage();
    const result =
      recordsContents === true ? withContents(() => runSeed(seed, options)) : runSeed(seed, options);
    const { user, system } = process.cpuUsage(before);
    const tookMs = (user + system) / 1_000;
    const repeated = twice === true ? runSeed(seed, options).traceHash : result.traceHash;
    const answer = `${JSON.stringify({ ...result, tookMs, repeated })}\n`;
    await new Promise((resolve) => process.stdout.write(answer, resolve));
    // Waits for the rest of this turn, because it must not run during the next seed,
    // when real time is not allowed.
    await new Promise(setImmediate);
  }
}

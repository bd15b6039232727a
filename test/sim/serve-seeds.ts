/** Runs the seeds that arrive on standard input as lines of JSON, and answers each with a line. */
import { createInterface } from "node:readline";
import { withContents } from "./contents";
import { runManagedSeed } from "./managed/run-seed";
import { type RunOptions, runSeed as runPlainSeed } from "./simulation";

export interface SeedRequest extends Omit<RunOptions, "trace"> {
  readonly seed: number;
  /** Whether the machines run in managed mode (`managed/simulation.ts`). */
  readonly managed?: boolean;
  /** Runs the seed twice, to compare the traces. */
  readonly twice?: boolean;
  /** Adds the checksums of `contents.ts` to the result. */
  readonly recordsContents?: boolean;
}

export async function serveSeeds(): Promise<void> {
  for await (const line of createInterface({ input: process.stdin })) {
    const { seed, twice, managed, recordsContents, ...options } = JSON.parse(line) as SeedRequest;
    const runSeed = managed === true ? runManagedSeed : runPlainSeed;
    const before = process.cpuUsage();
    const result =
      recordsContents === true
        ? await withContents(() => runSeed(seed, options))
        : await runSeed(seed, options);
    const { user, system } = process.cpuUsage(before);
    const tookMs = (user + system) / 1_000;
    const repeated = twice === true ? (await runSeed(seed, options)).traceHash : result.traceHash;
    const answer = `${JSON.stringify({ ...result, tookMs, repeated })}\n`;
    await new Promise((resolve) => process.stdout.write(answer, resolve));
    // Waits for the rest of this turn, because it must not run during the next seed,
    // when real time is not allowed.
    await new Promise(setImmediate);
  }
}

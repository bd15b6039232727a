/** Runs batches of seeds for the tests. */
import { availableParallelism } from "node:os";
import { runPool, type SeedResult } from "./pool";
import type { SeedRequest } from "./serve-seeds";
import type { RunResult } from "./simulation";

export const workers = availableParallelism();

export async function run(seeds: readonly SeedRequest[], planted?: string): Promise<SeedResult[]> {
  const results: SeedResult[] = [];
  await runPool({
    // A planted bug is usually found in the first seed, and every process must compile the code again.
    workers: planted === undefined ? Math.min(workers, seeds.length) : 1,
    seeds,
    ...(planted === undefined ? {} : { planted }),
    done: (result) => {
      results.push(result);
      // With a planted bug, the first failed seed is enough.
      return planted === undefined || result.ok;
    },
  });
  return results;
}

/** Runs the seeds one after another in one new process. The results omit the CPU time, so they can be compared. */
export async function runInOrder(seeds: readonly SeedRequest[]): Promise<RunResult[]> {
  const results: RunResult[] = [];
  await runPool({
    workers: 1,
    seeds,
    done: ({ tookMs: _tookMs, ...result }) => {
      results.push(result);
      return true;
    },
  });
  return results;
}

export function failures(results: readonly RunResult[]): string[] {
  return results.filter(({ ok }) => !ok).map(({ seed, violation }) => `seed ${seed}: ${violation}`);
}

export function numbered(count: number, options: Omit<SeedRequest, "seed">): SeedRequest[] {
  return Array.from({ length: count }, (_, i) => ({ seed: i + 1, ...options }));
}

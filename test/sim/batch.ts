/** Runs batches of seeds for the tests. */
import { availableParallelism } from "node:os";
import { runPool, type SeedResult } from "./pool";
import type { SeedRequest } from "./serve-seeds";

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

export function failures(results: readonly SeedResult[]): string[] {
  return results.filter(({ ok }) => !ok).map(({ seed, violation }) => `seed ${seed}: ${violation}`);
}

export function numbered(count: number, options: Omit<SeedRequest, "seed">): SeedRequest[] {
  return Array.from({ length: count }, (_, i) => ({ seed: i + 1, ...options }));
}

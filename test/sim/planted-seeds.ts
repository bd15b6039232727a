/** Chooses the seeds in which a planted bug is looked for. */
import { drawOptions } from "./options";
import type { PlantedBug } from "./planted-bugs";
import type { SeedRequest } from "./serve-seeds";

/** The seed that has found the bug before, then those up to `lastSeed` that have what the bug needs. */
export function seedsFor(bug: PlantedBug, lastSeed: number, run: Omit<SeedRequest, "seed">): SeedRequest[] {
  return [...new Set([bug.seed, ...Array.from({ length: lastSeed }, (_, i) => i + 1)])]
    .filter((seed) => bug.needs?.(drawOptions(seed, run.seconds, run)) ?? true)
    .map((seed) => ({ seed, ...run, seconds: bug.seconds ?? run.seconds, managed: bug.managed === true }));
}

/** The simulator behaves the same whether it is compiled with the product's options or runs from the sources. */
import { beforeAll, expect, test } from "bun:test";
import { join } from "node:path";
import { failures, numbered, workers } from "../sim/batch";
import { runPool, type SeedResult } from "../sim/pool";
import type { SeedRequest } from "../sim/serve-seeds";
import { compileProgram } from "../tools/executable";
import { progress } from "../tools/install";
import { isFullLevel } from "../tools/level";

const entry = join(import.meta.dir, "simulator-main.ts");
const seconds = isFullLevel ? 60 : 15;
let compiled: string;

beforeAll(() => void (compiled = compileProgram(entry, "aot")));

async function run(name: string, seeds: readonly SeedRequest[], executable?: string): Promise<SeedResult[]> {
  const results: SeedResult[] = [];
  await runPool({
    // Each further process would JIT-compile the sources again, which costs more than a few seeds.
    workers: isFullLevel ? workers : 1,
    seeds,
    executable,
    done: (result) => {
      const count = results.push(result);
      const meanMs = results.reduce((sum, { tookMs }) => sum + tookMs, 0) / count;
      if (count % 10 === 0 || count === seeds.length)
        progress(`${name}: ${count}/${seeds.length} seeds, ${meanMs.toFixed(0)} ms of CPU time per seed`);
      return true;
    },
  });
  return results.map((result) => ({ ...result, tookMs: 0 })).sort((a, b) => a.seed - b.seed);
}

test("the compiled simulator runs no bytecode, unlike its sources", () => {
  const stdin = Buffer.from(`${JSON.stringify({ seed: 1, seconds: 1 })}\n`);
  expect(Bun.spawnSync([compiled], { stdin }).stderr.toString()).toBe("interpreted: 0\n");
  expect(Bun.spawnSync([process.execPath, entry]).stderr.toString()).toMatch(/^interpreted: [1-9]/);
});

test.each([
  ["plain", isFullLevel ? 150 : 4],
  ["managed", isFullLevel ? 50 : 2],
])("%s seeds 1 to %d have the same traces, files, rows and responses when compiled", async (mode, count) => {
  const seeds = numbered(count, { seconds, managed: mode === "managed", recordsContents: true });
  const actual = await run(`${mode}, compiled`, seeds, compiled);
  const expected = await run(`${mode}, sources`, seeds);
  expect(actual).toHaveLength(count);
  for (const [at, result] of actual.entries()) expect(result, `seed ${result.seed}`).toEqual(expected[at]!);
  expect(failures(expected)).toEqual([]);
  // A checksum that received no data would always be equal.
  for (const kind of ["files", "rows", "responses"] as const)
    expect(new Set(actual.map(({ contents }) => contents?.[kind])).size).toBeGreaterThan(count / 2);
});

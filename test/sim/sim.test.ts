/** Tests the simulator: a repeated run is identical, and a few seeds pass. `bun run sim` runs many. */
import { expect, test } from "bun:test";
import { byLevel } from "../tools/level";
import { runSeed } from "./simulation";

test("the same seed gives the same trace, and a different seed a different one", async () => {
  const seconds = byLevel({ quick: 1, ci: 4 });
  const [first, second, other] = [
    await runSeed(7, { seconds }),
    await runSeed(7, { seconds }),
    await runSeed(8, { seconds }),
  ];
  expect(first.violation).toBeUndefined();
  expect(second).toEqual(first);
  expect(other.traceHash).not.toBe(first.traceHash);
});

// `batch.system.test.ts` has the seeds up to 100.
test.each(byLevel({ quick: [101], ci: [101, 102, 103, 104, 105] }))(
  "seed %d satisfies every invariant",
  async (seed) => {
    expect((await runSeed(seed, { seconds: byLevel({ quick: 5, ci: 30 }) })).violation).toBeUndefined();
  },
);

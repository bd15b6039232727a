import { test } from "bun:test";
import { byLevel } from "../../tools/level";
import { compare } from "./comparison";
import { SimulatedMembers } from "./simulated-members";

const seeds = Array.from({ length: byLevel({ quick: 1, ci: 3, full: 100 }) }, (_, index) => index + 1);

test.each(seeds)("simulated members do what the model does: seed %d", async (seed) => {
  await compare(new SimulatedMembers(), { seed, steps: 40, startsAsStandby: seed % 3 === 0 });
});

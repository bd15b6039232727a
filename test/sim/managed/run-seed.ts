/** Runs one seed in managed mode, with random faults. */
import { SeededRng } from "../../../src/base/rng";
import type { RunOptions, RunResult } from "../simulation";
import { setTraps } from "../traps";
import { textOf } from "../violation";
import { ManagedFaults } from "./faults";
import { drawManagedOptions } from "./options";
import { ManagedSimulation } from "./simulation";

export async function runManagedSeed(seed: number, { seconds, trace }: RunOptions): Promise<RunResult> {
  const options = drawManagedOptions(seed, seconds);
  trace?.(JSON.stringify(options));
  const release = setTraps();
  const simulation = new ManagedSimulation(options, trace);
  const faults = new ManagedFaults(simulation, new SeededRng(seed).fork(26));
  simulation.listener = faults;
  let violation: string | undefined;
  try {
    await simulation.run(faults, seconds * 1_000);
  } catch (error) {
    violation = `at ${(simulation.clock.monotonicMs() / 1_000).toFixed(3)} s: ${textOf(error)}`;
  } finally {
    release();
  }
  const { answered, acknowledged, events, counts } = simulation;
  return {
    seed,
    ok: violation === undefined,
    ...(violation === undefined ? {} : { violation }),
    virtualMs: simulation.clock.monotonicMs(),
    answered,
    succeeded: acknowledged.length,
    traceHash: (simulation.hash >>> 0).toString(16).padStart(8, "0"),
    events,
    counts: { ...counts, "acknowledged writes": acknowledged.length },
  };
}

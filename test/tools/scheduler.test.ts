import { expect, test } from "bun:test";
import { runInLanes } from "./scheduler";

/** Runs twenty jobs, of which the oldest ends after every five measurements. */
async function simulate(cores: number, idleCores: number) {
  const jobs = Array.from({ length: 20 }, (_, job) => job);
  const started: number[] = [];
  const running = new Map<number, () => void>();
  let [mostAtOnce, measurements] = [0, 0];
  const finishOldest = (): void => {
    const [lane, finish] = [...running][0]!;
    running.delete(lane);
    finish();
  };
  const run = (job: number, lane: number): Promise<void> => {
    expect(running.has(lane)).toBe(false);
    started.push(job);
    const { promise, resolve } = Promise.withResolvers<void>();
    running.set(lane, resolve);
    mostAtOnce = Math.max(mostAtOnce, running.size);
    if (started.length === jobs.length) while (running.size > 0) finishOldest();
    return promise;
  };
  const measureIdleCores = async (): Promise<number> => {
    if (++measurements % 5 === 0) finishOldest();
    await Bun.sleep(0);
    return idleCores;
  };
  await runInLanes(jobs, run, { cores, measureIdleCores });
  expect(started).toEqual(jobs);
  return mostAtOnce;
}

test.each([
  { cores: 1, idleCores: 0, expected: 1 },
  { cores: 2, idleCores: 0.1, expected: 3 },
  { cores: 2, idleCores: 0.3, expected: 6 },
  { cores: 64, idleCores: 60, expected: 8 },
])("$cores cores, $idleCores idle: $expected jobs at once, each in its own lane", async (machine) => {
  expect(await simulate(machine.cores, machine.idleCores)).toBe(machine.expected);
});

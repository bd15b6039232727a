/** Runs jobs in parallel. Many tests mostly wait, so the number of jobs follows the idle CPU time. */
import { availableParallelism, cpus } from "node:os";

/** Each job runs in a lane, and each lane has its own range of ports (`tools/server.ts`). */
export const lanesMax = 8;

export interface Machine {
  readonly cores: number;
  /** Observes the machine for a while. Returns the average number of idle cores. */
  measureIdleCores(): Promise<number>;
}

const idleMs = (): number => cpus().reduce((sum, { times }) => sum + times.idle, 0);

const thisMachine: Machine = {
  cores: availableParallelism(),
  async measureIdleCores() {
    const [idleBeforeMs, startMs] = [idleMs(), performance.now()];
    await Bun.sleep(400);
    return (idleMs() - idleBeforeMs) / (performance.now() - startMs);
  },
};

/**
 * Starts the jobs in order: three per two cores, because a test file waits for more than a third of its time, and up to
 * three per core while a quarter of a core is idle. The upper limit also protects a container that sees the idle cores
 * of its host. `run` must not reject.
 */
export async function runInLanes<Job>(
  jobs: readonly Job[],
  run: (job: Job, lane: number) => Promise<void>,
  machine = thisMachine,
): Promise<void> {
  const running = new Map<number, Promise<unknown>>();
  const jobsMin = Math.floor(1.5 * Math.min(machine.cores, lanesMax / 2));
  const jobsMax = Math.min(3 * machine.cores, lanesMax);
  for (const job of jobs) {
    while (running.size >= jobsMin) {
      const idleCores = await Promise.race([
        machine.measureIdleCores(),
        Promise.race(running.values()).then(() => 0),
      ]);
      if (idleCores >= 0.25 && running.size < jobsMax) break;
    }
    let lane = 0;
    while (running.has(lane)) lane++;
    running.set(
      lane,
      run(job, lane).then(() => running.delete(lane)),
    );
  }
  await Promise.all(running.values());
}

/** Starts the latency probe in a separate thread. The probe sends small reads to detect server stalls. */
import { WorkerThread } from "../../base/worker-thread";
import type { Target } from "../../client/connect";

export interface ProbeReport {
  /** The longest response time of a read, in milliseconds. */
  longestStallMs: number;
  /** When the slowest read was sent, in milliseconds after the probe's start. */
  stalledAtMs: number;
  probes: number;
  failed: number;
}

interface Probe {
  /** Stops the probe and returns its results. */
  stop(): Promise<ProbeReport>;
}

/** Starts the probe. Rejects when it cannot connect. */
export async function startProbe(target: Target): Promise<Probe> {
  const thread = new WorkerThread<Target | "stop">(new Worker(new URL("./probe-worker.ts", import.meta.url)));
  await thread.run(target).catch((error: unknown) => {
    thread.terminate();
    throw error;
  });
  return { stop: () => thread.run<ProbeReport>("stop").finally(() => thread.terminate()) };
}

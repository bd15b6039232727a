/** Runs the standby's engine in a Worker, and answers its calls to the host. */
import { WorkerThread } from "../../base/worker-thread";
import type { StandbySettings } from "../../config/standby-settings";
import type { StandbyHost } from "../../migration/standby/host";

export interface EngineJob {
  readonly settings: StandbySettings;
  readonly dataDirectory: string;
}

/** A call of one of the host's methods. */
export interface HostCall {
  readonly method: keyof StandbyHost;
  readonly args: unknown[];
}

/** The Worker is terminated only after the engine has ended. Otherwise a downloaded snapshot would keep its disk space. */
export async function runInWorker(job: EngineJob, host: StandbyHost, signal: AbortSignal): Promise<void> {
  signal.throwIfAborted();
  const worker = new Worker(new URL("./engine-worker.ts", import.meta.url));
  const thread = new WorkerThread<EngineJob | "stop">(worker).unref();
  // If this fails, the engine's own job fails too, and reports the reason.
  signal.addEventListener("abort", () => void thread.run("stop").catch(() => {}));
  const callHost = ({ method, args }: HostCall): Promise<unknown> =>
    (host[method] as (...all: unknown[]) => Promise<unknown>)(...args);
  try {
    await thread.run(job, undefined, callHost);
  } finally {
    thread.terminate();
  }
}

/** Runs the standby's engine in a Worker, and answers its calls to the host. */
import { messageOf } from "../../base/errors";
import type { StandbySettings } from "../../config/standby-settings";
import type { StandbyHost } from "../../migration/standby/host";

export interface EngineJob {
  readonly settings: StandbySettings;
  readonly dataDirectory: string;
}

export type ToWorker =
  | { readonly kind: "start"; readonly job: EngineJob }
  | { readonly kind: "stop" }
  | { readonly kind: "answer"; readonly id: number; readonly result?: unknown; readonly error?: string };

export type FromWorker =
  | {
      readonly kind: "call";
      readonly id: number;
      readonly method: keyof StandbyHost;
      readonly args: unknown[];
    }
  | { readonly kind: "ended"; readonly error?: string };

/** The Worker is terminated only after the engine has ended. Otherwise a downloaded snapshot would keep its disk space. */
export async function runInWorker(job: EngineJob, host: StandbyHost, signal: AbortSignal): Promise<void> {
  signal.throwIfAborted();
  const worker = new Worker(new URL("./engine-worker.ts", import.meta.url));
  (worker as Bun.Worker).unref();
  const ended = Promise.withResolvers<string | undefined>();
  let isRunning = true;
  const send = (message: ToWorker): void => void (isRunning && worker.postMessage(message, []));
  worker.addEventListener("message", ({ data }: MessageEvent<FromWorker>) => {
    if (data.kind === "ended") return ended.resolve(data.error);
    const { id, method, args } = data;
    (host[method] as (...all: unknown[]) => Promise<unknown>)(...args).then(
      (result) => send({ kind: "answer", id, result }),
      (error: unknown) => send({ kind: "answer", id, error: messageOf(error) }),
    );
  });
  worker.addEventListener("error", ({ message }) => ended.resolve(message));
  worker.addEventListener("close", () => ended.resolve("the worker thread has exited"));
  signal.addEventListener("abort", () => send({ kind: "stop" }));
  send({ kind: "start", job });
  const error = await ended.promise;
  isRunning = false;
  worker.terminate();
  if (error !== undefined) throw new Error(error);
}

/** How a live migration reaches time and the two clusters. The simulator replaces both. */
import { type ClientOptions, GrpcClient } from "../client/grpc-client";
import { systemClock } from "../base/system";
import type { Clock } from "../base/ports";
import { quotaInMetrics } from "./source-quota";

export type Member = Pick<GrpcClient, "call" | "stream">;

export interface StoreClient extends Pick<GrpcClient, "options" | "call" | "stream" | "close"> {
  at(endpoint: string): Member;
}

export interface MigrationPorts {
  readonly clock: Clock;
  connect(options: ClientOptions): StoreClient;
  /** Absent if the clusters have no metrics. */
  readonly quotaInMetrics?: typeof quotaInMetrics;
}

export const systemPorts: MigrationPorts = {
  clock: systemClock,
  connect: (options) => new GrpcClient(options),
  quotaInMetrics,
};

/** Rejects with the reason of `signal` when that is aborted. */
export function sleep(clock: Clock, durationMs: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    signal?.throwIfAborted();
    const abort = (): void => {
      cancel();
      reject(signal?.reason);
    };
    const cancel = clock.after(durationMs, () => {
      signal?.removeEventListener("abort", abort);
      resolve();
    });
    signal?.addEventListener("abort", abort, { once: true });
  });
}

/** Like `AbortSignal.timeout`. Dispose of it, or its timer keeps the process alive. */
export function timeout(clock: Clock, durationMs: number): Disposable & { readonly signal: AbortSignal } {
  const controller = new AbortController();
  const cancel = clock.after(durationMs, () =>
    controller.abort(new DOMException("The operation timed out.", "TimeoutError")),
  );
  return { signal: controller.signal, [Symbol.dispose]: cancel };
}

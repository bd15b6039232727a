/**
 * Some writes are far larger than their request, and only applying them shows how large. Under a limit on the write
 * rate they take turns, so that each is charged before the next is admitted. Otherwise a client could have thousands
 * admitted for the price of their keys.
 */
import { refuse } from "../../base/errors";
import type { Meter } from "./meter";

/** The most bytes of requests that wait for one quota. */
const waitingBytesMax = 16 * 1024 ** 2;

export interface Turn {
  /** Resolves when all earlier turns of these quotas have ended. */
  readonly begun: Promise<unknown>;
  /** Call this exactly once, after `begun` has resolved. */
  end(): void;
}

/** Queues a request of `bytes` behind the earlier ones of each quota. Throws `overloaded` if a queue is full. */
export function takeTurn(meters: readonly Meter[], bytes: number): Turn {
  if (meters.some(({ turns }) => turns.bytes > waitingBytesMax)) throw refuse("overloaded");
  const begun = Promise.all(meters.map(({ turns }) => turns.last));
  const { promise: ended, resolve } = Promise.withResolvers<void>();
  for (const { turns } of meters) {
    turns.last = ended;
    turns.bytes += bytes;
  }
  return {
    begun,
    end() {
      for (const { turns } of meters) turns.bytes -= bytes;
      resolve();
    },
  };
}

/**
 * Spreads the starts of costly requests over turns of the event loop. Otherwise all that arrive together would run in one
 * turn, and delay small requests and Raft's heartbeats for the sum of their times.
 */
import { waitIn } from "../base/trace";
import type { Call } from "./call";
import { Gate } from "./gate";

/** A start occupies its slot until the end of the turn. The memory budget limits how many wait. */
const slots = new Gate(4, Infinity, true);

export function pacedStart({
  caller,
  remote,
  trace,
}: Pick<Call, "caller" | "remote" | "trace">): Promise<void> {
  const { promise, resolve } = Promise.withResolvers<void>();
  const start = (): Promise<void> => {
    resolve();
    return new Promise((next) => setImmediate(next));
  };
  void slots.pass(start, { caller, remote, canceled: false, onCancel() {} });
  return waitIn("queue", { trace }, promise);
}

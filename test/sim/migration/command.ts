/** One run of `keelson migrate`: its connections, and the errors with which it may end. */
import { isRefusal } from "../../../src/base/errors";
import { FellBehind } from "../../../src/migration/follower";
import { answerOf } from "../../../src/migration/cluster-reader";
import { Store } from "../../../src/migration/store";
import { type CommandProcess, type Server, SimulatedClient } from "./client";

export interface Run extends CommandProcess {
  readonly interruption: AbortController;
  hasTarget: boolean;
}

export function storeOf(flag: Store["flag"], endpoints: readonly string[], run: Run, server: Server): Store {
  const options = { endpoints, login: { name: "root", password: "" } };
  return new Store(flag, options, run.interruption.signal, undefined, {
    clock: run.clock,
    connect: (given) => new SimulatedClient(given, run, server),
  });
}

/** Faults may make the command give up. It must never find that the copy differs, or that it sent invalid data. */
export function isExpected(error: unknown, signal: AbortSignal): boolean {
  if (error instanceof FellBehind || (signal.aborted && error === signal.reason)) return true;
  const answer = answerOf(error);
  if (answer !== undefined) return !isRefusal(answer, "badMove");
  return error instanceof Error && isExpected(error.cause, signal);
}

import { expect, test } from "bun:test";
import { refuse } from "../../base/errors";
import { systemClock } from "../../base/system";
import { Unreachable } from "../../client/grpc-client";
import type { StoreClient } from "../ports";
import { StandbySource } from "./source";

/** The source fails once with `error`, and then responds. */
function sourceWith(error?: Error): StandbySource {
  const errors = error ? [error] : [];
  const call = () =>
    errors.length > 0 ? Promise.reject(errors.pop()) : Promise.resolve({ header: { revision: 7n } });
  const clock = {
    ...systemClock,
    after: (_delayMs: number, callback: () => void) => systemClock.after(0, callback),
  };
  const ports = { clock, connect: () => ({ call }) as unknown as StoreClient };
  return new StandbySource({ endpoints: [] }, new AbortController().signal, ports, undefined);
}

test.each(["put", "leaseGrant", "alarm", "compact", "hashKV"] as const)(
  "%s never reaches the source",
  async (name) => {
    await expect(sourceWith().call(name, {})).rejects.toThrow("must not call");
  },
);

test.each([
  ["an election during a copy", true, refuse("leaderChanged"), 7],
  ["an election at any other time", false, refuse("leaderChanged"), "failed"],
  ["a broken connection during a copy", true, new Unreachable("connection reset", false), "failed"],
])("the outcome of a call after %s", async (_what, isCopying, error, outcome) => {
  const source = Object.assign(sourceWith(error), { isCopying });
  expect(await source.revision().catch(() => "failed")).toBe(outcome);
});

import { expect, test } from "bun:test";
import { VirtualClock } from "../../test/sim/clock";
import { refuse } from "../base/errors";
import { Unreachable } from "../client/grpc-client";
import type { StoreClient } from "./ports";
import { Store } from "./store";

test.each(["fails over to a member that lags", "waits for its member to restart"])(
  "no lease is missed when the client %s before it lists them",
  (what) => {
    const clock = new VirtualClock();
    let memberId = 1n;
    let hasHappened = false;
    let isCaughtUp = false;
    const call = async (name: string) => {
      if (name === "range") isCaughtUp = true;
      else if (!hasHappened) {
        [hasHappened, isCaughtUp] = [true, false];
        if (what.endsWith("restart")) throw new Unreachable("connection reset", false);
        memberId = 2n;
      }
      return { header: { memberId, revision: 1n }, leases: isCaughtUp ? [{ ID: 7n }] : [] };
    };
    const ports = { clock, connect: () => ({ call }) as unknown as StoreClient };
    const store = new Store("--from", { endpoints: [] }, new AbortController().signal, undefined, ports);
    expect(clock.settle(store.leaseIds())).toEqual(new Set([7n]));
  },
);

test.each([
  ["authFailed", "check the name and the password in --to-user"],
  ["permissionDenied", "pass a user with the root role as --to-user"],
] as const)("a login that is refused with %s gets the advice for that cause", (refusal, advice) => {
  using store = new Store("--to", { endpoints: [] }, new AbortController().signal);
  expect(String(store.failure(refuse(refusal)))).toEndWith(advice);
});

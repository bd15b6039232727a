import { expect, test } from "bun:test";
import { VirtualClock } from "../../../test/sim/clock";
import { MasterKeyProbe } from "./master-key-probe";

function stage() {
  const clock = new VirtualClock();
  const attempts: PromiseWithResolvers<void>[] = [];
  const probe = new MasterKeyProbe(
    clock,
    () => attempts[attempts.push(Promise.withResolvers()) - 1]!.promise,
  );
  return { clock, attempts, probe };
}

test("each question asks the source, and a failure is retried until it ends", () => {
  const { clock, attempts, probe } = stage();
  for (const outcome of ["resolve", "reject"] as const) {
    const asked = probe.ask();
    attempts.at(-1)![outcome](new Error("sealed") as never);
    clock.settle(asked);
  }
  expect(probe.problem).toBe("sealed");
  probe.retry();
  expect(attempts).toHaveLength(2);
  clock.run(10_000);
  probe.retry();
  attempts[2]!.resolve();
  clock.run(60_000);
  probe.retry();
  expect([probe.problem, attempts.length]).toEqual([undefined, 3]);
});

test("a source that misses the deadline fails, and its late success answers the next question", () => {
  const { clock, attempts, probe } = stage();
  clock.settle(probe.ask());
  expect(probe.problem).toBe("no response within 3 s");
  attempts[0]!.resolve();
  clock.run(1_000);
  clock.settle(probe.ask());
  expect([probe.problem, attempts.length]).toEqual([undefined, 1]);
  clock.run(30_000);
  clock.settle(probe.ask());
  expect(probe.problem).toBe("no response within 3 s");
});

import { expect, test } from "bun:test";
import { OncePerMinute } from "../../base/log";
import { CapturingLogger } from "../../base/test-support";
import type { Clock } from "../../base/ports";
import { SeededRng } from "../../base/rng";
import { OutputBudget } from "../../proto/http2/output";
import type { PeerContext } from "./context";
import { Lane } from "./lane";
import { retryFirstMs } from "./limits";
import { clusterId, TestMember, unusedUrl } from "./test-support";
import { until } from "../../../test/tools/until";

/** A clock whose time stands still. The test runs its timers. */
class StoppedClock implements Clock {
  readonly timers = new Set<{ readonly delayMs: number; readonly callback: () => void }>();
  monotonicMs = () => 1_000;
  wallMs = () => 1_000;
  defer = (callback: () => void) => void setImmediate(callback);
  after(delayMs: number, callback: () => void): () => void {
    const timer = { delayMs, callback };
    this.timers.add(timer);
    return () => void this.timers.delete(timer);
  }
}

test("a message from a member cancels the backoff after a failed connection attempt", async () => {
  const clock = new StoppedClock();
  const context: PeerContext = {
    options: {
      listenUrls: [],
      clock,
      rng: new SeededRng(1),
      log: new CapturingLogger(),
      electionTimeoutMs: 1000,
      pages: () => undefined,
      fatal: (error) => expect(error).toBeUndefined(),
    },
    seldom: new OncePerMinute(() => 0),
    identity: { clusterId, memberId: 1n, incarnation: 1n, levels: () => ({ oldest: 1, newest: 1 }) },
    handler: new TestMember(1n),
    deadMs: 1000,
    checkMs: 250,
    dialTimeoutMs: 1000,
    budget: new OutputBudget(1024),
  };
  const ignore = (): void => {};
  const events = {
    sent: ignore,
    dropped: ignore,
    roundTrip: ignore,
    spare: () => undefined,
    isSuperseded: () => false,
  };
  const lane = new Lane(context, 2n, "urgent", [await unusedUrl()], events);
  const pause = () => [...clock.timers].find(({ delayMs }) => delayMs !== context.dialTimeoutMs);
  for (let attempt = 1; attempt <= 6; attempt++) {
    await until("it fails", () => pause() !== undefined);
    if (attempt === 6) break;
    const timer = pause()!;
    clock.timers.delete(timer);
    timer.callback();
  }
  expect(pause()!.delayMs).toBeGreaterThan(10 * retryFirstMs);
  lane.kick();
  expect(pause()!.delayMs).toBeLessThanOrEqual(retryFirstMs);
  await lane.close();
  expect(clock.timers.size).toBe(0);
});

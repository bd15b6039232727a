import { expect, test } from "bun:test";
import { ignorePauses, steadySleep } from "./pauses";

test("a pause lets no timer fire, and the timers can still be cleared and keep their order", async () => {
  using _pauses = ignorePauses();
  const fired: number[] = [];
  const timers = [100, 120, 140].map((delayMs) => setTimeout(() => fired.push(delayMs), delayMs));
  Bun.sleepSync(100);
  const stoppedMs = performance.now();
  Bun.sleepSync(100);
  expect(performance.now()).toBe(stoppedMs);
  await Bun.sleep(1);
  expect(fired).toEqual([]);
  clearTimeout(timers[1]);
  await steadySleep(150);
  expect(fired).toEqual([100, 140]);
});

test("real time is restored at the end, and no timer is lost", async () => {
  const beganMs = performance.now();
  const pauses = ignorePauses();
  const slept = steadySleep(100);
  Bun.sleepSync(150);
  await Bun.sleep(1);
  pauses[Symbol.dispose]();
  expect(Bun.peek.status(slept)).toBe("fulfilled");
  expect(performance.now() - beganMs).toBeGreaterThan(100);
});

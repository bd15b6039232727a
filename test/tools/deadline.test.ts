import { expect, test } from "bun:test";
import { withinDeadline } from "./deadline";

function taking(durationMs: number, deadlineMs: number): Promise<string> {
  let nowMs = 500;
  const work = async (): Promise<string> => {
    await Promise.resolve();
    nowMs += durationMs;
    return "done";
  };
  return withinDeadline(deadlineMs, work, () => nowMs);
}

test("work that finishes in time returns its result, and late work fails", async () => {
  expect(await taking(2_000, 2_000)).toBe("done");
  expect(await taking(2_001, 2_000).catch(String)).toContain("took 2001 ms");
});

test("a deadline that a busy machine could miss is refused", async () => {
  expect(await taking(1, 1_999).catch(String)).toContain("is a speed threshold");
});

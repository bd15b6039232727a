import { expect, test } from "bun:test";
import { silentLogger } from "../../base/log";
import type { Member } from "../../member/member";
import { type LogLine, withRecentLines } from "./recent-log";

test("recent lines have their fields without secrets, and repetitions are counted for each subject", () => {
  const log = withRecentLines(silentLogger, () => 0);
  let answer!: () => LogLine[];
  log.answerFor({
    calls: { answer: (_: unknown, given: typeof answer) => (answer = given) },
  } as unknown as Member);
  log.warn("down", { member: "a", tookMs: 1 });
  log.warn("down", { member: "b", password: "secret", flags: { name: "m1" } });
  log.warn("down", { member: "a", tookMs: 2 });
  log.error("failed", { error: new Error("why"), path: "x".repeat(10_000) });
  const [failed, ...others] = answer();
  expect([failed!.text, failed!.fields!.length]).toEqual(["failed: why", 300]);
  expect(others).toMatchObject([
    { fields: "member=a tookMs=2", count: 2 },
    { fields: "member=b password=(hidden)", count: 1 },
  ]);
});

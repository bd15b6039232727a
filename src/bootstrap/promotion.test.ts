import { expect, test } from "bun:test";
import { refuse, type RefusalName } from "../base/errors";
import type { Member } from "../proto/gen/etcd/rpc_pb";
import { becomeVoter } from "./promotion";

/**
 * The log lines of a learner whose promotion is refused for this many minutes, with two attempts per second.
 */
async function linesOf(refusal: RefusalName, minutes: number): Promise<string[]> {
  const lines: string[] = [];
  let nowMs = 0;
  const own = { ID: 7n, isLearner: true };
  await becomeVoter(
    {
      id: 7n,
      state: { cluster: { members: () => [own as Member] } } as never,
      stopping: false,
      view: { isRemoved: false } as never,
      monotonicMs: () => nowMs,
      async pause(durationMs) {
        nowMs += durationMs;
      },
      membership: {
        async promote() {
          if (nowMs < minutes * 60_000) throw refuse(refusal);
          own.isLearner = false;
          return [];
        },
      } as never,
    },
    { promoted: async () => {}, report: (_level, message) => lines.push(message) },
  );
  return lines;
}

test("a learner logs what it is waiting for once a minute, and immediately if it is unexpected", async () => {
  const late = await linesOf("learnerNotReady", 3);
  expect(late.length).toBe(3);
  expect(late.at(-1)).toBe("this member is a voting member of the cluster");
  const refused = await linesOf("memberNotEnoughStarted", 3);
  expect(refused.length).toBe(4);
  expect(refused[0]).toContain("not enough started members");
});

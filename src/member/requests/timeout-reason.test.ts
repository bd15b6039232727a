import { expect, test } from "bun:test";
import type { Peers } from "../ports";
import { timeoutReason, type TimeoutFacts } from "./timeout-reason";

/** Describes member 1 of three, and since when the others have been connected. */
function facts(leader: bigint, leaderSinceMs: number, heard: Record<string, number> = {}): TimeoutFacts {
  return {
    self: 1n,
    leader,
    leaderSinceMs,
    electionTimeoutMs: 1_000,
    voters: [1n, 2n, 3n],
    peers: { activeSinceMs: (id: bigint) => heard[String(id)] } as unknown as Peers,
  };
}

test.each([
  ["made just before the leader was known", 9_000, facts(2n, 10_000, { 2: 0 }), "timeoutDueToLeaderFail"],
  ["made long before the leader was known", 7_999, facts(2n, 10_000, { 2: 0 }), "timeout"],
  ["from after", 10_001, facts(2n, 10_000, { 2: 0 }), "timeout"],
  ["nobody leads", 20_000, facts(0n, 10_000), "timeout"],
  ["while the leader is unreachable", 20_000, facts(2n, 10_000), "timeoutDueToConnectionLost"],
  [
    "after the leader was unreachable",
    20_000,
    facts(2n, 10_000, { 2: 20_001 }),
    "timeoutDueToConnectionLost",
  ],
  ["on a leader that reaches one of two peers", 20_000, facts(1n, 10_000, { 3: 0 }), "timeout"],
  ["on a leader that reaches no peers", 20_000, facts(1n, 10_000), "timeoutDueToConnectionLost"],
] as const)("a proposal %s", (_title, submittedAtMs, known, reason) => {
  expect(timeoutReason(submittedAtMs, known)).toBe(reason);
});

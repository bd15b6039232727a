import { expect, test } from "bun:test";
import { connect } from "./connect";
import type { PeerHandler, Peers } from "./ports";

const [self, leader, other] = [1n, 2n, 3n];

test.each([
  ["a learner whose leader is unreachable accepts", true, undefined, true],
  ["a learner whose leader is reachable ignores", true, 0, false],
  ["a voter that still has a leader ignores", false, undefined, false],
])("%s a removal notice from another member", (_, isLearner, leaderActiveSinceMs, expected) => {
  let handler: PeerHandler | undefined;
  let isRemoved = false;
  const peers: Pick<Peers, "start" | "activeSinceMs"> = {
    start: (_identity, given) => void (handler = given),
    activeSinceMs: () => leaderActiveSinceMs,
  };
  const state = { cluster: { members: () => [{ ID: self, isLearner }] } };
  const member = { id: self, state, storage: {}, view: { leader } };
  const parts = { member, opened: {}, managed: { isEnabled: false }, removed: () => (isRemoved = true) };
  connect(peers as Peers, parts as unknown as Parameters<typeof connect>[1]);
  handler!.removed(other);
  expect(isRemoved).toBe(expected);
});

test.each([
  ["an outdated second process is refused", 9, true, true],
  ["the only process is accepted although it is outdated", 9, false, false],
  ["a second process that has its receipt is accepted", 10, true, false],
])("%s", (_, index, isSecondProcess, expected) => {
  let handler: PeerHandler | undefined;
  const peers: Pick<Peers, "start"> = { start: (_identity, given) => void (handler = given) };
  const receipts = { of: () => ({ index: 10, term: 2 }) };
  const parts = { member: { id: self, storage: {} }, opened: {}, managed: {}, receipts };
  connect(peers as Peers, parts as unknown as Parameters<typeof connect>[1]);
  expect(handler!.isOutdatedCopy!(other, { index, term: 2 }, isSecondProcess)).toBe(expected);
});

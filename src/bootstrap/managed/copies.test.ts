import { expect, test } from "bun:test";
import { findOriginal, hasOutdatedData } from "./copies";
import type { Hello } from "./messages";
import { options, peer, running, usedNote } from "./test-support";

const ownEnd = { index: 9, term: 2 };
const own = { note: usedNote, logEnd: () => ownEnd };
const older = { logEnd: { index: 8, term: 2 } };
const newer = { logEnd: { index: 10, term: 2 } };

test.each<[string, boolean, Partial<Hello>, boolean]>([
  ["a running one goes first", false, { ...running("a"), isRenamed: true }, true],
  ["a running one with an older log does not", true, running("a", older), false],
  ["the peer on the member's machine goes first", true, {}, true],
  ["this process on the member's machine goes first", false, { isRenamed: true, isStarting: true }, false],
  ["in a tie, a starting peer goes first", false, { isStarting: true }, true],
  ["in a tie, a waiting peer does not", true, { isRenamed: true }, false],
  ["the member id identifies a copy", true, { volumeId: "x", memberId: "a" }, true],
  ["an original that is rolled back yields", true, { isRolledBack: true }, false],
  ["an original that waits for another process yields", true, { isDuplicate: true }, false],
  ["the name alone does not", true, { volumeId: "x" }, false],
  ["the ids alone do not", true, { name: "x" }, false],
])("two copies: %s", (_, isRenamed, other, isRefused) => {
  const original = findOriginal([peer("a", other)], own, { ...options, isRenamed });
  expect(original !== undefined).toBe(isRefused);
});

test.each<[string, Hello, boolean]>([
  ["a shorter log", running("a", older), true],
  ["a longer log of an earlier term", running("a", { logEnd: { index: 50, term: 1 } }), true],
  ["a rolled-back log", peer("a", { memberId: "a", isRolledBack: true }), true],
  ["a removed member's log", peer("a", { removed: { clusterId: "ours", memberId: "old" } }), true],
  ["a shorter log from before a repair", { ...running("a", older), memberId: "old" }, true],
  ["a longer log from after a repair", { ...running("a", newer), memberId: "new" }, false],
  ["an equal log", running("a", { logEnd: ownEnd }), false],
  ["an unknown log", peer("a", { memberId: "a", isStarting: true }), false],
  ["another member's log", running("b", older), false],
  ["another fork's log", running("a", { ...older, forkId: "f" }), false],
  ["another cluster's log", running("a", { ...older, id: "other" }), false],
])("whether %s is outdated", (_, other, expected) => {
  expect(hasOutdatedData(other, own)).toBe(expected);
});

test.each([
  ["ends before it", "", older, true],
  ["ends at it", "", { logEnd: ownEnd }, false],
  ["has continued without it", "", newer, false],
  ["belongs to another one", "other", older, false],
])("after a forced recovery, whether a log that %s is outdated", (_, forkId, log, expected) => {
  const forced = {
    note: { ...usedNote, fork: { id: "f", ...ownEnd } },
    logEnd: () => ({ index: 99, term: 9 }),
  };
  expect(hasOutdatedData(running("a", { ...log, forkId }), forced)).toBe(expected);
});

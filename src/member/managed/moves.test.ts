import { expect, test } from "bun:test";
import type { ManagedRecord, Move } from "../../state/managed-record";
import { predatesMove } from "./moves";

const peerUrl = "http://new:2380";
const lists = { joins: [], departed: [], repairs: [], steps: [] };
const record: ManagedRecord = { size: 1, isPaused: false, isShrinking: false, ...lists };
const awaited: Move = { memberId: "a", peerUrl, awaitedIndex: 20 };
const confirmed: Move = { memberId: "a", peerUrl, acknowledged: { index: 21, term: 3 } };

test.each([
  [{ index: 20, term: 3 }, true],
  [{ index: 50, term: 2 }, true],
  [{ index: 21, term: 3 }, false],
  [{ index: 22, term: 4 }, false],
])("a log that ends at %j predates the move: %p", (end, expected) => {
  expect(predatesMove({ ...record, moves: [confirmed] }, 10n, end)).toBe(expected);
});

test("no log is rejected without a confirmed move of its member", () => {
  const end = { index: 1, term: 1 };
  expect(predatesMove(undefined, 10n, end)).toBe(false);
  expect(predatesMove({ ...record, moves: [awaited] }, 10n, end)).toBe(false);
  expect(predatesMove({ ...record, moves: [confirmed] }, 11n, end)).toBe(false);
});

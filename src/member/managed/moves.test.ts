import { expect, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import type { Receipt } from "../../consensus/types";
import { MemberSchema } from "../../proto/gen/etcd/rpc_pb";
import type { ManagedRecord, Move } from "../../state/managed-record";
import { newMoves, predatesMove } from "./moves";

const [oldUrl, newUrl] = ["http://old:2380", "http://new:2380"];
const lists = { joins: [], departed: [], repairs: [], steps: [] };
const addresses = [{ name: "a", peerUrl: oldUrl }];
const record: ManagedRecord = { size: 1, isPaused: false, isShrinking: false, addresses, ...lists };
const awaited: Move = { memberId: "a", peerUrl: newUrl, awaitedIndex: 20 };
const entry = { index: 21, term: 3 };
const confirmed: Move = { memberId: "a", peerUrl: newUrl, acknowledged: entry };

/** The moves that the leader writes if the only member is at `peerUrl`. */
function movesAfter(
  moves: Move[],
  peerUrl: string,
  acknowledged?: Receipt,
  machine?: string,
  featureLevel = 8,
) {
  return newMoves({
    record: { ...record, moves },
    members: [create(MemberSchema, { ID: 10n, name: "a", peerURLs: [peerUrl] })],
    featureLevel,
    lastIndex: 19,
    machineOf: () => machine,
    receiptOf: () => acknowledged,
  })?.record.moves;
}

test("nothing is written for a member that has not moved", () => {
  expect(movesAfter([], oldUrl, entry)).toBeUndefined();
});

test("nothing is written once the cluster has receipts", () => {
  expect(movesAfter([], newUrl, entry, undefined, 9)).toBeUndefined();
});

test("a move is recorded, and then confirmed once by an entry after it", () => {
  expect(movesAfter([], newUrl, entry)).toEqual([awaited]);
  expect(movesAfter([awaited], newUrl, entry)).toEqual([confirmed]);
  expect(movesAfter([confirmed], newUrl, { index: 99, term: 3 })).toBeUndefined();
});

test.each([undefined, { index: 19, term: 3 }])("%j does not confirm a move", (acknowledged) => {
  expect(movesAfter([awaited], newUrl, acknowledged)).toBeUndefined();
});

test("a move back to the first address keeps the earlier entry until it is confirmed", () => {
  expect(movesAfter([confirmed], oldUrl)).toEqual([{ ...confirmed, peerUrl: oldUrl, awaitedIndex: 20 }]);
});

test("a member whose address was registered in advance moves again when it reports another machine", () => {
  const early = { ...confirmed, machine: "old" };
  expect(movesAfter([early], newUrl, entry, "old")).toBeUndefined();
  expect(movesAfter([early], newUrl, undefined, undefined)).toBeUndefined();
  expect(movesAfter([early], newUrl, entry, "new")).toEqual([{ ...early, machine: "new", awaitedIndex: 20 }]);
});

test("the move of a removed member is dropped", () => {
  expect(movesAfter([{ ...confirmed, memberId: "b" }], oldUrl)).toEqual([]);
});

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

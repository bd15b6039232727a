import { expect, test } from "bun:test";
import { openStateDatabase } from "../../storage/sqlite";
import { StateMachine } from "../state-machine";
import { toBinaryString } from "../../base/bytes";
import { recordValue } from "../mvcc/record";
import type { ApplyResult } from "../results";
import { apply, bulkBytes, bytes, compactFully, put, rangeOf, reopened } from "../test-support";

const said = (result: ApplyResult) => (result.kind === "refused" ? result.name : result.revision);
const attempt = (state: StateMachine, value: string, guard: { ifModRevision?: bigint } = {}) =>
  said(
    apply(state, {
      case: "putWithRollback",
      value: { put: { key: bytes("k"), value: bytes(value) }, seconds: 300, ...guard },
    }).result,
  );
const end = (state: StateMachine, revision: bigint, how: { keep?: boolean; byMember?: boolean } = {}) =>
  said(apply(state, { case: "endRollback", value: { revision, ...how } }).result);
const values = (state: StateMachine) =>
  state.keys.range(rangeOf("k")).records.map((record) => toBinaryString(recordValue(record)));

test("the last confirmed value is restored after two attempts, a compaction and a restart", () => {
  const state = StateMachine.open(openStateDatabase(":memory:"));
  put(state, "k", "good\0\xff");
  expect([
    attempt(state, "x", { ifModRevision: 0n }),
    attempt(state, "bad", { ifModRevision: 2n }),
    attempt(state, "worse"),
  ]).toEqual(["keyChanged", 3, 4]);
  compactFully(state);
  const again = reopened(state);
  expect(again.rollbacks.list()).toEqual([{ key: "k", revision: 4, previousRevision: 2, untilMs: 300_000 }]);
  expect([end(again, 4n), values(again), bulkBytes(again)]).toEqual([5, ["good\0\xff"], 0]);
  expect(end(again, 4n, { keep: true })).toBe("rollbackNotFound");
});

test("neither a confirmed value nor a later write is rolled back", () => {
  const state = StateMachine.open(openStateDatabase(":memory:"));
  attempt(state, "kept");
  expect([end(state, 2n, { keep: true }), end(state, 2n, { byMember: true }), values(state)]).toEqual([
    2,
    "rollbackNotFound",
    ["kept"],
  ]);
  attempt(state, "tried");
  put(state, "k", "later");
  expect([end(state, 3n, { keep: true }), end(state, 3n, { byMember: true }), values(state)]).toEqual([
    "rollbackNotFound",
    4,
    ["later"],
  ]);
  expect(state.rollbacks.list()).toEqual([]);
});

test("a new key is deleted, and a leased key is reattached to its lease or expires with it", () => {
  const state = StateMachine.open(openStateDatabase(":memory:"));
  end(state, BigInt(attempt(state, "new")));
  expect(values(state)).toEqual([]);
  apply(state, { case: "leaseGrant", value: { ID: 7n, TTL: 5n } });
  put(state, "k", "leased", 7n);
  end(state, BigInt(attempt(state, "free")));
  expect([values(state), state.leases.keysOf(7n)]).toEqual([["leased"], ["k"]]);
  const revision = BigInt(attempt(state, "free"));
  apply(state, { case: "leaseRevoke", value: { id: 7n } });
  end(state, revision);
  expect(values(state)).toEqual([]);
});

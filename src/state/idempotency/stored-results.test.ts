import { create } from "@bufbuild/protobuf";
import { beforeEach, describe, expect, test } from "bun:test";
import type { Database } from "bun:sqlite";
import { slowTest } from "../../../test/tools/slow-test";
import { newestLevel, recordsLevel, userIdempotencyLevel } from "../../base/feature-level";
import { CommandSchema } from "../../proto/gen/keelson/command_pb";
import { openStateDatabase } from "../../storage/sqlite";
import type { ApplyResult } from "../results";
import { StateMachine } from "../state-machine";
import { bytes, hashOf, type Operation, put, rangeOf } from "../test-support";

let database: Database;
let state: StateMachine;
let nowMs = 0;
beforeEach(() => {
  database = openStateDatabase(":memory:");
  state = StateMachine.open(database);
  nowMs = 1_000_000_000_000;
});

/** Applies an operation with an idempotency key. */
function keyed(
  key: string,
  operation: Operation,
  hash = key,
  by: { user?: string; version?: number } = {},
): ApplyResult {
  const command = create(CommandSchema, {
    version: newestLevel,
    idempotencyKey: bytes(key),
    requestHash: bytes(hash),
    proposedAtMs: BigInt(nowMs),
    ...by,
    operation,
  });
  let applied = state.apply(state.appliedIndex + 1, 1, command);
  while (applied.pending) applied = state.resume();
  return applied.result;
}

const putOf = (key: string, value: string, prevKv = false): Operation => ({
  case: "put",
  value: { key: bytes(key), value: bytes(value), prevKv },
});
const valueOf = (key: string): string =>
  Buffer.from(state.keys.range(rangeOf(key)).records[0] ?? []).toString("latin1");

describe("idempotency keys of users", () => {
  const revisionOf = (user: string, version: number, hash = "same") =>
    keyed("k", putOf("a", "1"), hash, { user, version }).revision;

  test("are separate from feature level 5 on", () => {
    const round = () =>
      ["alice", "bob", "carol"].map((user, at) =>
        revisionOf(user, userIdempotencyLevel, at < 2 ? "same" : "other"),
      );
    expect([round(), round()]).toEqual([
      [2, 3, 4],
      [2, 3, 4],
    ]);
    expect(keyed("k", putOf("a", "2"), "other", { user: "alice" })).toMatchObject({
      name: "idempotencyKeyReused",
    });
  });

  test("are shared in older entries", () => {
    expect([revisionOf("alice", recordsLevel), revisionOf("bob", recordsLevel)]).toEqual([2, 2]);
    expect(revisionOf("bob", userIdempotencyLevel, "other")).toBe(3);
  });

  test.each([
    [recordsLevel, userIdempotencyLevel],
    [userIdempotencyLevel, recordsLevel],
  ])("a write at level %d is not applied again by a retry at level %d", (first, retry) => {
    expect(revisionOf("alice", first)).toBe(2);
    state.flush();
    state = StateMachine.open(database);
    expect([revisionOf("alice", retry), state.revision]).toEqual([2, 2]);
  });
});

describe("writes with an idempotency key", () => {
  test("are applied once, and retries get the original response", () => {
    const first = keyed("k", putOf("a", "1"));
    expect(first).toMatchObject({ kind: "put", revision: 2, version: 1 });
    put(state, "a", "2");
    expect(keyed("k", putOf("a", "1"))).toEqual(first);
    expect(valueOf("a")).toContain("2");
    expect(state.revision).toBe(3);
    const removed = keyed("d", { case: "deleteRange", value: { key: bytes("a"), prevKv: true } });
    expect(removed).toMatchObject({ kind: "delete-range", deleted: 1 });
    expect(keyed("d", { case: "deleteRange", value: { key: bytes("a"), prevKv: true } })).toEqual(removed);
    const granted = keyed("l", { case: "leaseGrant", value: { ID: 7n, TTL: 60n } });
    expect(keyed("l", { case: "leaseGrant", value: { ID: 7n, TTL: 60n } })).toEqual({
      ...granted,
      repeated: true,
    } as ApplyResult);
    const txn: Operation = {
      case: "txn",
      value: { success: [{ request: { case: "requestPut", value: { key: bytes("t") } } }] },
    };
    const ran = keyed("t", txn);
    expect(keyed("t", txn)).toEqual(ran);
  });

  test("a different request with the same key is rejected, and a rejected one is not stored", () => {
    keyed("k", putOf("a", "1"));
    expect(keyed("k", putOf("a", "2"), "other")).toMatchObject({
      kind: "refused",
      name: "idempotencyKeyReused",
    });
    const missing: Operation = { case: "put", value: { key: bytes("b"), lease: 9n } };
    expect(keyed("r", missing)).toMatchObject({ kind: "refused", name: "leaseNotFound" });
    keyed("g", { case: "leaseGrant", value: { ID: 9n, TTL: 60n } });
    expect(keyed("r", missing)).toMatchObject({ kind: "put" });
  });

  test("are stored for 15 minutes of log time, across restarts, and excluded from HashKV", () => {
    const plain = StateMachine.open(openStateDatabase(":memory:"));
    put(plain, "a", "1");
    keyed("k", putOf("a", "1"));
    expect(hashOf(state).hash).toBe(hashOf(plain).hash);
    state.flush();
    state = StateMachine.open(database);
    nowMs += 15 * 60_000 - 1;
    expect(keyed("k", putOf("a", "1"))).toMatchObject({ kind: "put", revision: 2 });
    expect(state.revision).toBe(2);
    nowMs += 1;
    expect(keyed("k", putOf("a", "1"))).toMatchObject({ kind: "put", revision: 3, version: 2 });
    // Log time does not go back with a clock.
    nowMs -= 3_600_000;
    expect(keyed("k", putOf("a", "1"))).toMatchObject({ revision: 3 });
    state.flush();
    expect(StateMachine.open(database).revision).toBe(3);
  });

  test("stamped by a clock a year ahead expire once log time is corrected", () => {
    const yearMs = 365 * 24 * 3_600_000;
    nowMs += yearMs;
    keyed("nightly", putOf("a", "1"));
    state.flush();
    state = StateMachine.open(database);
    nowMs += 24 * 3_600_000 - yearMs;
    expect(keyed("nightly", putOf("a", "1"))).toMatchObject({ kind: "put", revision: 3, version: 2 });
    expect(keyed("nightly", putOf("a", "1"))).toMatchObject({ kind: "put", revision: 3 });
    state.flush();
    expect(StateMachine.open(database).storedResults.lastMs).toBe(nowMs);
  });

  test.each([false, true])("expire at the same entry on all members (restarted: %p)", (restarts) => {
    const startMs = nowMs;
    nowMs = startMs + 60 * 60_000;
    keyed("lease", { case: "leaseGrant", value: { ID: 7n, TTL: 60n } });
    nowMs = startMs + 80 * 60_000;
    keyed("refused", { case: "put", value: { key: bytes("a"), lease: 9n } });
    state.flush();
    if (restarts) state = StateMachine.open(database);
    // The next write comes from another leader, whose clock is behind.
    nowMs = startMs;
    keyed("k", putOf("a", "1"));
    nowMs = startMs + 16 * 60_000;
    expect(keyed("k", putOf("a", "1"))).toMatchObject({ revision: 3 });
  });

  slowTest("beyond 100,000 results a new write is rejected, and no result expires early", () => {
    for (let at = 0; at < 100_000; at++) keyed(`key-${at}`, putOf("a", ""));
    const { revision } = state;
    expect(keyed("one more", putOf("a", "x"))).toMatchObject({
      kind: "refused",
      name: "tooManyIdempotencyKeys",
    });
    expect(keyed("key-0", putOf("a", ""))).toMatchObject({ kind: "put", revision: 2 });
    expect(state.revision).toBe(revision);
    nowMs += 15 * 60_000;
    expect(keyed("one more", putOf("a", "x"))).toMatchObject({ kind: "put" });
    state.flush();
    expect(StateMachine.open(database).revision).toBe(revision + 1);
  });
});

describe("revision timestamps", () => {
  const at = (timeMs: number, key = "a"): void => {
    const command = create(CommandSchema, {
      version: newestLevel,
      proposedAtMs: BigInt(timeMs),
      operation: putOf(key, ""),
    });
    state.apply(state.appliedIndex + 1, 1, command);
  };

  test("a timestamp far in the future is corrected by later writes", () => {
    const start = 1_000_000_000_000;
    for (const offset of [0, 365 * 24 * 3_600_000, 365 * 24 * 3_600_000 + 2_000, 10_000, 12_000])
      at(start + offset);
    expect([2, 3, 4, 5, 6].map((revision) => state.times.timeOf(revision)! - start)).toEqual([
      0, 0, 0, 10_000, 12_000,
    ]);
    expect(state.times.revisionAt(start + 11_000)).toBe(5);
    state.flush();
    expect(StateMachine.open(database).times.timeOf(6)).toBe(start + 12_000);
  });

  test("each second with writes records a mark that maps between revisions and times", () => {
    const start = 1_000_000_000_000;
    expect(state.times.revisionAt(start)).toBeUndefined();
    expect(state.times.timeOf(1)).toBeUndefined();
    for (const offset of [0, 400, 999, 1_000, 1_500, 5_000, 4_000, 6_500]) at(start + offset);
    // Revisions 2, 3, 4 lie in the first second; 5, 6 in the next; 7 and 8 (whose clock went back) at 5 s; 9 at 6.5 s.
    expect([2, 3, 4, 5, 6, 7, 8, 9, 10].map((revision) => state.times.timeOf(revision)! - start)).toEqual([
      0, 0, 0, 1_000, 1_000, 5_000, 5_000, 6_500, 6_500,
    ]);
    const asked = [-1, 0, 999, 1_000, 1_999, 2_000, 4_999, 5_000, 6_000, 6_499, 6_500, 7_500, 1e9];
    expect(asked.map((offset) => state.times.revisionAt(start + offset))).toEqual([
      undefined,
      2,
      2,
      5,
      5,
      6,
      6,
      7,
      8,
      8,
      9,
      9,
      9,
    ]);
    state.flush();
    state = StateMachine.open(database);
    expect(state.times.timeOf(8)).toBe(start + 5_000);
  });

  test("compaction removes older marks, except the one for the compacted revision", () => {
    const start = 1_000_000_000_000;
    for (let second = 0; second < 30; second++) at(start + second * 1_000);
    const compaction: Operation = { case: "compaction", value: { revision: 20n } };
    state.apply(state.appliedIndex + 1, 1, create(CommandSchema, { version: 1, operation: compaction }));
    for (let second = 30; second < 40; second++) at(start + second * 1_000);
    expect(state.times.timeOf(19)).toBeUndefined();
    expect(state.times.timeOf(20)).toBe(start + 18_000);
    state.flush();
    expect(StateMachine.open(database).times.timeOf(20)).toBe(start + 18_000);
  });
});

test("a key's history is listed newest first, back to the last compaction", () => {
  for (const value of ["1", "2"]) put(state, "h", value);
  state.apply(
    state.appliedIndex + 1,
    1,
    create(CommandSchema, { version: 1, operation: { case: "deleteRange", value: { key: bytes("h") } } }),
  );
  for (const value of ["3", "4"]) put(state, "h", value);
  const versions = (before = Infinity, max = 10): unknown => {
    const { records, more } = state.keys.versions("h", before, max, 1e9);
    return [records.map((record) => Buffer.from(record).toString("latin1").at(-1)), more];
  };
  const found = state.keys.versions("h", Infinity, 10, 1e9).records;
  expect(found).toHaveLength(5);
  expect(versions(Infinity, 2)).toEqual([["4", "3"], true]);
  expect(versions(5, 1)).toEqual([[Buffer.from(found[2]!).toString("latin1").at(-1)], true]);
  state.apply(
    state.appliedIndex + 1,
    1,
    create(CommandSchema, { version: 1, operation: { case: "compaction", value: { revision: 3n } } }),
  );
  expect(versions()).toEqual([["4", "3", expect.any(String), "2"], false]);
  state.apply(
    state.appliedIndex + 1,
    1,
    create(CommandSchema, { version: 1, operation: { case: "compaction", value: { revision: 4n } } }),
  );
  expect(versions()).toEqual([["4", "3"], false]);
  expect(state.keys.versions("none", Infinity, 10, 1e9)).toEqual({ records: [], more: false });
});

import { expect, test } from "bun:test";
import { openStateDatabase } from "../../storage/sqlite";
import { StateMachine } from "../state-machine";
import { bytes, compact, hashOf, put, remove, txn } from "../test-support";

test("the search for live keys at the hashed revision also runs in slices, with the same hash", () => {
  const few = StateMachine.open(openStateDatabase(":memory:"));
  const many = StateMachine.open(openStateDatabase(":memory:"));
  for (const state of [few, many]) {
    put(state, "z");
    put(state, "z");
    remove(state, "z");
    compact(state, 4);
  }
  // These keys did not exist at revision 4, and come first in key order.
  for (let i = 0; i < 2_500; i++) put(many, `a-${i}`);
  const run = many.keys.hashKV(4);
  let slices = 1;
  let answer = run.next(500);
  for (; answer === undefined; slices++) answer = run.next(500);
  expect(slices).toBeGreaterThan(5);
  expect(answer.hash).toBe(hashOf(few, 4).hash);
  expect(many.keys.hashKV(4).next(10_000)?.hash).toBe(answer.hash);
});

test("the hash at a revision is unchanged at every stage of a compaction to that revision", () => {
  const state = StateMachine.open(openStateDatabase(":memory:"));
  const before = (revision: number): unknown => {
    const run = state.keys.hashBeforeCompaction(revision);
    for (;;) {
      const answer = run?.next(3);
      if (run === undefined || answer !== undefined) return answer && { ...answer, revision: 0 };
    }
  };
  const write = (): void => {
    for (let i = 0; i < 12; i++) put(state, `k${i % 5}`, `${state.revision}`);
    remove(state, "k1", "k3");
    txn(state, {
      success: [1, 2, 3].map((at) => ({
        request: { case: "requestPut", value: { key: bytes(`t${at}`), value: bytes("v") } },
      })),
    });
  };
  // No key exists at the first revision that is compacted.
  put(state, "a");
  remove(state, "a");
  const dead = { ...hashOf(state, 3), revision: 0 };
  compact(state, 3);
  while (!state.compactionStep(2).done);
  expect(before(3)).toEqual(dead);
  write();
  for (let round = 0; round < 4; round++) {
    write();
    // Compacts at the newest revision first, then at older ones, one of which is a delete.
    const revision = state.revision - round;
    const hashed = { ...hashOf(state, revision), revision: 0 };
    compact(state, revision);
    expect(before(revision)).toEqual(hashed);
    if (round === 2) write();
    // The hash must stay the same during physical compaction and after it.
    for (let done = false; !done; done = state.compactionStep(2).done) {
      expect(before(revision)).toEqual(hashed);
    }
    expect(before(revision)).toEqual(hashed);
    expect(before(revision - 1)).toBeUndefined();
    write();
    expect(before(revision)).toEqual(hashed);
    expect(hashOf(state, revision).compactRevision).toBe(revision);
  }
});

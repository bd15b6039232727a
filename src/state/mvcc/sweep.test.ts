import { expect, spyOn, test } from "bun:test";
import { SeededRng } from "../../base/rng";
import { openStateDatabase } from "../../storage/sqlite";
import { StateMachine } from "../state-machine";
import { compact, compactFully, hashOf, put, remove, reopened } from "../test-support";

const newState = () => StateMachine.open(openStateDatabase(":memory:"));

test("rows are deleted in row order, and retained rows are not read", () => {
  const state = newState();
  for (let key = 0; key < 300; key++) put(state, `k${key}`);
  for (let key = 297; key >= 0; key -= 3) put(state, `k${key}`);
  const { rows } = state.store;
  const [removals, decodings] = [spyOn(rows, "remove"), spyOn(rows.codec, "decode")];
  compactFully(state);
  expect(removals.mock.calls.map(([row]) => row)).toEqual(Array.from({ length: 100 }, (_, at) => 3 * at + 1));
  expect(decodings).toHaveBeenCalledTimes(100);
  // The values of rows from before the previous compaction are not part of the hash.
  put(state, "k1");
  compactFully(state);
  expect([removals.mock.calls.length, decodings.mock.calls.length]).toEqual([101, 100]);
});

test("the versions of a single key are found in several steps", () => {
  const state = newState();
  for (let version = 0; version < 1_000; version++) put(state, "key");
  compact(state, state.revision);
  expect(state.compactionStep(1)).toEqual({ done: false, waiting: false, removed: 0 });
  while (!state.compactionStep(1).done);
  expect(reopened(state).store.present.size).toBe(1);
});

test("the hash at the compacted revision is kept when readers split a compaction into passes", () => {
  const state = newState();
  const rng = new SeededRng(1);
  for (let round = 0; round < 3; round++) {
    const pins = [];
    for (let write = 0; write < 3_000; write++) {
      const key = `k${rng.below(round === 0 ? 10 : 600)}`;
      if (rng.below(8) === 0) remove(state, key);
      else put(state, key, `${write}`);
      if (write % 700 === 300) pins.push(state.keys.pin(state.revision));
    }
    put(state, "last");
    const { revision } = state;
    const { hash } = hashOf(state, revision);
    compact(state, revision);
    for (let step = state.compactionStep(400); ; step = state.compactionStep(400)) {
      const run = state.keys.hashBeforeCompaction(revision)!;
      let answer = run.next(1_000);
      while (answer === undefined) answer = run.next(1_000);
      expect(answer.hash).toBe(hash);
      if (step.done) break;
      if (step.waiting) pins.shift()!.release();
    }
    expect(pins).toEqual([]);
  }
});

test("the file stops growing without a vacuum, although each cycle leaves pages partly empty", () => {
  const state = newState();
  const rng = new SeededRng(2);
  const write = (key: number) => put(state, `k${key}`, "x".repeat(200 + rng.below(1_500)));
  for (let key = 0; key < 400; key++) write(key);
  const loadedBytes = state.fileBytes;
  const sizes = Array.from({ length: 60 }, () => {
    // The rarely written keys are left behind among removed rows.
    for (let count = 0; count < 130; count++) write(rng.below(1 + rng.below(400)));
    compactFully(state);
    return state.fileBytes;
  });
  expect(sizes[59]!).toBeLessThan(1.1 * sizes[29]!);
  expect(sizes[59]!).toBeLessThan(2 * loadedBytes);
});

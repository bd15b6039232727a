import { Database } from "bun:sqlite";
import { expect, test } from "bun:test";
import { byLevel } from "../../../test/tools/level";
import { SeededRng } from "../../base/rng";
import { openStateDatabase } from "../../storage/sqlite";
import { DamagedStateError } from "../database/damage";
import { StateMachine } from "../state-machine";
import { apply, compact, compactFully, hashOf, put, rangeOf, remove } from "../test-support";
import { ChangeRecorder, IndexCopy } from "./recorder";
import { describeIndex, describeRebuiltIndex } from "./test-support";

const newState = () => StateMachine.open(openStateDatabase(":memory:"));
const copyOf = ({ database }: StateMachine) => Database.deserialize(database.serialize());

/** Records the changes of a state. `copyBlock` returns true once the copy is complete. */
function record(state: StateMachine, blockBytes = 60) {
  const blocks: Uint8Array[] = [];
  const recorder = new ChangeRecorder(state.store, (block) => blocks.push(block.slice()));
  const copy = new IndexCopy(state.store.index, blockBytes);
  state.store.listener = recorder;
  const copyBlock = (): boolean => {
    recorder.flush();
    if (!copy.isComplete) blocks.push(copy.next().slice());
    return copy.isComplete;
  };
  return { blocks, copyBlock };
}

function change(state: StateMachine, rng: SeededRng): void {
  const key = rng.below(3) === 0 ? "k\xffhot" : `k${rng.below(40)}`;
  const lease = [1n, -2n, 2n ** 62n][rng.below(3)]!;
  const draw = rng.below(20);
  if (draw < 9) put(state, key, "v".repeat(rng.below(200)), draw < 3 ? lease : 0n);
  else if (draw < 11) remove(state, key, draw < 10 ? "" : `${key}9`);
  else if (draw < 13) apply(state, { case: "leaseGrant", value: { ID: lease, TTL: 60n } });
  else if (draw < 14) apply(state, { case: "leaseRevoke", value: { id: lease } });
  else if (draw < 15 && rng.below(4) === 0) compact(state, Math.max(1, state.revision - rng.below(30)));
  else state.compactionStep(1 + rng.below(8));
}

test("at every commit after a copy that was made amid changes, the saved index equals a rebuilt one", () => {
  let compared = 0;
  const seeds = byLevel({ quick: 3, ci: 12 });
  for (let seed = 1; seed <= seeds; seed++) {
    const rng = new SeededRng(seed);
    const state = newState();
    for (let i = 0; i < 300; i++) change(state, rng);
    const { blocks, copyBlock } = record(state, 1 + rng.below(40));
    const commits: { database: Database; isCovered: boolean }[] = [];
    for (let round = 0; commits.filter(({ isCovered }) => isCovered).length < 3; round++) {
      const isCovered = copyBlock();
      for (let left = rng.below(4); left > 0; left--) change(state, rng);
      if (round % 20 !== 0) continue;
      put(state, "k0");
      state.flush();
      commits.push({ database: copyOf(state), isCovered });
    }
    // The blocks go beyond each of these databases, as after a power failure that has lost commits.
    for (const { database, isCovered } of commits) {
      const load = () => StateMachine.open(database, {}, blocks);
      if (isCovered) {
        const loaded = load();
        expect(describeIndex(loaded)).toEqual(describeRebuiltIndex(loaded));
      } else expect(load).toThrow("does not match the database");
      compared += Number(isCovered);
      database.close();
    }
  }
  expect(compared).toBe(3 * seeds);
});

/** Row N has revision N + 1 and the key `kN`. Row 1 is removed. */
function saved(value = "v") {
  const state = newState();
  const { blocks, copyBlock } = record(state);
  copyBlock();
  for (const row of [2, 2, 3, 4, 5, 6, 7, 8, 9]) put(state, `k${row}`, value);
  apply(state, { case: "leaseGrant", value: { ID: 1n, TTL: 60n } });
  state.store.rows.storeQueued();
  state.database.run("CREATE TEMP TABLE removed AS SELECT * FROM revisions WHERE sequence = 1");
  compactFully(state, 3);
  state.flush();
  return { state, blocks };
}

test("an index is refused for a database with the same applied index and other rows, or one that has moved on", () => {
  const { state, blocks } = saved();
  expect(() => StateMachine.open(saved("w").state.database, {}, blocks)).toThrow("does not match");
  state.store.listener = undefined;
  remove(state, "absent");
  state.flush();
  expect(() => StateMachine.open(state.database, {}, blocks)).toThrow("does not match");
});

test("a start from a saved index still notices a row that is missing from another table", () => {
  const { state, blocks } = saved();
  state.database.run("DELETE FROM leases");
  expect(() => StateMachine.open(state.database, {}, blocks)).toThrow(DamagedStateError);
});

test("a start from a saved index knows the size of the largest record", () => {
  const { state, blocks } = saved("v".repeat(5_000));
  expect(StateMachine.open(state.database, {}, blocks).store.rows.longestBytes).toBeGreaterThan(5_000);
});

const readers: Record<string, (state: StateMachine, row: number) => unknown> = {
  "a get": (state, row) => state.keys.range(rangeOf(`k${row}`)),
  "a range": (state) => state.keys.range(rangeOf("k", "l")),
  "the history of the key": (state, row) => state.keys.versions(`k${row}`, 99, 10, 1e6),
  "a watch from its revision": (state, row) => state.history.changes(row + 1, 99, 100, 1e6),
  "a watch from an earlier revision": (state) => state.history.changes(3, 99, 100, 1e6),
  HashKV: (state) => hashOf(state),
  "a compaction of the key": (state, row) => {
    put(state, `k${row}`);
    compactFully(state);
  },
};

test.each(Object.keys(readers))("%s reports a missing or altered row as damage", (name) => {
  for (const row of [2, 5, 9]) {
    for (const statement of ["DELETE FROM revisions", "UPDATE revisions SET main = 1"]) {
      const { state, blocks } = saved();
      state.database.run(`${statement} WHERE sequence = ${row}`);
      const started = StateMachine.open(state.database, {}, blocks);
      expect(() => readers[name]!(started, row)).toThrow(DamagedStateError);
      expect(started.store.rows.damage?.message).toContain(`row ${row} `);
    }
  }
});

test("a scan reports a deleted row that has reappeared", () => {
  const { state, blocks } = saved();
  state.database.run("INSERT INTO revisions SELECT * FROM removed");
  expect(() => hashOf(StateMachine.open(state.database, {}, blocks))).toThrow("deleted row 1");
});

test("an index is refused for a database whose position is older than its rows", () => {
  const { state, blocks } = saved();
  state.database.run("CREATE TEMP TABLE older AS SELECT * FROM position");
  put(state, "newer");
  state.flush();
  state.database.run("REPLACE INTO position SELECT * FROM older");
  expect(() => StateMachine.open(state.database, {}, blocks)).toThrow(DamagedStateError);
});

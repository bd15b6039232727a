/**
 * A commit that finds no disk space makes SQLite roll back its transaction. These tests limit the work to repeat it: they
 * count rows, because times differ between machines.
 */
import type { Database } from "bun:sqlite";
import { expect, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import { refuseCommits } from "../../../test/sim/databases";
import { CommandSchema } from "../../proto/gen/keelson/command_pb";
import { openStateDatabase } from "../../storage/sqlite";
import { recordValue } from "../mvcc/record";
import { StateMachine } from "../state-machine";
import { apply, bytes, hashOf, put, rangeOf, remove } from "../test-support";

const keys = 4_000;
const sliceKeys = 750;
const all = rangeOf("\0", "\0");
const keyOf = (number: number): string => `k${String(number).padStart(5, "0")}`;

class FullDisk {
  isFull = false;
  readonly database: Database = openStateDatabase(":memory:");
  readonly state: StateMachine;

  constructor() {
    refuseCommits(this.database, () => this.isFull);
    this.state = StateMachine.open(this.database, { sliceKeys });
    this.state.guardCommits({ isRefusal: () => true, mayTry: () => true, committed: () => {} });
  }

  /** Rows that `work` writes. */
  rowsOf(work: () => void): number {
    const changed = () => (this.database.query("SELECT total_changes()").values() as [[number]])[0][0];
    const before = changed();
    work();
    return changed() - before;
  }
}

test("rows lost by a failed commit are rewritten in bounded steps, and stay readable throughout", () => {
  const disk = new FullDisk();
  const { state } = disk;
  for (let i = 0; i < keys; i++) put(state, keyOf(i), `${i}`);
  state.flush();
  const flushed = state.journal.flushedIndex;
  disk.isFull = true;
  // One entry with many rows, which no commit may divide, and rows of other tables.
  remove(state, keyOf(0), keyOf(keys - 10));
  apply(state, { case: "leaseGrant", value: { ID: 7n, TTL: 60n } });
  for (let i = 0; i < 40; i++) put(state, `after${i}`, `${i}`, 7n);
  const { revision } = state;
  /** Reads that use the stored rows instead of a cache. */
  const read = () => ({
    hash: hashOf(state),
    changes: state.history.changes(revision - 40, revision, 100, 1e9).revisions,
  });
  const expected = read();
  expect(expected.changes.flatMap(({ changes }) => changes)).toHaveLength(keys - 10 + 40);

  let steps = 0;
  const step = (work: () => void) => {
    // One more row is the position, which each commit writes.
    expect(disk.rowsOf(work)).toBeLessThanOrEqual(sliceKeys + 1);
    expect(read()).toEqual(expected);
    const value = (key: string, at = 0n) =>
      Buffer.from(recordValue(state.keys.range(rangeOf(key, "", { revision: at })).records[0]!)).toString();
    expect(value(`after${steps}`)).toBe(`${steps}`);
    expect(value(keyOf(steps), BigInt(keys + 1))).toBe(`${steps}`);
    steps++;
  };
  step(() => state.flush());
  expect(state.journal.commitRefused).toBe(true);
  // Nothing may be committed while rows are missing.
  disk.isFull = false;
  step(() => state.flush());
  expect(state.journal.flushedIndex).toBe(flushed);
  while (state.journal.isRedoingWrites) step(() => state.redoWrites());
  expect(steps).toBeGreaterThan(keys / sliceKeys);

  state.flush();
  expect(state.journal.commitRefused).toBe(false);
  expect(state.journal.flushedIndex).toBe(state.appliedIndex);
  const left = state.keys.range(all);
  // Ends the transaction that the read has opened.
  state.flush();
  expect(StateMachine.open(disk.database).keys.range(all)).toEqual(left);
  disk.database.close();
});

test("a disk that fills up after a vacuum only fails the next commit", () => {
  const disk = new FullDisk();
  const { state } = disk;
  put(state, "a");
  state.flush();
  state.vacuumStep(1);
  state.flush();
  disk.isFull = true;
  put(state, "b");
  state.flush();
  expect([state.journal.commitRefused, state.keys.range(all).count]).toEqual([true, 2]);
  disk.database.close();
});

test("large rows reduce the number of rows per step", () => {
  const disk = new FullDisk();
  const { state } = disk;
  disk.isFull = true;
  for (let i = 0; i < 6; i++) {
    put(state, keyOf(i), "x".repeat(600_000));
    while (state.journal.isRedoingWrites) state.redoWrites();
  }
  expect(disk.rowsOf(() => state.flush())).toBeLessThanOrEqual(3);
  expect(state.journal.isRedoingWrites).toBe(true);
  while (state.journal.isRedoingWrites) expect(disk.rowsOf(() => state.redoWrites())).toBeLessThanOrEqual(2);
  expect(state.keys.range(all).count).toBe(6);
  disk.database.close();
});

test("time lookups are rejected while their table is incomplete", () => {
  const disk = new FullDisk();
  const { state } = disk;
  disk.isFull = true;
  for (let second = 1; second <= 2 * sliceKeys; second++) {
    const operation = { case: "put", value: { key: bytes("k"), value: bytes("v") } } as const;
    const command = create(CommandSchema, { version: 1, proposedAtMs: BigInt(second * 1_000), operation });
    state.apply(state.appliedIndex + 1, 1, command);
  }
  const timeOf = () => state.times.timeOf(sliceKeys + 1);
  expect(timeOf()).toBe(sliceKeys * 1_000);
  state.flush();
  expect(timeOf).toThrow("timed out");
  while (!state.redoWrites());
  expect(timeOf()).toBe(sliceKeys * 1_000);
  disk.database.close();
});

test("rows whose deletion was lost by a failed commit are neither read nor reported as corrupt", () => {
  const disk = new FullDisk();
  const { state } = disk;
  for (let i = 0; i < keys; i++) put(state, keyOf(i % 10), `${i}`);
  state.flush();
  disk.isFull = true;
  for (let i = 0; i < 20; i++) put(state, keyOf(i % 5), "not committed");
  apply(state, { case: "compaction", value: { revision: BigInt(state.revision - 2) } });
  while (!state.compactionStep(keys).done);
  const expected = hashOf(state);
  state.flush();
  expect(state.journal.isRedoingWrites).toBe(true);
  do expect(hashOf(state)).toEqual(expected);
  while (!state.redoWrites());
  expect(state.store.rows.damage).toBeUndefined();
  disk.database.close();
});

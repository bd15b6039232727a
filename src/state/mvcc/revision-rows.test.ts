import { expect, spyOn, test } from "bun:test";
import { openStateDatabase } from "../../storage/sqlite";
import { StateMachine } from "../state-machine";
import { hashOf, put, remove } from "../test-support";

const newState = () => StateMachine.open(openStateDatabase(":memory:"));
const storedRows = ({ database }: StateMachine) =>
  database.query("SELECT count(*) FROM revisions").values()[0]![0];

/** The rows after the first are queued. */
function withQueuedRows(): StateMachine {
  const state = newState();
  put(state, "a");
  state.flush();
  for (const key of "abcde") put(state, key, key.repeat(5_000));
  remove(state, "b");
  expect(storedRows(state)).toBe(1);
  return state;
}

test.each([
  [10, 64],
  [50_000, 3],
])("values of %d bytes are inserted in batches of %d", (valueBytes, rows) => {
  const state = newState();
  for (let at = 1; at < 2 * rows; at++) put(state, "key", "v".repeat(valueBytes));
  expect(storedRows(state)).toBe(rows);
});

test.each<[string, (state: StateMachine) => unknown]>([
  ["a get", ({ store }) => store.record("a", store.revision)],
  ["a range", ({ store }) => store.rows.readMany([2, 4, 5, 6], false)],
  ["a previous value", ({ history }) => history.before("b", history.revision)],
  ["the history", ({ history }) => history.changes(4, history.revision, 100, Infinity)],
  ["HashKV", hashOf],
  ["the size of the file", (state) => state.fileBytes],
])("%s includes queued rows", (_, read) => {
  const committed = withQueuedRows();
  committed.flush();
  expect(read(withQueuedRows())).toEqual(read(committed));
});

test("a commit of the journal alone includes queued rows", () => {
  const state = withQueuedRows();
  state.store.journal.commit();
  expect(hashOf(StateMachine.open(state.database))).toEqual(hashOf(withQueuedRows()));
});

test("an insert that fails during a read prevents the commit", () => {
  const state = withQueuedRows();
  spyOn(state.store.journal, "append").mockImplementationOnce(() => {
    throw new Error("out of memory");
  });
  for (const use of [() => hashOf(state), () => state.store.record("a", state.revision), () => state.flush()])
    expect(use).toThrow("out of memory");
  expect(state.journal.flushedIndex).toBe(1);
});

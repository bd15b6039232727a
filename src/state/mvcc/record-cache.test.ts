import { expect, test } from "bun:test";
import { openStateDatabase } from "../../storage/sqlite";
import { StateMachine } from "../state-machine";
import { put, rangeOf } from "../test-support";

test("only the current version of a key stays cached", () => {
  const state = StateMachine.open(openStateDatabase(":memory:"));
  put(state, "a", "first");
  const cached = state.keys.range(rangeOf("a")).records[0]!;
  expect(state.keys.range(rangeOf("a")).records[0]).toBe(cached);
  put(state, "a", "second");
  const previous = state.history.before("a", state.revision)!;
  expect(previous).toEqual(cached);
  expect(previous).not.toBe(cached);
  expect(state.history.before("a", state.revision)).not.toBe(previous);
});

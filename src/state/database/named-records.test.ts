import { expect, test } from "bun:test";
import { recordsLevel } from "../../base/feature-level";
import { openStateDatabase } from "../../storage/sqlite";
import { recordLimits } from "./named-records";
import { StateMachine } from "../state-machine";
import { apply, noteKind } from "../test-support";

function change(
  state: StateMachine,
  name: string,
  more: { value?: string; ifVersion?: bigint },
  kind = noteKind.id,
) {
  const { result } = apply(state, { case: "record", value: { kind, name, ...more } });
  return result.kind === "refused" ? result.name : result.kind === "record" && result.version;
}

test("a guard holds only for the version that was read, also after a deletion and a restart", () => {
  const state = StateMachine.open(openStateDatabase(":memory:"));
  let changes = 0;
  state.onRecordChange(() => changes++);
  expect(change(state, "a", { value: "1", ifVersion: 0n })).toBe(1);
  expect(change(state, "a", { value: "2", ifVersion: 0n })).toBe("recordChanged");
  expect(change(state, "b\0é", { value: "" })).toBe(2);
  expect(change(state, "a", { ifVersion: 1n })).toBe(0);
  expect([changes, state.revision]).toEqual([3, 1]);
  state.flush();
  const again = StateMachine.open(state.database);
  expect(again.namedRecords.list(noteKind)).toEqual([{ name: "b\0é", value: "", version: 2 }]);
  expect(again.featureLevel).toBe(recordsLevel);
  expect(change(again, "a", { value: "3" })).toBe(4);
  expect(change(again, "a", { ifVersion: 1n })).toBe("recordChanged");
});

test("records are limited in size, and in number for each kind", () => {
  const state = StateMachine.open(openStateDatabase(":memory:"));
  expect(change(state, "a", { value: "x".repeat(recordLimits.valueBytes + 1) })).toBe("recordTooLarge");
  expect(change(state, "é".repeat(recordLimits.nameBytes), { value: "" })).toBe("recordTooLarge");
  for (let n = 0; n < recordLimits.perKind; n++) change(state, String(n), { value: "" });
  expect(change(state, "more", { value: "" })).toBe("tooManyRecords");
  expect(change(state, "0", { value: "changed" })).toBeNumber();
  expect(change(state, "more", { value: "" }, "other")).toBeNumber();
});

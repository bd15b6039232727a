import { expect, test } from "bun:test";
import { checksumsOf } from "../../../state/backup-records";
import {
  demotedRules,
  disablesAuthentication,
  isDroppedPassword,
  listsDroppedValue,
  listsEarlierRecipients,
} from "./outdated";
import { formatRules, parseRule, words } from "./test-support";

test.each([
  ["latest", false],
  ["earlier", true],
  ["new", false],
])("the %s recipients are outdated: %p", (recipient, expected) => {
  expect(listsEarlierRecipients([recipient], checksumsOf(["latest", "earlier"]))).toBe(expected);
});

test.each([
  [{ authentication: false }, true, true],
  [{ authentication: false }, false, false],
  [{}, true, false],
])("%j (enabled: %p) disables authentication: %p", (setup, isEnabled, expected) => {
  expect(disablesAuthentication(setup, isEnabled)).toBe(expected);
});

test.each([
  ["a new grant is not outdated", "", "", false],
  ["a dropped grant is outdated", "grant1", "", true],
  ["keelson apply makes a dropped grant current", "grant1", "grant1", false],
])("%s", (_, former, applied, expected) => {
  const baseline = new Map([["a", { id: "a", former: words(former), applied: words(applied) }]]);
  expect(listsDroppedValue(new Map([["a", { id: "a", grants: "grant1" }]]), baseline)).toBe(expected);
});

test.each([
  ["a new password is not outdated", false, false, false],
  ["a dropped password is outdated", true, false, true],
  ["a password that was set again is not outdated", true, true, false],
])("%s", (_, matchesDropped, matchesKnown, expected) => {
  expect(isDroppedPassword({ matchesDropped, matchesKnown })).toBe(expected);
});

test.each([
  ["x:a y:b", ""],
  ["y:b x:a", "x:a y:b"],
  ["y:b", "x:a y:b"],
  ["x:a", ""],
  ["", ""],
])('changing the rules "x:a y:b" to %j reverses %j', (file, pair) => {
  const demoted = [...demotedRules(words("x:a y:b").map(parseRule), words(file).map(parseRule))];
  expect(formatRules(demoted.flatMap(({ rule, overtaking }) => [rule, ...overtaking]))).toBe(pair);
});

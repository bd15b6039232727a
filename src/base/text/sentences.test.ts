import { expect, test } from "bun:test";
import { joinSentences } from "./sentences";

test.each([
  [["etcdserver: no leader", "Try again."], "etcdserver: no leader. Try again."],
  [["The key is empty.", "Enter a key."], "The key is empty. Enter a key."],
  [["Did you mean users?", "Nothing was changed."], "Did you mean users? Nothing was changed."],
  [["no space", undefined, "Nothing was imported."], "no space. Nothing was imported."],
  [["run keelson status", ""], "run keelson status"],
])("%j is joined as %j", (parts, expected) => {
  expect(joinSentences(...parts)).toBe(expected);
});

import { expect, test } from "bun:test";
import { parseCommandLine } from "./parse";

const parse = (value: string) => parseCommandLine([], { KEELSON_HOLD_FEATURE_LEVEL: value });

test.each([
  ["", undefined],
  ["0", undefined],
  ["7", 7],
  ["99", 99],
])("KEELSON_HOLD_FEATURE_LEVEL=%s holds level %p", (value, heldLevel) => {
  expect(parse(value)).toMatchObject({ kind: "server", options: { heldLevel } });
});

test.each([
  ["0.7.0", "use the number that keelson status shows"],
  ["-1", "is not a feature level"],
  ["true", "is not a feature level"],
])("KEELSON_HOLD_FEATURE_LEVEL=%s is refused", (value, advice) => {
  const line = expect.stringMatching(`KEELSON_HOLD_FEATURE_LEVEL.*${advice}`);
  expect(parse(value)).toMatchObject({ kind: "refused", line });
});

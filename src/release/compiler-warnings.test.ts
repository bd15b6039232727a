import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { interpretedPatternFiles, isReviewed } from "./compiler-warnings";

test.each([
  ["TS100058", "/build/src/service/browse/key-search.ts", true],
  ["TS100082", "/build/src/service/browse/key-search.ts", false],
  ["TS100058", "/build/src/command/help.ts", false],
  ["TS100058", "/build/node_modules/elysia/dist/index.mjs", false],
  ["TS100058", "", false],
])("warning %s in %p is accepted: %p", (code, file, accepted) => {
  expect(isReviewed(`${code}: some text`, file)).toBe(accepted);
});

test("every listed file still builds a regular expression", () => {
  const textOf = (path: string) => readFileSync(join(import.meta.dir, "../..", path), "utf8");
  expect(interpretedPatternFiles.filter((path) => !textOf(path).includes("RegExp("))).toEqual([]);
});

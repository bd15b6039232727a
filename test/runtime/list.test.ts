/** Checks that `src/runtime.md`, the tests that it names and the source agree. */
import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { Glob } from "bun";
import { dependencies } from "../../package.json";
import { runtimePaths, testFiles } from "../tools/suites";

const root = join(import.meta.dir, "../..");
const read = (path: string): string => readFileSync(join(root, path), "utf8");
const list = read("src/runtime.md");
const ownTests = "test/runtime/behaviour.test.ts";

const entries = list
  .split(/^- /m)
  .slice(1)
  .map((entry) => {
    const [, file = "", title = ""] = /- Test: `(.+?)`, "(.+)"/.exec(entry) ?? [];
    const sources: string[] = /- Used in: (.+)/.exec(entry)?.[1]?.match(/src\/[\w/.-]+/g) ?? [];
    return { behaviour: entry.split("\n")[0]!, sources, file, title };
  });

function titlesIn(path: string): string[] {
  return Array.from(read(path).matchAll(/\btest(?:\.if\(.*?\))?\(\s*"(.+?)",/g), ([, title]) => title!);
}

test("the list is for the pinned version of Bun", () => {
  expect(list).toContain(`pins Bun ${dependencies.bun}`);
});

test("every listed test also runs on the newest Bun", () => {
  const run = new Set(testFiles("full", ["unit", ...runtimePaths]));
  expect(entries.filter(({ file }) => !run.has(file))).toEqual([]);
});

test("every behaviour names its source files and a test that exists", () => {
  const incomplete = entries.filter(
    ({ sources, file, title }) => sources.length === 0 || file === "" || !titlesIn(file).includes(title),
  );
  expect(incomplete).toEqual([]);
});

test("every test of the runtime's behaviour is listed", () => {
  const listed = entries.filter(({ file }) => file === ownTests).map(({ title }) => title);
  expect(listed.toSorted()).toEqual(titlesIn(ownTests).toSorted());
});

test("every source file that reaches into the runtime's internals is listed", () => {
  const internals =
    /\._(?:handle|parent|\w+State)\b|\.(?:push|unshift|destroySoon) = |\.getSession\(|\bbinding\(|Bun\.gc\(false\)|"bun:jsc"|\/proc\/self\/task|undocumented|not documented/;
  const listed = new Set(entries.flatMap(({ sources }) => sources));
  const found = [...new Glob("src/**/*.{ts,tsx}").scanSync(root)].filter(
    (path) => !/\.test\.tsx?$|\/gen\//.test(path) && internals.test(read(path)),
  );
  expect(found).toContain("src/transport/http/connection/paced-reading.ts");
  expect(found.filter((path) => !listed.has(path))).toEqual([]);
});

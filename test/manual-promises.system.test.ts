/**
 * Every test that a promise of the manual names runs in CI, and so before a change lands. A file can declare different
 * tests at each level, so this check loads the files instead of reading their source.
 */
import { expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { declaredTests } from "./tools/declared-tests";
import { manualPages, pageText, promiseComment } from "./tools/manual";
import { scratchDir } from "./tools/server";
import { testFiles } from "./tools/suites";

/** A promise gives the title as it is in the source, where a table's title has placeholders such as %s or $name. */
function patternOf(title: string): RegExp {
  const fixedParts = title.split(/%[a-z]|\$\{.*?\}|\$\w+/);
  return new RegExp(`^${fixedParts.map((part) => RegExp.escape(part)).join(".*")}$`, "s");
}

test("CI runs the test of every promise, except those that need kubeadm", () => {
  const promises = manualPages
    .flatMap((page) => [...pageText(page).matchAll(promiseComment)])
    .map(([, file, title]) => ({ file: file!, title: title! }))
    .filter(({ file }) => !file.startsWith("test/kubeadm/"));
  expect(promises.length).toBeGreaterThan(50);

  const files = testFiles("ci").filter((file) => promises.some((promise) => promise.file === file));
  const inCi = declaredTests(files, "ci");
  const missing = promises.filter(
    ({ file, title }) => !inCi.some((found) => found.file === file && patternOf(title).test(found.title)),
  );
  expect(missing).toEqual([]);
});

test("a test that exists only at the full level does not count as a test in CI", () => {
  const file = join(scratchDir("levels"), "levels.test.ts");
  writeFileSync(
    file,
    `import { test } from "bun:test";
     import { isFullLevel } from ${JSON.stringify(join(import.meta.dir, "tools/level"))};
     test("short", () => process.exit(1));
     if (isFullLevel) test("long", () => process.exit(1));`,
  );
  expect(declaredTests([file], "ci").map(({ title }) => title)).toEqual(["short"]);
  expect(declaredTests([file], "full").map(({ title }) => title)).toEqual(["short", "long"]);
});

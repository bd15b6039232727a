/**
 * Runs the stories in `testdata/*.txt`. Each step is a command, a line of dashes and the expected output. A referee
 * checks the rules at each step. `REWRITE=1` replaces the expected output by the actual one; check the differences.
 */
import { expect, test } from "bun:test";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { Story } from "./test-support/story";

const folder = join(import.meta.dir, "testdata");

/** Runs a story and returns it with the actual output in place of the expected one. */
function retell(script: string): string {
  const story = new Story();
  const told: string[] = [];
  let inExpectation = false;
  for (const line of script.split("\n")) {
    if (inExpectation && line !== "") continue;
    inExpectation = false;
    if (line === "----") {
      inExpectation = true;
      continue;
    }
    told.push(line);
    if (line !== "" && !line.startsWith("#")) told.push("----", story.run(line));
  }
  return told.join("\n");
}

const files = readdirSync(folder)
  .filter((name) => name.endsWith(".txt"))
  .sort();

for (const name of files) {
  test(`story: ${name.replace(".txt", "").replaceAll("-", " ")}`, () => {
    const path = join(folder, name);
    const script = readFileSync(path, "utf8");
    const told = retell(script);
    if (process.env["REWRITE"] === "1") writeFileSync(path, told);
    else expect(told).toBe(script);
  });
}

test("the story files are found", () => {
  expect(files.length).toBeGreaterThanOrEqual(12);
});

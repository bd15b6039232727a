import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { referencePages } from "./reference";

/** The formatter aligns tables and changes escapes. */
const linesOf = (text: string): string[] =>
  text.replaceAll("\\", "").replace(/ +/g, " ").replace(/-{3,}/g, "---").split("\n");

test("the reference pages are current; otherwise run npm run generate", async () => {
  const pages = await referencePages();
  expect(pages).toHaveLength(2);
  for (const [path, text] of pages) expect(linesOf(readFileSync(path, "utf8"))).toEqual(linesOf(text));
});

/** A member that looks wrong may have the only copy of a write, so no advice discards its data without saying to keep it. */
import { expect, test } from "bun:test";
import { Glob } from "bun";
import { repositoryDir } from "./tools/install";
import { manualPages, pageText } from "./tools/manual";
import { isTestFile } from "./tools/suites";

const discards = new RegExp(
  [
    String.raw`(?<!\b(?:an?|with|is|are|be|have|the) )\bempty (?:\$\{|\x60/|(?:the|its|their|all|any|both)\b[\w ]* (?:director|disk))`,
    String.raw`\b(?:with|that has) (?:--join and )?(?:an )?empty (?:data director|director|--data-dir)`,
    String.raw`\bdelete (?:the|its|all) (?:PersistentVolumeClaim|data volume)`,
    String.raw`\berase (?:the|its) data`,
    String.raw`\bremove this member and add it again`,
  ].join("|"),
  "i",
);
const keeps = /keepData|\bkeep (?:a copy|this directory|their old|the old|the volume)|\bsave it with\b/i;

/** These describe the start of a new member or standby. */
const newDirectories = [
  "to compare, run init with an empty directory",
  "Start the member with an empty data directory. This page",
  "on the new member's machine, with an empty data directory",
  "The old member is removed when ${add} starts",
  "Start a member with an empty data directory, on a different machine",
  "A member with an empty data directory finds its cluster",
];

function carelessIn(path: string, passages: readonly string[]): string[] {
  return passages
    .map((text) => text.replaceAll(/\s+/g, " "))
    .filter((text) => discards.test(text) && !keeps.test(text))
    .filter((text) => !newDirectories.some((known) => text.includes(known)))
    .map((text) => `${path}: ${text.slice(discards.exec(text)!.index).slice(0, 80)}`);
}

/** The code between two semicolons, without comments, and with concatenated strings joined. */
function statementsOf(source: string): string[] {
  return source
    .replaceAll(/^\s*(?:\/\/|\/?\*).*$/gm, "")
    .replaceAll(/["`] \+\s+["`]/g, "")
    .split(/;\n/);
}

test("every message that advises discarding a member's data says to keep a copy", () => {
  const paths = [...new Glob("src/**/*.{ts,tsx}").scanSync(repositoryDir)].filter((one) => !isTestFile(one));
  expect(paths.flatMap((path) => carelessIn(path, statementsOf(pageText(path))))).toEqual([]);
});

test("every paragraph, list item and table row of the manual that advises it does too", () => {
  const passagesOf = (page: string) => pageText(page).split(/\n(?=\n|\||- |\d\. )/);
  expect(manualPages.flatMap((page) => carelessIn(page, passagesOf(page)))).toEqual([]);
});

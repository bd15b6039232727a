/**
 * Reads the README and the manual for tests. These use the code blocks after marks
 * such as `<!-- test: cluster -->`.
 */
import { readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { Glob } from "bun";
import { ensureDebianProgram, repositoryDir, which } from "./install";
import { keelsonCommand, scratchDir } from "./server";

interface MarkedBlock {
  readonly mark: string;
  readonly text: string;
}

/** The paths of all pages but the generated index, relative to the repository. */
export const manualPages: readonly string[] = [
  "README.md",
  ...[...new Glob("web/docs/*.md").scanSync(repositoryDir)]
    .filter((page) => page !== "web/docs/README.md")
    .sort(),
];

export function pageText(page: string): string {
  return readFileSync(join(repositoryDir, page), "utf8");
}

/** Returns the marked code blocks of a text, in order. */
export function blocksIn(text: string): MarkedBlock[] {
  const found = text.matchAll(/^<!-- test: ([^>]+) -->\n\n```\w+\n([\s\S]*?)^```$/gm);
  return Array.from(found, ([, mark = "", block = ""]) => ({ mark, text: block }));
}

/** Returns the marked code blocks of a page, in order. Throws if there is no block after a mark. */
export function markedBlocks(page: string): MarkedBlock[] {
  const text = pageText(page);
  const blocks = blocksIn(text);
  if (blocks.length !== (text.match(/<!-- test:/g) ?? []).length)
    throw new Error(`${page} has a mark without a block`);
  return blocks;
}

/** Returns the only code block with this mark. */
export function manualBlock(mark: string): string {
  const found = manualPages.flatMap(markedBlocks).filter((block) => block.mark === mark);
  if (found.length !== 1) throw new Error(`${found.length} blocks of the manual are marked "${mark}"`);
  return found[0]!.text;
}

const basicTools =
  "base64 bash cat chmod cp curl cut date echo grep head ln ls mkdir mktemp mv rm sed sh sleep tail tr which".split(
    " ",
  );

/** Makes the PATH for blocks: one folder with `keelson` and basic tools, so that a block fails if it needs more. */
export function manualPath(keelson: readonly string[] = keelsonCommand()): string {
  ensureDebianProgram("curl");
  const folder = scratchDir("path");
  for (const tool of basicTools) symlinkSync(which(tool)!, join(folder, tool));
  const program = join(folder, "keelson");
  if (keelson.length === 1) symlinkSync(resolve(keelson[0]!), program);
  else writeFileSync(program, `#!/bin/sh\nexec '${keelson.join("' '")}' "$@"\n`, { mode: 0o755 });
  return folder;
}

/** Makes a folder for the PATH with only jq, which "REST with curl" requires in addition to the basic tools. */
export function jqPath(): string {
  ensureDebianProgram("jq");
  const folder = scratchDir("jq");
  symlinkSync(which("jq")!, join(folder, "jq"));
  return folder;
}

/** Matches the HTML comment that links a guarantee in the manual to its test. Captures the test's file and title. */
export const promiseComment = /<!-- promise: (\S+) "(.*?)" -->/g;

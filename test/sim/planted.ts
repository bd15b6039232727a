/**
 * Plants bugs. Each is a small change of a source file, which is made while the file is loaded, so
 * production code needs no switches for them. The replaced code must occur exactly once in the file, so a
 * bug that no longer fits is noticed.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { plugin } from "bun";
import { type PlantedBug, plantedBugs } from "./planted-bugs";
import { receiptMistakes } from "./planted-receipts";

const root = join(import.meta.dir, "..", "..");

/** Returns the text of a file with the bug. Throws if the code to replace does not occur exactly once. */
export function patched(text: string, { file, find, replace }: PlantedBug["patches"][number]): string {
  const at = text.indexOf(find);
  if (at === -1) throw new Error(`${file} has no ${JSON.stringify(find)} to replace`);
  if (text.includes(find, at + 1)) throw new Error(`${file} has ${JSON.stringify(find)} more than once`);
  return text.slice(0, at) + replace + text.slice(at + find.length);
}

/** Returns the changed texts of all files that a bug affects. */
export function changedFiles(bug: Pick<PlantedBug, "patches">): Map<string, string> {
  const texts = new Map<string, string>();
  for (const patch of bug.patches) {
    const path = join(root, patch.file);
    texts.set(path, patched(texts.get(path) ?? readFileSync(path, "utf8"), patch));
  }
  return texts;
}

/** Returns the changed texts of a bug's files. Throws if there is no such bug, or if it no longer fits. */
export function changesOf(name: string): Map<string, string> {
  const bug = [...plantedBugs, ...receiptMistakes].find((one) => one.name === name);
  if (bug === undefined) throw new Error(`no bug is called ${JSON.stringify(name)}`);
  return changedFiles(bug);
}

/** Plants a bug: from now on its files are loaded with the changed texts. */
export function plant(name: string): void {
  const texts = changesOf(name);
  for (const path of texts.keys())
    if (path in require.cache)
      throw new Error(`${path} is already loaded, so the bug ${name} would have no effect`);
  plugin({
    name: `planted bug: ${name}`,
    setup(build) {
      build.onLoad({ filter: /\/src\/.*\.ts$/ }, ({ path }) => ({
        contents: texts.get(path) ?? readFileSync(path, "utf8"),
        loader: "ts",
      }));
    },
  });
}

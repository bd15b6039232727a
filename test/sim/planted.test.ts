/**
 * Checks that every planted bug can still be inserted into the source code. `bun run sim -- --planted` checks
 * that the simulator finds each of them.
 */
import { expect, test } from "bun:test";
import { changedFiles, patched } from "./planted";
import { plantedBugs } from "./planted-bugs";
import { receiptMistakes } from "./planted-receipts";

test.each([...new Map([...plantedBugs, ...receiptMistakes].map((bug) => [bug.name, bug]))])(
  "the planted bug %s still applies to the source",
  (_name, bug) => {
    const texts = changedFiles(bug);
    expect(texts.size).toBeGreaterThan(0);
    const transpiler = new Bun.Transpiler({ loader: "ts" });
    for (const text of texts.values()) transpiler.transformSync(text);
  },
);

test("the list of bugs loads none of the files that they change", () => {
  const script = `import "./planted"; console.log(JSON.stringify(Object.keys(require.cache)))`;
  const { stdout } = Bun.spawnSync([process.execPath, "--eval", script], { cwd: import.meta.dir });
  const loaded = JSON.parse(stdout.toString()) as string[];
  expect(loaded).toContain(`${import.meta.dir}/planted-bugs.ts`);
  const files = plantedBugs.flatMap(({ patches }) => patches.map(({ file }) => file));
  expect(files.filter((file) => loaded.some((path) => path.endsWith(file)))).toEqual([]);
});

test("a missing or duplicate snippet is detected", () => {
  const patch = { file: "f", find: "a", replace: "b" };
  expect(patched("xay", patch)).toBe("xby");
  expect(() => patched("xy", patch)).toThrow("has no");
  expect(() => patched("aa", patch)).toThrow("more than once");
});

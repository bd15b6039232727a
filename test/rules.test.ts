/** Rules are cited by their ids. Whoever meets one can look it up here, and finds what holds it. */
import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { Glob } from "bun";

const root = join(import.meta.dir, "..");
/** Where each letter's rules stand. */
const homes = {
  R: "src/consensus/rules.md",
  P: "test/check/promises.md",
  E: "src/proto/etcd/contract.md",
  W: "src/watch/rules.md",
  L: "src/member/leases/rules.md",
} as const;

const texts = [...new Glob("{src,test,web}/**/*.{ts,tsx,md}").scanSync(root)]
  .filter((path) => !path.startsWith("src/proto/gen/") && path !== "test/rules.test.ts")
  .map((path) => ({ path, text: readFileSync(join(root, path), "utf8") }));
const isHome = (path: string): boolean => Object.values<string>(homes).includes(path);

const declared = new Set(
  texts
    .filter(({ path }) => isHome(path))
    .flatMap(({ text }) => [...text.matchAll(/^- ([RPEWL]\d+)\./gm)].map(([, id]) => id!)),
);

/** Ids in a text; "R1–R9" names all in between. */
function idsIn(text: string): string[] {
  return [...text.matchAll(/\b([RPEWL])(\d{1,2})(?:(?:–| to )\1(\d{1,2}))?\b/g)].flatMap(
    ([, letter, from, to]) =>
      Array.from(
        { length: Number(to ?? from) - Number(from) + 1 },
        (_, at) => `${letter}${Number(from) + at}`,
      ),
  );
}

test("every rule that is cited is declared", () => {
  const unknown = texts
    .filter(({ path }) => !isHome(path))
    .flatMap(({ path, text }) =>
      idsIn(text)
        .filter((id) => !declared.has(id))
        .map((id) => `${path}: ${id}`),
    );
  expect(declared.size).toBeGreaterThan(90);
  expect(unknown).toEqual([]);
});

const transpiler = new Bun.Transpiler({ loader: "ts" });
const isJudge = (path: string): boolean => /^(?:test\/(?:check|sim)|src\/\w+\/test-support)\//.test(path);

/** The rules that code checks: those in the titles of tests and probes, and at the start of a judge's reports. */
function checkedBy(path: string, text: string): string[] {
  const isTest = path.startsWith("test/") || path.endsWith(".test.ts");
  if (!path.endsWith(".ts") || !(isTest || isJudge(path)) || idsIn(text).length === 0) return [];
  // This removes the comments.
  const code = transpiler.transformSync(text);
  const titles = code.matchAll(/(?:\b(?:test|slowTest|describe)(?:\.\w+\(.*\))?\(\s*|^ +title: )["'`](.+)/gm);
  const reports = isJudge(path) ? code.matchAll(/["'`]([RPEWL]\d+): /g) : [];
  return [...titles, ...reports].flatMap(([, words]) => idsIn(words!));
}

test("a comment does not count as a check", () => {
  const text = `// R1: one leader. test("[R2] old", () => {});
    /** Checks R3. */
    claim(holds, "R4: an entry is missing");
    test("[R5] new", () => {}); // R6`;
  expect(checkedBy("test/sim/judge.ts", text)).toEqual(["R5", "R4"]);
});

test("every rule is named by a test title or by a history checker's report", () => {
  const checked = new Set(texts.flatMap(({ path, text }) => checkedBy(path, text)));
  expect([...declared].filter((id) => !checked.has(id))).toEqual([]);
});

/** Why: whoever clones the repository has nothing but the repository. */
test("nothing refers to texts outside of the repository", () => {
  const outside = /etcd-wire|etcd-operations|style-anchors|design\.md|testing-a-consensus-store/;
  expect(texts.filter(({ text }) => outside.test(text)).map(({ path }) => path)).toEqual([]);
});

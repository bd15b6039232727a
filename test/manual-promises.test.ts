/**
 * A sentence of the manual that promises something about data, secrecy or access names the test that tries to break it,
 * in a comment of the form `<!-- promise: FILE "TITLE" -->` directly after it.
 */
import { expect, test } from "bun:test";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { slugOf } from "../src/console/components/markdown";
import { topicGroups, topics } from "../src/console/manual";
import { repositoryDir } from "./tools/install";
import { pageText, promiseComment } from "./tools/manual";

const promiseWords =
  /\b(?:never|always|(?:is|are) (?:rejected|refused)|safe to|atomically|changes nothing|no data loss|(?:no|nothing)\b[^,]* (?:is|are) lost)\b/i;

interface Sentence {
  /** The anchor of the nearest heading above it. */
  readonly section: string;
  readonly text: string;
  readonly startsItem: boolean;
  readonly namesTest: boolean;
}

/** The sentences of paragraphs, list items and table cells, without their code. */
function sentencesOf(page: string): Sentence[] {
  const text = page
    .replaceAll(/```[\s\S]*?```/g, "")
    .replaceAll(promiseComment, "✓")
    .replaceAll(/<!-- test: .*? -->/g, "")
    .replaceAll(/`[^`]*`/g, "CODE");
  return text.split(/^#+ /m).flatMap((part) => {
    const [heading = "", ...lines] = part.split("\n");
    const blocks = lines.join("\n").split(/\n\n|\||^(?=- |\d+\. )/m);
    return blocks
      .flatMap((block) =>
        block
          .replaceAll(/\s+/g, " ")
          .trim()
          .split(/(?<=[.?]\** |✓ )(?!✓)/),
      )
      .map((sentence) => ({
        section: slugOf(heading),
        text: sentence.trim(),
        startsItem: sentence.startsWith("- "),
        namesTest: sentence.includes("✓"),
      }));
  });
}

const unproven = (page: string): string[] =>
  sentencesOf(page)
    .filter(({ text, namesTest }) => promiseWords.test(text) && !namesTest)
    .map(({ text }) => text);

/** Whether the file has a test with this title that is neither skipped nor left to do. */
function hasTest(source: string, title: string): boolean {
  const at = source.search(
    new RegExp(`\\(\\s*(?:import\\.meta\\.path,\\s*)?["\`]${RegExp.escape(title)}["\`],`),
  );
  const calls =
    source.slice(0, Math.max(at, 0)).match(/^ *(?:test|slowTest|isolatedTest|describe)\b[.\w]*/gm) ?? [];
  return /^ *(?:test|slowTest|isolatedTest)(?:\.concurrent)?(?:\.each|\.skipIf)?$/.test(calls.at(-1) ?? "");
}

/** The other reference pages are generated from the source, or describe earlier releases. */
const pages = topics
  .filter((topic) => topic.name === "special-cases" || !topicGroups["Reference"]!.includes(topic))
  .map(({ name, text }) => ({ name, text: text.source }));
const guarantees = pageText("web/docs/guarantees.md");

test("every test that a promise names exists", () => {
  const named = pages.flatMap(({ text }) => [...text.matchAll(promiseComment)]);
  expect(named).toHaveLength(pages.flatMap(({ text }) => text.match(/<!-- promise/g) ?? []).length);
  const missing = named.filter(
    ([, file, title]) =>
      !/\.test\.tsx?$/.test(file!) ||
      !existsSync(join(repositoryDir, file!)) ||
      !hasTest(pageText(file!), title!),
  );
  expect(missing.map(([comment]) => comment)).toEqual([]);
});

test("every sentence with the words of a promise names a test", () => {
  expect(pages.flatMap(({ name, text }) => unproven(text).map((sentence) => `${name}: ${sentence}`))).toEqual(
    [],
  );
});

test("every item that the Guarantees page lists as a guarantee names a test", () => {
  const items = sentencesOf(guarantees).filter(
    ({ section, startsItem }) => startsItem && section !== "limitations",
  );
  expect(items.length).toBeGreaterThan(15);
  expect(items.filter(({ namesTest }) => !namesTest).map(({ text }) => text)).toEqual([]);
});

test("the Guarantees page links to every other section that makes a promise", () => {
  const links = pages
    .filter(({ name }) => name !== "guarantees")
    .flatMap(({ name, text }) =>
      sentencesOf(text)
        .filter(({ namesTest }) => namesTest)
        .map(({ section }) => `(${name}.md#${section})`),
    );
  expect([...new Set(links)].filter((link) => !guarantees.includes(link))).toEqual([]);
});

test("no comment of a promise starts a line, where it would split its paragraph, or appears in the console", () => {
  expect(pages.filter(({ text }) => /^ *<!-- promise/m.test(text)).map(({ name }) => name)).toEqual([]);
  expect(topics.filter(({ text }) => text.body.text.includes("promise: ")).map(({ name }) => name)).toEqual(
    [],
  );
});

test("a comment counts only for the sentence before it, and a skipped or renamed test does not count", () => {
  const comment = '<!-- promise: a.test.ts "it holds" -->';
  expect(unproven(`# A\n\nIt is never\nlost. ${comment} It is always there. Use \`never\`.`)).toEqual([
    "It is always there.",
  ]);
  const sources = [
    'test("it holds", f)',
    'test.each([1])(\n  "it holds", f)',
    'test.if(false)("it holds", f)',
    'test("it held", f)',
  ];
  expect(sources.map((source) => hasTest(source, "it holds"))).toEqual([true, true, false, false]);
});

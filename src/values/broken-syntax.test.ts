import { expect, test } from "bun:test";
import { brokenSyntax } from "./broken-syntax";

const check = (before: string, after: string | Buffer) =>
  brokenSyntax(Buffer.from(before), Buffer.from(after));

test.each([
  ['{"a": 1}', '{\n  "é": 1,\n  "é2": 500,,\n}', "JSON", 3, 13],
  ["[1]", "a: 1", "JSON", 1, 1],
  ["[1]", "", "JSON", 1, 1],
  ["[1]", Buffer.of(0xff), "JSON", 1, 1],
  ["a: 1\nb: 2\n", "a: 1\nb: c: d\n", "YAML", 2, 4],
  ["a: 1\n", "a: 1\r\nb:\r\n  c: 1\r\n  c: 2\r\n", "YAML", 4, 3],
  ["- a\n", "- a\n---\n- *nowhere\n", "YAML", 3, 3],
  ["a: 1", "a:1", "YAML", 1, 1],
] as const)("changing %j to %j breaks %s at %d:%d", async (before, after, format, line, column) => {
  expect(await check(before, after)).toMatchObject({ format, line, column });
});

test.each([
  ["plain text", "{ plain: : text"],
  ["42", "forty-two"],
  ['"quoted"', '"quoted'],
  ["http://example.test:80", "a: b: c"],
  ['{"a": 1,,}', '{"a": 2,,}'],
  ["a: 1\na: 2\n", "a: ["],
  ['{"a": 1}', "[]"],
  ["a: 1\n", "a: &x {b: 1}\nc: *x\n"],
  ["a: 1\n", '{"a": 1}'],
])("changing %j to %j causes no warning", async (before, after) => {
  expect(await check(before, after)).toBeUndefined();
});

test("large JSON is checked, and YAML beyond the parser's limits is not", async () => {
  const large = JSON.stringify(["x".repeat(1024 ** 2)]);
  expect(await check(large, `${large},`)).toMatchObject({ format: "JSON", column: large.length + 1 });
  expect(await check("a: 1", `a: ${"[".repeat(10_000)}`)).toBeUndefined();
  expect(await check("a: 1", `a: [${"x".repeat(300_000)}`)).toBeUndefined();
});

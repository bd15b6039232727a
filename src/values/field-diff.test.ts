import { expect, test } from "bun:test";
import { fieldChanges, parsedJson } from "./field-diff";

const changes = (a: string, b: string) =>
  fieldChanges(parsedJson(Buffer.from(a)), parsedJson(Buffer.from(b)));

test("order and formatting are ignored, but the last digit of a large id is compared", () => {
  expect(changes('{"a":1,"b":[2]}', '{ "b": [2], "a": 1 }')).toEqual([]);
  expect(changes('{"id":9007199254740993}', '{"id":9007199254740992}')).toEqual([
    { path: "id", before: "9007199254740993", after: "9007199254740992" },
  ]);
});

test("a dot in a name is not a path separator, and deep nesting falls back to a line diff", () => {
  expect(changes('{"a.b":1}', '{"a":{"b":1}}')?.map(({ path }) => path)).toEqual(["a.b", '["a.b"]']);
  expect(changes("[]", "[".repeat(999) + "]".repeat(999))).toBeUndefined();
});

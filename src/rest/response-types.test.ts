/**
 * Planted mistakes that `npm run check` must find. The type check fails if a line after `@ts-expect-error` has no error,
 * so it, and not the test runner, evaluates those lines.
 */
import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { Type } from "@sinclair/typebox";
import { Glob } from "bun";
import { type Answer, json } from "../api/http/answer";
import { byteField } from "../api/http/byte-fields";
import { frameOf, pieceOf, streamedItems } from "./json-pieces";
import { jsonAnswer, noContent, operation } from "./operation";
import { bytesProperties, Decimal, named, oneOf } from "./schemas";

const Item = named("Item", { ...bytesProperties("key", "The key"), note: Type.Optional(Type.String()) });
const List = named("List", { revision: Decimal, state: oneOf(["open", "closed"]), items: Type.Array(Item) });
const route = {
  id: "list",
  method: "GET",
  path: "/list",
  summary: "List",
  memory: "small",
  rules: { permission: "user", learner: "serve" },
  answers: { 200: jsonAnswer("The list.", List), 204: { description: "No list." } },
  examples: [],
} as const;

const list = { revision: 1n, state: "open", items: [] } as const;
const key = Buffer.from("a");
const isSo = Boolean(key.length);

test("a handler's responses must match the schemas of its operation", () => {
  const withItem = <const Value>(item: Value) => json(200, { ...list, items: [item] });
  const misspelled = withItem({ ntoe: "a", key: "a" });
  const withoutBody = { ...route, answers: { 204: route.answers[204] } };
  const accepted = [
    operation({ ...withoutBody, handle: () => noContent }),
    operation({ ...route, handle: () => json(200, list) }),
    operation({ ...route, handle: async () => (isSo ? noContent : withItem({ note: undefined })) }),
    operation({ ...route, handle: () => withItem({ ...byteField("key", key), note: "a" }) }),
  ];
  const rejected = [
    // @ts-expect-error The type is wrong.
    operation({ ...route, handle: () => json(200, { ...list, revision: 1 }) }),
    // @ts-expect-error A bigint is written in decimal, which is wrong for other strings such as IDs.
    operation({ ...route, handle: () => withItem({ note: 1n }) }),
    // @ts-expect-error The word is not one of the schema's.
    operation({ ...route, handle: () => json(200, { ...list, state: "opened" }) }),
    // @ts-expect-error A required field is missing.
    operation({ ...route, handle: () => json(200, { state: "open", items: [] }) }),
    // @ts-expect-error A required field may be undefined.
    operation({ ...route, handle: () => json(200, { ...list, revision: isSo ? 1n : undefined }) }),
    // @ts-expect-error `0 && text` is not a string.
    operation({ ...route, handle: () => withItem({ note: key.length && "a" }) }),
    // @ts-expect-error The field does not exist.
    operation({ ...route, handle: () => json(200, { ...list, more: true }) }),
    // @ts-expect-error An optional field is misspelled.
    operation({ ...route, handle: () => misspelled }),
    // @ts-expect-error It is misspelled in a conditional spread.
    operation({ ...route, handle: () => withItem({ key: "a", ...(isSo && { ntoe: "a" }) }) }),
    // @ts-expect-error It is misspelled in only one of two responses.
    operation({ ...route, handle: async () => (isSo ? misspelled : withItem({ key: "a" })) }),
    // @ts-expect-error The name of a byte field is misspelled.
    operation({ ...route, handle: () => withItem({ ...byteField("kye", key), note: "a" }) }),
    // @ts-expect-error The status is not declared.
    operation({ ...route, handle: () => json(201, list) }),
    // @ts-expect-error The operation declares no body.
    operation({ ...withoutBody, handle: () => json(200, list) }),
    // @ts-expect-error The annotation hides the body.
    operation({ ...route, handle: (): Answer => json(200, list) }),
    // @ts-expect-error The body is text that nothing checks.
    operation({ ...route, handle: () => ({ status: 200, headers: {}, body: "{}" }) as const }),
  ];
  expect(new Set([...accepted, ...rejected].map(({ write }) => write))).toEqual(new Set(["no"]));
});

test("the pieces of a streamed response form its JSON, and must match the schema too", () => {
  const { start, end } = frameOf(List, { revision: 7n, items: streamedItems, state: "open" });
  const items = [pieceOf(Item, { key: "\0" }), pieceOf(Item, { key: "b", note: undefined })];
  expect(start + items.join() + end).toBe(
    '{"revision":"7","items":[{"key":"\\u0000"},{"key":"b"}],"state":"open"}',
  );
  // @ts-expect-error An optional field is misspelled.
  pieceOf(Item, { key: "a", ntoe: "a" });
  // @ts-expect-error A required field is missing.
  frameOf(List, { revision: 7n, items: streamedItems });
});

/** Why: the compiler would then compare the annotation with the schema, and miss a misspelled field in a spread. */
test("no part of a response is annotated with the type of its schema", () => {
  const folder = join(import.meta.dir, "operations");
  const annotation = /(?:\)|const \w+): (?:Promise<)?(?:\w+Json|Static<typeof \w+>)(?:\[\])?>? (?:\{|=)/;
  const files = [...new Glob("**/*.ts").scanSync(folder)];
  expect(files.length).toBeGreaterThan(30);
  expect(files.filter((file) => annotation.test(readFileSync(join(folder, file), "utf8")))).toEqual([]);
});

import { describe, expect, test } from "bun:test";
import * as fc from "fast-check";
import { jsonPieces } from "./json-pieces";

const piecesOf = (text: string): [string, number, string][] =>
  [...jsonPieces(Buffer.from(text), ["keys", "kvs"])].map(({ kind, line, bytes }) => [
    kind,
    line,
    Buffer.from(bytes).toString().trim(),
  ]);

describe("incremental JSON parsing", () => {
  test("items have their line numbers in every list layout", () => {
    expect(piecesOf('{"a":1}\n\n{"b":\n[2]} {"c":3}')).toEqual([
      ["value", 1, '{"a":1}'],
      ["value", 3, '{"b":\n[2]}'],
      ["value", 4, '{"c":3}'],
    ]);
    expect(piecesOf('[{"a":"]"},\n {"keys":[1]}\n]')).toEqual([
      ["item", 1, '{"a":"]"}'],
      ["item", 2, '{"keys":[1]}'],
    ]);
    expect(piecesOf('{"count":"2", "x":{"keys":[0]},\n"kvs" : [\n{"a":1},"b", 3],"more":false}\n')).toEqual([
      ["item", 3, '{"a":1}'],
      ["item", 3, '"b"'],
      ["item", 3, "3"],
      ["around", 1, '{"count":"2", "x":{"keys":[0]},\n"kvs" : [],"more":false}'],
    ]);
    expect(piecesOf('{"key":"keys","value":"x"}')).toHaveLength(1);
  });

  test("a syntax error affects only its own item", () => {
    expect(piecesOf('{"a":1\n{"b":2}\n{"c":"\n{"d":4}')).toEqual([
      ["value", 1, '{"a":1'],
      ["value", 2, '{"b":2}'],
      ["value", 3, '{"c":"'],
      ["value", 4, '{"d":4}'],
    ]);
    // When the end of a list is missing, the last piece is an open bracket, which makes the JSON parser fail.
    expect(piecesOf('[{"a":1},')).toEqual([
      ["item", 1, '{"a":1}'],
      ["value", 1, "["],
    ]);
    expect(piecesOf('}\n{"keys":[1')).toEqual([
      ["value", 1, "}"],
      ["item", 2, "1"],
      ["value", 2, "["],
    ]);
  });

  test("the result matches the parser's, for compact and pretty-printed input", async () => {
    await fc.assert(
      fc.property(fc.array(fc.jsonValue({ maxDepth: 3 })), fc.constantFrom(0, 1), (items, indent) => {
        const parsed = (text: string, kind: string) =>
          piecesOf(text).flatMap((piece) => (piece[0] === kind ? [JSON.parse(piece[2]) as unknown] : []));
        const plain = JSON.parse(JSON.stringify(items)) as unknown;
        expect(parsed(JSON.stringify(items, undefined, indent), "item")).toEqual(plain as unknown[]);
        const around = JSON.stringify({ header: { keys: [1] }, kvs: items, count: 1 }, undefined, indent);
        expect(parsed(around, "item")).toEqual(plain as unknown[]);
        expect(parsed(around, "around")).toEqual([{ header: { keys: [1] }, kvs: [], count: 1 }]);
        const objects = items.map((item) => ({ item }));
        const lines = objects.map((object) => JSON.stringify(object, undefined, indent)).join("\n");
        expect(parsed(lines, "value")).toEqual(JSON.parse(JSON.stringify(objects)) as unknown[]);
      }),
      { numRuns: 500 },
    );
  });
});

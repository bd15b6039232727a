import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { piecesOf } from "../base/text/format";
import { fieldText, plainLine, visible } from "./visible";

test("large and small values are displayed consistently", async () => {
  const part = fc.constantFrom(
    "a",
    "\n",
    "\t",
    "\r",
    "\0",
    "\u202e",
    "é",
    "\u{1f600}",
    "\u00a0",
    "\u200b",
    "<",
    "\ufeff",
  );
  await fc.assert(
    fc.property(fc.array(part, { maxLength: 20 }), (parts) => {
      const value = Buffer.from(parts.join(""));
      expect(visible(value, 1_000)).toEqual({ pieces: piecesOf(value, true), bytes: value.length });
    }),
  );
});

test("characters are not split, and only the start of a large value is converted", () => {
  expect(visible(Buffer.from("aé"), 2)).toEqual({ pieces: [{ text: "a", named: false }], bytes: 1 });
  const text = visible(Buffer.alloc(1024 * 1024, "\u202eabcde"), 64 * 1024);
  expect([text.bytes, text.pieces.length]).toEqual([64 * 1024, 16 * 1024]);
  const binary = visible(Buffer.alloc(1024 * 1024, 0xff), 64 * 1024);
  expect(binary).toEqual({ bytes: 8 * 1024, pieces: piecesOf(Buffer.alloc(8 * 1024, 0xff), true) });
});

test("a line escapes invisible characters, and a field accepts only values that round-trip", () => {
  expect(plainLine(Buffer.from("a\u202eb\0"))).toBe("a⟨U+202E⟩b⟨U+0000⟩");
  expect(plainLine(Buffer.from([0xff, 0x61]))).toBe("⟨FF⟩a");
  expect(plainLine(Buffer.alloc(300, 97), 5)).toBe("aaaaa…");
  expect(fieldText(Buffer.from("a/é b"))).toBe("a/é b");
  expect(fieldText(Buffer.from("a\n"))).toBeUndefined();
  expect(fieldText(Buffer.from([0xff]))).toBeUndefined();
});

import { describe, expect, test } from "bun:test";

import { readSavedText } from "./saved-text";

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);
const utf16 = (text: string, order: "le" | "be"): Buffer => {
  const buffer = Buffer.from(text, "utf16le");
  return order === "le" ? buffer : buffer.swap16();
};

describe("decodes to the same text as a plain file", () => {
  const clean = "name: Köln\ntoken: 😀\n";
  test.each([
    ["a clean file", bytes(clean)],
    ["a byte-order mark", bytes(`\ufeff${clean}`)],
    ["Windows line endings", bytes(clean.replaceAll("\n", "\r\n"))],
    ["classic Mac line endings", bytes(clean.replaceAll("\n", "\r"))],
    ["a DOS end-of-file marker", bytes(`${clean}\u001a`)],
    ["UTF-16LE with a BOM", utf16(`\ufeff${clean}`, "le")],
    ["UTF-16BE with a BOM", utf16(`\ufeff${clean}`, "be")],
    ["UTF-16LE without a BOM", utf16(clean, "le")],
    ["UTF-16BE without a BOM", utf16(clean, "be")],
  ])("%s", (_, saved) => {
    expect(readSavedText(saved)).toBe(clean);
  });
  test("an empty file decodes to an empty string", () => expect(readSavedText(new Uint8Array())).toBe(""));
});

test.each([
  ["only zero bytes", new Uint8Array(512), "contains only zero bytes, possibly after a power failure"],
  ["zero bytes at the end", bytes("a: b\r\nc: d\0\0\0\0"), "line 2 contains zero bytes"],
  ["another control character", bytes("a\rb\rc\u001b[31m"), "line 3 contains the control character U+001B"],
  [
    "Windows-1252",
    Buffer.from("a: b\nname: K\xf6ln", "latin1"),
    "line 2 is not UTF-8, and may use a legacy encoding",
  ],
  ["cut UTF-16", utf16("\ufeffab", "le").subarray(0, 5), "line 1 is not valid UTF-16"],
  ["UTF-32", Buffer.from("n\0\0\0a\0\0\0", "latin1"), "is encoded as UTF-32"],
])("%s is refused with the cause", (_, saved, cause) => {
  expect(() => readSavedText(saved)).toThrow(cause);
});

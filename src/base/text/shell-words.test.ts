import { expect, test } from "bun:test";
import { shellQuoted } from "./shell-words";

test("control characters in a shown argument are escaped", () => {
  expect(["m1", "it's", "", "a\x03\x1b[2J\n'b", "\u202e"].map(shellQuoted)).toEqual([
    "m1",
    String.raw`'it'\''s'`,
    "''",
    String.raw`$'a\x03\x1b[2J\x0a\x27b'`,
    String.raw`$'\xe2\x80\xae'`,
  ]);
});

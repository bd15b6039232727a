import { expect, test } from "bun:test";
import { openPlain, plainKeyId, sealOverheadBytes, sealPlain, sealPlainInto } from "./seal";

test("a sealed payload opens to the same bytes without a copy", () => {
  const sealed = sealPlain(Uint8Array.of(1, 2, 3));
  expect([...sealed]).toEqual([plainKeyId, 1, 2, 3]);
  const opened = openPlain(sealed);
  expect([...opened]).toEqual([1, 2, 3]);
  expect(opened.buffer).toBe(sealed.buffer);
  expect(openPlain(sealPlain(new Uint8Array(0))).length).toBe(0);
});

test("sealing into a buffer writes the same bytes", () => {
  const buffer = new Uint8Array(8).fill(9);
  expect(sealPlainInto(buffer, 2, Uint8Array.of(5, 6))).toBe(4 + sealOverheadBytes);
  expect([...buffer]).toEqual([9, 9, plainKeyId, 5, 6, 9, 9, 9]);
});

test("neither a payload with a key id nor an empty one is mistaken for plaintext", () => {
  expect(() => openPlain(Uint8Array.of(7, 1))).toThrow("found an encryption key ID");
  expect(() => openPlain(new Uint8Array(0))).toThrow("found an encryption key ID");
});

import { expect, test } from "bun:test";
import {
  firstKeyId,
  open,
  openMessage,
  plainKeyId,
  seal,
  SealError,
  sealInto,
  sealMessage,
  sealOverheadBytes,
} from "./seal";

test("a sealed payload opens to the same bytes without a copy", () => {
  const sealed = seal(Uint8Array.of(1, 2, 3));
  expect([...sealed]).toEqual([plainKeyId, 1, 2, 3]);
  const opened = open(sealed);
  expect([...opened]).toEqual([1, 2, 3]);
  expect(opened.buffer).toBe(sealed.buffer);
  expect(open(seal(new Uint8Array(0))).length).toBe(0);
});

test("sealing into a buffer writes exactly what seal would", () => {
  const buffer = new Uint8Array(8).fill(9);
  expect(sealInto(buffer, 2, Uint8Array.of(5, 6))).toBe(4 + sealOverheadBytes);
  expect([...buffer]).toEqual([9, 9, plainKeyId, 5, 6, 9, 9, 9]);
});

test("a message is stored as the first release did it, and one that is sealed with a key is known by its first byte", () => {
  const message = Uint8Array.of(0x0a, 0);
  expect(openMessage(sealMessage(message))).toEqual(message);
  expect(() => openMessage(Uint8Array.of(firstKeyId, 1))).toThrow(
    /sealed with key 128.*start the version that wrote/,
  );
  expect(() => sealMessage(Uint8Array.of(firstKeyId, 1))).toThrow("begins like one that is sealed");
  expect(() => openMessage(new Uint8Array(0))).toThrow(SealError);
});

test("an unknown key id is refused with advice, and so is an empty payload", () => {
  expect(() => open(Uint8Array.of(7, 1))).toThrow(/sealed with key 7.*start the version that wrote/);
  expect(() => open(Uint8Array.of(7, 1))).toThrow(SealError);
  expect(() => open(new Uint8Array(0))).toThrow(SealError);
});

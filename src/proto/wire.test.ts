import { expect, test } from "bun:test";
import { BinaryWriter } from "@bufbuild/protobuf/wire";
import { encodeInt64, readVarint, readVarint64, varintEnd, varintSize, writeVarint } from "./wire";

test("varints equal the library's around every power of two", () => {
  for (let bits = 0; bits < 53; bits++) {
    for (const value of [2 ** bits - 1, 2 ** bits, 2 ** bits + 1]) {
      const bytes = new Uint8Array(varintSize(value));
      expect(writeVarint(bytes, 0, value)).toBe(bytes.length);
      expect(bytes).toEqual(new BinaryWriter().uint64(BigInt(value)).finish());
      expect([varintEnd(bytes, 0), readVarint(bytes, 0, bytes.length)]).toEqual([bytes.length, value]);
    }
  }
});

test("64-bit varints equal the library's, signed and unsigned", () => {
  for (let bits = 0n; bits <= 64n; bits++) {
    for (const near of [-1n, 0n, 1n]) {
      const unsigned = BigInt.asUintN(64, 2n ** bits + near);
      const signed = BigInt.asIntN(64, unsigned);
      const bytes = new BinaryWriter().uint64(unsigned).finish();
      expect([encodeInt64(unsigned), encodeInt64(signed)]).toEqual([bytes, bytes]);
      expect(readVarint64(bytes, 0, bytes.length, "uint64")).toBe(unsigned);
      expect(readVarint64(bytes, 0, bytes.length, "int64")).toBe(signed);
    }
  }
});

test("reading a truncated varint advances past the limit", () => {
  const bytes = Uint8Array.of(0x81, 0x81, 0x01, 0x81);
  expect(varintEnd(bytes, 0, 3)).toBe(3);
  expect(varintEnd(bytes, 0, 2)).toBeGreaterThan(2);
  for (const start of [3, 4, 5]) expect(varintEnd(bytes, start)).toBeGreaterThan(bytes.length);
});

import { expect, test } from "bun:test";
import { BinaryWriter } from "@bufbuild/protobuf/wire";
import { varintSize, writeVarint } from "./wire";

test("varints equal the library's around every power of two", () => {
  for (let bits = 0; bits < 53; bits++) {
    for (const value of [2 ** bits - 1, 2 ** bits, 2 ** bits + 1]) {
      const bytes = new Uint8Array(varintSize(value));
      expect(writeVarint(bytes, 0, value)).toBe(bytes.length);
      expect(bytes).toEqual(new BinaryWriter().uint64(BigInt(value)).finish());
    }
  }
});

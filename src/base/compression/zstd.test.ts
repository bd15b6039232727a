import { expect, test } from "bun:test";
import { compressInThreadPool, decompress } from "./zstd";

const plain = new TextEncoder().encode("managedFields ".repeat(5_000));

test("compressed data is restored only at its recorded size", async () => {
  const compressed = await compressInThreadPool(plain);
  expect(compressed.length).toBeLessThan(plain.length / 10);
  expect(decompress(compressed, plain.length)).toEqual(plain);
  for (const size of [0, 1, plain.length - 1, plain.length + 1]) {
    expect(decompress(compressed, size)).toBeUndefined();
  }
});

test("malformed data is reported, not thrown", async () => {
  const compressed = await compressInThreadPool(plain);
  for (let length = 0; length < compressed.length; length++) {
    expect(decompress(compressed.subarray(0, length), plain.length)).toBeUndefined();
  }
  expect(decompress(plain, plain.length)).toBeUndefined();
});

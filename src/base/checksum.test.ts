import { expect, test } from "bun:test";
import { crc32c, joinCrc32c } from "./checksum";

test("CRC-32C gives the published check values", () => {
  expect(crc32c(Buffer.from("123456789"))).toBe(0xe3069283);
  expect(crc32c(new Uint8Array(0))).toBe(0);
  // Test vectors of RFC 3720, section B.4.
  expect(crc32c(new Uint8Array(32))).toBe(0x8a9136aa);
  expect(crc32c(new Uint8Array(32).fill(0xff))).toBe(0x62a8ab43);
  expect(crc32c(Uint8Array.from({ length: 32 }, (_, i) => i))).toBe(0x46dd794e);
});

test("CRC-32C computed incrementally equals that of the whole input", () => {
  const bytes = Uint8Array.from({ length: 100 }, (_, i) => (i * 37) & 0xff);
  for (let cut = 0; cut <= bytes.length; cut++) {
    expect(crc32c(bytes.subarray(cut), crc32c(bytes.subarray(0, cut)))).toBe(crc32c(bytes));
  }
});

test("the CRC-32C values of separate parts combine into that of the whole input", () => {
  const bytes = Uint8Array.from({ length: 5_000 }, (_, i) => (i * 37) & 0xff);
  for (const cut of [0, 1, 2, 700, 4_096, 4_999, 5_000]) {
    const [first, second] = [bytes.subarray(0, cut), bytes.subarray(cut)];
    expect(joinCrc32c(crc32c(first), crc32c(second), second.length)).toBe(crc32c(bytes));
  }
});

test("long inputs, which are read in words, give the same CRC-32C as their short parts", () => {
  const bytes = Uint8Array.from({ length: 2_100 }, (_, i) => (i * i) >> 3);
  for (let start = 0; start < 16; start++) {
    let crc = 7;
    for (let at = start; at < bytes.length; at += 100) crc = crc32c(bytes.subarray(at, at + 100), crc);
    expect(crc32c(bytes.subarray(start), 7)).toBe(crc);
  }
});

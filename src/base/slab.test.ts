import { expect, test } from "bun:test";
import { Slab } from "./slab";

test("arrays of any size never overlap, and most small ones share a buffer", () => {
  const slab = new Slab();
  const lengths = Array.from({ length: 250 }, (_, at) => (at % 50 === 0 ? 200_000 : (at * 977) % 17_000));
  const arrays = lengths.map((length, at) => slab.take(length).fill(at));
  for (const [at, bytes] of arrays.entries()) expect(bytes).toEqual(new Uint8Array(lengths[at]!).fill(at));
  expect(new Set(arrays.map(({ buffer }) => buffer)).size).toBeLessThan(50);
});

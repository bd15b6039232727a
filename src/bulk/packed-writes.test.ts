import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { PackedWrites } from "./packed-writes";

test("writes come back as they were added, and `bytes` covers them", async () => {
  const key = fc.uint8Array({ minLength: 1 });
  const number = fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n });
  const long = fc.nat(40_000).map((length) => new Uint8Array(length).fill(length));
  const write = fc.record(
    {
      key,
      value: fc.oneof(fc.constant(undefined), fc.uint8Array(), long),
      base: fc.option(number, { nil: undefined }),
      lease: number,
      source: fc.record({ key, base: number }),
    },
    { requiredKeys: ["key", "value", "base"] },
  );
  await fc.assert(
    fc.property(fc.array(write, { maxLength: 60, size: "max" }), (writes) => {
      const packed = new PackedWrites();
      for (const one of writes) packed.push(one);
      expect([...packed]).toEqual(writes);
      expect([packed.at(-1), packed.at(writes.length)]).toEqual([writes.at(-1), undefined]);
      const bytes = writes.reduce((sum, one) => sum + one.key.length + (one.value?.length ?? 0), 0);
      expect(packed.bytes).toBeWithin(bytes, 3 * bytes + 300 * writes.length + 1);
    }),
    { seed: 1, numRuns: 50 },
  );
});

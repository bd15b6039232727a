import { expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import * as fc from "fast-check";
import { compress, decompress, Dictionary, dictionaryBytesMax, emptyDictionary, plainBytesMax } from "./lz77";

const numRuns = Number(process.env.KEELSON_MODEL_RUNS ?? 300);

/** Values and dictionaries are built from the same few pieces, so that all kinds of matches occur. */
const related = fc
  .array(
    fc.oneof(
      fc.uint8Array({ minLength: 1, maxLength: 90, size: "max" }),
      fc
        .array(fc.constantFrom(..."0123456789abcdef".repeat(20), ..."/:`gA\xb0\xe1"), {
          maxLength: 90,
          size: "max",
        })
        .map((digits) => Buffer.from(digits.join(""), "latin1")),
      fc
        .tuple(fc.uint8Array({ minLength: 1, maxLength: 5 }), fc.nat(700))
        .map(([pattern, length]) => Buffer.alloc(length, pattern)),
    ),
    { minLength: 1, maxLength: 8 },
  )
  .chain((pieces) => {
    const joined = fc.array(fc.constantFrom(...pieces), { maxLength: 20 }).map((list) => Buffer.concat(list));
    return fc.tuple(joined, joined, fc.boolean(), fc.array(fc.nat(), { maxLength: 6 }));
  })
  .map(([content, other, isCopy, changes]) => {
    const value = Uint8Array.from(isCopy ? content : other);
    for (const at of changes) if (value.length > 0) value[at % value.length]! ^= 0x55;
    return { dictionary: new Dictionary(content), value };
  });

function compressed(value: Uint8Array, dictionary = emptyDictionary): Uint8Array {
  return compress(value, 0, value.length, dictionary, Infinity)!.slice();
}

test("any slice of a value round-trips, and its compressed form is independent of earlier calls", async () => {
  await fc.assert(
    fc.property(related, fc.nat(40), fc.nat(40), ({ dictionary, value }, head, tail) => {
      const from = Math.min(head, value.length);
      const to = Math.max(from, value.length - tail);
      const bytes = compress(value, from, to, dictionary, Infinity)!.slice();
      expect(decompress(bytes, 0, dictionary, to - from)).toEqual(value.subarray(from, to));
      expect(compressed(value.slice(from, to), dictionary)).toEqual(bytes);
    }),
    { numRuns },
  );
});

test("damaged input yields nothing or exactly the recorded length, and no bytes of other values", async () => {
  const other = new Uint8Array(20_000).fill(0xfe);
  await fc.assert(
    fc.property(related, fc.nat(), fc.nat(253), fc.nat(3), ({ dictionary, value }, at, byte, cut) => {
      const whole = compressed(value, dictionary);
      const bytes = whole.slice(0, whole.length - cut);
      bytes[at % whole.length] = byte;
      const [first, second] = [other, other.map(() => 1)].map((filler) => {
        decompress(compressed(filler), 0, emptyDictionary, filler.length);
        return decompress(bytes, 0, dictionary, value.length)?.slice();
      });
      expect(first?.length ?? value.length).toBe(value.length);
      expect(first).toEqual(second);
    }),
    { numRuns },
  );
});

test("a wrong recorded length is rejected", () => {
  const bytes = compressed(new Uint8Array(100_000));
  for (const length of [0, 99_999, 100_001, -1, NaN, plainBytesMax + 1])
    expect(decompress(bytes, 0, emptyDictionary, length)).toBeUndefined();
});

test("works at the limits of value, distance and dictionary", () => {
  const content = randomBytes(dictionaryBytesMax);
  const dictionary = new Dictionary(content);
  const values = [
    new Uint8Array(plainBytesMax),
    Buffer.from(randomBytes(10_001).toHex()),
    Buffer.concat([content.subarray(-300), content, content.subarray(-9)]),
    ...[65_535, 65_536].map((distance) => Buffer.alloc(3 * distance, randomBytes(distance).fill(7, 0, 12))),
    Buffer.concat([randomBytes(plainBytesMax - 200_000), new Uint8Array(200_000)]),
  ];
  for (const value of values) {
    const back = decompress(compressed(value, dictionary), 0, dictionary, value.length)!;
    expect(Buffer.compare(back, value)).toBe(0);
  }
  expect(compress(new Uint8Array(plainBytesMax + 1), 0, 100, dictionary, Infinity)).toBeUndefined();
});

test("gives up on random bytes", () => {
  expect(compress(randomBytes(4_096), 0, 4_096, emptyDictionary, 4_000)).toBeUndefined();
});

test("reads the stored format", () => {
  const bytes = Uint8Array.of(
    0x41,
    0x3c,
    0,
    2,
    0,
    0x81,
    0x2d,
    0,
    0x00,
    1,
    2,
    0,
    0xc1,
    0x3e,
    1,
    0xa0,
    0xb1,
    0xe8,
    0xf9,
    0xc0,
  );
  const plain = decompress(bytes, 0, new Dictionary(Buffer.from("0123456789ab")), 24)!;
  expect(Buffer.from(plain).toString()).toBe("<2345-789a9a9a9>0189abef");
});

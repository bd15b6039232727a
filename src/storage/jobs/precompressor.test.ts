import { expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { decompress, Dictionary, emptyDictionary } from "../../base/compression/lz77";
import { SeededRng } from "../../base/rng";
import { writeValueField } from "../../state/mvcc/record";
import { type CompressionQueue, drain } from "./compression-queue";
import { WorkerPrecompressor } from "./precompressor";

const textOf = (number: number, bytes: number) => Buffer.alloc(bytes, `value ${number} and more; `);

function expectField(result: Uint8Array, value: Uint8Array, dictionary: Dictionary): void {
  const field = new Uint8Array(value.length + 4);
  const length = writeValueField(field, 0, value);
  expect(Buffer.compare(decompress(result, 0, dictionary, length)!, field.subarray(0, length))).toBe(0);
}

/** A precompressor whose thread works only when `work` is called. */
async function setUp() {
  let queue!: CompressionQueue;
  const precompressor = new WorkerPrecompressor((given) => ((queue = given), { wake() {}, stop() {} }));
  precompressor.offer(0, textOf(0, 2_000), emptyDictionary);
  await Promise.resolve();
  const dictionaries: Dictionary[] = [];
  return { precompressor, work: () => drain(queue, dictionaries) };
}

test("a result is given only for the same bytes and dictionary, once, and only if it is ready", async () => {
  const { precompressor, work } = await setUp();
  const random = randomBytes(2_000);
  for (const value of [textOf(1, 2_000), textOf(2, 2_000), random])
    precompressor.offer(1, value, emptyDictionary);
  work();
  precompressor.offer(2, textOf(3, 2_000), emptyDictionary);
  expect(precompressor.take(textOf(9, 2_000), emptyDictionary)).toBeUndefined();
  expect(precompressor.take(textOf(1, 2_000), new Dictionary(random))).toBeUndefined();
  expectField(
    precompressor.take(textOf(2, 2_000), emptyDictionary) as Uint8Array,
    textOf(2, 2_000),
    emptyDictionary,
  );
  expect(precompressor.take(textOf(2, 2_000), emptyDictionary)).toBeUndefined();
  expect(precompressor.take(random, emptyDictionary)).toBe("incompressible");
  expect(precompressor.take(textOf(3, 2_000), emptyDictionary)).toBeUndefined();
});

test("results stay correct while the queue wraps, overflows and changes dictionaries", async () => {
  const { precompressor, work } = await setUp();
  const rng = new SeededRng(5);
  const dictionaries = Array.from({ length: 40 }, (_, i) => new Dictionary(textOf(i, 100 * i)));
  const waiting: { index: number; value: Uint8Array; dictionary: Dictionary }[] = [];
  const seen = { hits: 0, misses: 0 };
  for (let round = 0, index = 0; round < 60; round++) {
    const bytesMax = [50, 20_000, 250_000][round % 3]!;
    for (let left = rng.below(bytesMax === 50 ? 3_000 : 40); left > 0; left--) {
      const [value, dictionary] = [
        textOf(++index, 200 + rng.below(bytesMax)),
        dictionaries[rng.below((round % 40) + 1)]!,
      ];
      waiting.push({ index, value, dictionary });
      precompressor.offer(index, value, dictionary);
    }
    if (rng.below(4) > 0) work();
    for (const { index, value, dictionary } of waiting.splice(0, waiting.length - rng.below(10))) {
      const result = rng.below(10) === 0 ? undefined : precompressor.take(value, dictionary);
      seen[result === undefined ? "misses" : "hits"]++;
      if (result !== undefined) expectField(result as Uint8Array, value, dictionary);
      if (rng.below(2) === 0) precompressor.forget(index);
    }
  }
  expect(Math.min(seen.hits, seen.misses)).toBeGreaterThan(2_000);
});

test("the Worker compresses the submitted values", async () => {
  const precompressor = new WorkerPrecompressor();
  const dictionary = new Dictionary(textOf(1, 500));
  let result;
  for (const value = textOf(1, 4_000); result === undefined; result = precompressor.take(value, dictionary)) {
    precompressor.offer(1, value, dictionary);
    await Bun.sleep(20);
  }
  precompressor.stop();
  expectField(result as Uint8Array, textOf(1, 4_000), dictionary);
});

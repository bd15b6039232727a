import { expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { EntryCompressor } from "./entry-compressor";
import { compressInThreadPool } from "./zstd";

function setUp(isEnabled = true) {
  const calls: number[] = [];
  const compress = (bytes: Uint8Array) => (calls.push(bytes.length), compressInThreadPool(bytes));
  return { calls, compressor: new EntryCompressor(compress, isEnabled) };
}

const entriesOf = (sizes: readonly number[], term = 1) =>
  sizes.map((size) => ({ term, data: new Uint8Array(size) }));

test("nothing is compressed in small batches, or while compression is off", () => {
  expect(setUp().compressor.runsOf(entriesOf([20_000, 300]))).toBeUndefined();
  expect(setUp(false).compressor.runsOf(entriesOf([200_000]))).toBeUndefined();
});

test("a run ends at a large entry, a new term and its size limit", () => {
  const { compressor, calls } = setUp();
  const entries = [...entriesOf([100, 70_000, 50_000, 50_000, 40_000]), ...entriesOf([33_000], 2)];
  expect(compressor.runsOf(entries)!.map(({ payloads }) => payloads.length)).toEqual([1, 1, 2, 1, 1]);
  expect(calls).toEqual([70_000, 100_000, 40_000, 33_000]);
});

test("a run is compressed once, and not reused for other entries with the same start", () => {
  const { compressor, calls } = setUp();
  const entries = entriesOf([20_000, 20_000, 20_000]);
  expect(compressor.runsOf([...entries])![0]).toBe(compressor.runsOf(entries)![0]!);
  compressor.runsOf(entries.slice(0, 2));
  compressor.runsOf([entries[0]!, ...entriesOf([21_000])]);
  expect(calls).toEqual([60_000, 40_000, 41_000]);
});

test("incompressible data is retried with backoff until a run compresses", async () => {
  const { compressor, calls } = setUp();
  const random = randomBytes(40_000);
  for (let i = 0; i < 100; i++) await compressor.runsOf([{ term: 1, data: random.subarray() }])?.[0]!.busy;
  expect(calls).toHaveLength(8);
  for (let i = 0; i < 32; i++) await compressor.runsOf(entriesOf([40_000]))?.[0]!.busy;
  expect(compressor.runsOf(entriesOf([40_000, 100_000]))!.map(({ busy }) => busy !== undefined)).toEqual([
    true,
    true,
  ]);
});

test("a failed compression leaves the run uncompressed", async () => {
  const compressor = new EntryCompressor(() => Promise.reject(new RangeError("Out of memory")), true);
  const run = compressor.runsOf(entriesOf([40_000]))![0]!;
  await run.busy;
  expect([run.busy, run.compressed]).toEqual([undefined, undefined]);
});

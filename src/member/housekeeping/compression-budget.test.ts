import { expect, test } from "bun:test";
import { EntryCompressor } from "../../base/compression/entry-compressor";
import { compressInThreadPool } from "../../base/compression/zstd";
import { CompressionBudget } from "./compression-budget";

const bulkLoad = { busyShare: 1, entryBytes: 128 * 1024, logSizeBytes: 1e8, spareBytes: 1e10 };
type Facts = Partial<typeof bulkLoad>;

/** Logs one entry in each tick. Returns whether a large entry is compressed afterwards. */
function compressesAfter(ticks: Facts[]): boolean {
  let facts = bulkLoad;
  const totals = { ticks: 0, busyMs: 0, bytes: 0 };
  const compressor = new EntryCompressor(compressInThreadPool, true);
  const budget = new CompressionBudget({
    options: {},
    clock: { monotonicMs: () => 100 * totals.ticks, processorBusyMs: () => totals.busyMs },
    compressor,
    lastIndex: () => totals.ticks,
    loggedBytes: () => totals.bytes,
    logSizeBytes: () => facts.logSizeBytes,
    hasSpareBytes: (bytes) => bytes <= facts.spareBytes,
  });
  for (const changes of ticks) {
    facts = { ...bulkLoad, ...changes };
    totals.ticks++;
    totals.busyMs += 100 * facts.busyShare;
    totals.bytes += facts.entryBytes;
    budget.tick();
  }
  return compressor.runsOf([{ term: 1, data: new Uint8Array(100_000) }]) !== undefined;
}

test("a bulk load suspends compression once it saturates the event loop, and a short wait does not resume it", () => {
  expect(compressesAfter([{}, { busyShare: 0.7 }])).toBe(true);
  expect(compressesAfter([{}, {}, { busyShare: 0.7 }])).toBe(false);
});

test.each<[string, Facts]>([
  ["a control plane's entries", { entryBytes: 5_000 }],
  ["a member that waits for its disk", { busyShare: 0.4 }],
  ["a disk that is short of space", { spareBytes: 1e8 }],
  ["a long log", { logSizeBytes: 6e8 }],
])("compression resumes for %s", (_, facts) => {
  expect(compressesAfter([{}, {}, facts])).toBe(true);
});

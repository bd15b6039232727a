import { expect, test } from "bun:test";
import { receiptsLevel } from "../../base/feature-level";
import { RecordedReceipts, receiptsIntervalMs } from "./receipts";

test("a member that catches up across a record gets its receipt at once", () => {
  let [nowMs, isConnected, returningIndex, records] = [0, false, 1, 0];
  const namedRecords = { versionOf: () => 0, changeOf: () => ({}) };
  const state = { featureLevel: receiptsLevel, appliedIndex: 1, appliedTerm: 1, namedRecords };
  const receipts = new RecordedReceipts({
    self: 1n,
    state,
    clock: { monotonicMs: () => nowMs },
    peers: { activeSinceMs: (id: bigint) => (id === 3n && !isConnected ? undefined : 0) },
    raft: {
      briefStatus: () => ({ role: "leader", term: 1, configuration: { voters: [1n, 2n, 3n] } }),
      newestReceipts: () =>
        new Map(
          [1n, 2n, 3n].map((id) => [id, { index: id === 3n ? returningIndex : state.appliedIndex, term: 1 }]),
        ),
    },
    proposeQuietly: async () => void records++,
    intervalMs: receiptsIntervalMs,
  } as unknown as ConstructorParameters<typeof RecordedReceipts>[0]);
  const recordsAfter = (durationMs: number): number => {
    nowMs += durationMs;
    state.appliedIndex += 100;
    receipts.applied();
    receipts.check();
    return records;
  };
  expect(recordsAfter(receiptsIntervalMs)).toBe(1);
  isConnected = true;
  expect(recordsAfter(receiptsIntervalMs)).toBe(2);
  returningIndex = state.appliedIndex + 1;
  expect([recordsAfter(1), recordsAfter(1)]).toEqual([3, 3]);
});

import { expect, test } from "bun:test";
import { VirtualClock } from "../../../test/sim/clock";
import type { Raft } from "../../consensus/raft";
import type { Entry } from "../../consensus/types";
import { catchUpPieceBytes, snapshotBytesPerSecondMin } from "../../base/limits";
import { OlderEntries } from "./older-entries";

const entryBytes = 16 * 1024;
const lastIndex = 1_000_000;

/** Creates a log of equal entries, and a follower that requests the next range as soon as it gets one. */
function setUp(forApply = false, { areWritesDelayed = true } = {}) {
  const clock = new VirtualClock();
  const data = new Uint8Array(entryBytes);
  let commit = lastIndex;
  let firstIndex = 1;
  const gone: number[] = [];
  let supplied = 0;
  let largest = 0;
  let scheduled = false;
  const turn = (): void => {
    scheduled = false;
    older.supply();
  };
  const wake = (): void => {
    if (scheduled) return;
    scheduled = true;
    clock.defer(turn);
  };
  const ask = (low: number): void => older.wanted([{ low, high: lastIndex, bytesMax: 1024 ** 2, forApply }]);
  const older = new OlderEntries(
    {
      supplyEntries(low: number, entries: readonly Entry[]) {
        if (entries.length === 0) {
          gone.push(low);
          return;
        }
        const bytes = entries.length * entryBytes;
        supplied += bytes;
        largest = Math.max(largest, bytes);
        ask(low + entries.length);
      },
      status: () =>
        ({ commit, lastIndex, applied: lastIndex - (areWritesDelayed ? 1 : 0) }) as ReturnType<
          Raft["status"]
        >,
    },
    {
      get firstIndex() {
        return firstIndex;
      },
      read(low: number, _high: number, bytesMax: number) {
        expect(low).toBeGreaterThanOrEqual(firstIndex);
        return Array.from({ length: Math.max(1, Math.floor(bytesMax / entryBytes)) }, (_, i): Entry => ({
          index: low + i,
          term: 1,
          kind: "command",
          data,
        }));
      },
    },
    clock,
    wake,
  );
  clock.run(1_000);
  return {
    clock,
    older,
    begin() {
      older.committed();
      ask(1);
      wake();
    },
    wake,
    stall: () => (commit = lastIndex - 1),
    cut: () => (firstIndex = lastIndex),
    gone,
    largest: () => largest,
    /** Lets time pass, and returns the number of bytes supplied meanwhile. */
    in(ms: number): number {
      const before = supplied;
      clock.run(ms);
      return supplied - before;
    },
  };
}

test("followers get older entries in small pieces, and at the lowest rate while writes are delayed", () => {
  const { begin, in: suppliedIn, largest } = setUp();
  begin();
  suppliedIn(1_000);
  const bytes = suppliedIn(10_000) / 10;
  expect(bytes).toBeGreaterThan(0.9 * snapshotBytesPerSecondMin);
  expect(bytes).toBeLessThan(1.1 * snapshotBytesPerSecondMin);
  expect(largest()).toBeLessThanOrEqual(catchUpPieceBytes);
});

test("followers catch up however fast the log grows", () => {
  const { begin, older, wake, in: suppliedIn } = setUp();
  begin();
  let bytes = 0;
  const loggedPerTurn = 64 * 1024;
  for (let i = 0; i < 1_000; i++) {
    older.logged(loggedPerTurn);
    wake();
    bytes += suppliedIn(1);
  }
  expect(bytes).toBeGreaterThan(1.9 * 1_000 * loggedPerTurn);
});

test("the rate grows while writes are not delayed", () => {
  const { begin, in: suppliedIn } = setUp(false, { areWritesDelayed: false });
  begin();
  suppliedIn(3_000);
  expect(suppliedIn(1_000)).toBeGreaterThan(5 * snapshotBytesPerSecondMin);
});

test.each([
  [1, 8 * 1024 ** 2, 40],
  [3, 200 * 1024, 1],
])(
  "%d followers catch up with a log that grows by %d bytes every %d ms",
  (followers, batchBytes, everyMs) => {
    const { begin, older, wake, in: suppliedIn } = setUp();
    for (let i = 0; i < followers; i++) begin();
    let [logged, supplied] = [0, 0];
    for (let ms = 0; ms < 400; ms += everyMs) {
      older.logged(batchBytes);
      logged += batchBytes;
      wake();
      supplied += suppliedIn(everyMs);
    }
    expect(supplied / followers).toBeGreaterThan(1.9 * logged);
  },
);

test("catch-up is not throttled if commits depend on the lagging follower", () => {
  const { begin, stall, in: suppliedIn } = setUp();
  begin();
  suppliedIn(200);
  stall();
  // The limit ends at the next attempt. From then on the follower gets entries as fast as it asks for them.
  suppliedIn(150);
  expect(suppliedIn(10)).toBeGreaterThan(100 * ((10 * snapshotBytesPerSecondMin) / 1_000));
});

test("entries read for apply are never throttled", () => {
  const { begin, in: suppliedIn } = setUp(true);
  begin();
  expect(suppliedIn(10)).toBeGreaterThan(100 * ((10 * snapshotBytesPerSecondMin) / 1_000));
});

test("a range truncated while its read was queued is reported as unavailable to the follower", () => {
  const { begin, cut, gone, in: suppliedIn } = setUp();
  begin();
  suppliedIn(1_000);
  cut();
  expect(suppliedIn(1_000)).toBe(0);
  expect(gone).toHaveLength(1);
});

test("entries requested for apply are not read once a snapshot replaces them (simulator, seed 40194)", () => {
  const { older, wake, begin, cut, gone, in: suppliedIn } = setUp(true);
  begin();
  older.replaced();
  cut();
  wake();
  expect(suppliedIn(100)).toBe(0);
  expect(gone).toEqual([]);
});

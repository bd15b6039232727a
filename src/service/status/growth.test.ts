import { expect, test } from "bun:test";
import { fullIn, growthOf, HistoryShare } from "./growth";

const mib = 1024 ** 2;

/** The growth in MiB a minute, and its span in minutes, after `minutes` with these sizes in MiB. */
function growth(minutes: number, sizeAt: (minute: number) => number): [number, number] | undefined {
  const sizes = Array.from({ length: minutes * 12 + 1 }, (_, step) => sizeAt(step / 12) * mib);
  const found = growthOf([null, null, ...sizes], 5_000);
  return found && [Math.round((10 * found.bytesPerDay) / mib / 1_440) / 10, found.spanMs / 60_000];
}

test("growth is not reported in the first minute, and immediately afterwards", () => {
  expect([growthOf([null], 5_000), growth(0.5, (minute) => 20 * minute)]).toEqual([undefined, undefined]);
  expect(growth(1, (minute) => 20 * minute)).toEqual([20, 1]);
  expect(growth(59, () => 5)).toEqual([0, 55]);
});

test("a finished import does not count as growth", () => {
  const sizeAt = (minute: number) => (minute < 2 ? 47.5 * minute : 95 + 3.1 * (minute - 2));
  expect([growth(5, sizeAt), growth(20, sizeAt)]).toEqual([
    [3.1, 2],
    [3.1, 10],
  ]);
  const full = fullIn({
    databaseBytes: 151 * mib,
    quotaBytes: 2_048 * mib,
    growthBytesPerDay: 3.1 * mib * 1_440,
  });
  expect(Math.round(full!.ms / 3_600_000)).toBe(10);
});

test("periodic compaction is taken into account, but not a one-off or discontinued one", () => {
  const saw = (minute: number) => 100 + 10 * (minute % 5) + minute / 2;
  expect(growth(18, saw)).toEqual([0.5, 5]);
  expect(growth(8, saw)).toEqual([10.5, 2]);
  expect(growth(30, (minute) => (minute < 15 ? saw(minute) : saw(15) + 10 * (minute - 15)))).toEqual([
    10, 10,
  ]);
});

test("the disk may be full before the quota", () => {
  expect(fullIn({ databaseBytes: 1, quotaBytes: 100, diskFreeBytes: 10, growthBytesPerDay: 10 })).toEqual({
    ms: 86_400_000,
    limit: "disk",
  });
  expect(fullIn({ databaseBytes: 1, quotaBytes: 100 })).toBeUndefined();
  expect(fullIn({ databaseBytes: 101, quotaBytes: 100 })).toEqual({ ms: 0, limit: "quota" });
});

test("history that automatic compaction will remove does not count toward a later forecast", () => {
  const hourMs = 3_600_000;
  const growth = { bytesPerDay: 240, spanMs: 600_000 };
  const hoursLeft = (
    keyShare: number,
    quotaBytes: number,
    auto: Parameters<HistoryShare["lastingGrowth"]>[1],
  ) => {
    const share = new HistoryShare();
    for (let minute = 0; minute <= 90; minute++)
      share.add(minute * 60_000, minute * 10, {
        bytes: minute * keyShare,
        historyBytes: minute * (1 - keyShare),
      });
    const lastingGrowth = share.lastingGrowth(growth, auto);
    const full = fullIn({
      databaseBytes: 0,
      quotaBytes,
      growthBytesPerDay: growth.bytesPerDay,
      lastingGrowth,
    });
    return full && Math.round(full.ms / hourMs);
  };
  const hourly = { mode: "periodic", periodMs: hourMs } as const;
  expect(hoursLeft(0, 1_000, undefined)).toBe(100);
  expect(hoursLeft(0, 1_000, hourly)).toBeUndefined();
  expect(hoursLeft(0, 1_000, { mode: "revision", retainedRevisions: 600 })).toBeUndefined();
  expect(hoursLeft(0.5, 1_000, hourly)).toBe(2 + 2 * 98);
  expect(hoursLeft(1, 1_000, hourly)).toBe(100);
  // The database is full before the first compaction.
  expect(hoursLeft(0, 10, hourly)).toBe(1);
  expect(hoursLeft(0, 1_000, { mode: "revision", retainedRevisions: 600_000 })).toBe(100);
});

import { expect, test } from "bun:test";
import { VirtualClock } from "../../../test/sim/clock";
import { snapshotBytesPerSecondMin, snapshotPieceBytes } from "../../base/limits";
import { TransferRate } from "./transfer-rate";

interface Conditions {
  readonly snapshotBytes?: number;
  readonly linkBytesPerSecond?: number;
  /** How long a write takes at this rate. */
  readonly writeMs: (bytesPerSecond: number) => number;
}

/** Sends for eight seconds beside 200 writes per second. Returns the rate reached, as a multiple of the lowest. */
function speedUp({ snapshotBytes = 1e9, linkBytesPerSecond = 1e9, writeMs }: Conditions): number {
  const clock = new VirtualClock();
  let [lastIndex, appliedIndex] = [0, 0];
  const rate = new TransferRate({ clock, lastIndex: () => lastIndex, appliedIndex: () => appliedIndex });
  const write = (): void => {
    const index = ++lastIndex;
    clock.after(writeMs(rate.bytesPerSecond), () => (appliedIndex = Math.max(appliedIndex, index)));
    clock.after(5, write);
  };
  const send = (): void => {
    const pieceBytes = 8 * snapshotPieceBytes;
    void rate.take(1n, pieceBytes).then(() => clock.after((1_000 * pieceBytes) / linkBytesPerSecond, send));
  };
  rate.reset(snapshotBytes);
  write();
  send();
  clock.run(8_000);
  return rate.bytesPerSecond / snapshotBytesPerSecondMin;
}

test("the rate grows to the link's capacity", () => {
  expect(speedUp({ linkBytesPerSecond: 10 * snapshotBytesPerSecondMin, writeMs: () => 2 })).toBeWithin(9, 12);
});

test("the rate stops growing when write latency rises", () => {
  const writeMs = (bytesPerSecond: number) => (bytesPerSecond > 5 * snapshotBytesPerSecondMin ? 40 : 2);
  expect(speedUp({ writeMs })).toBeWithin(2, 5.5);
});

test("writes that are slow anyway, as between regions, do not hold the rate down", () => {
  expect(speedUp({ writeMs: () => 60 })).toBeGreaterThan(20);
});

test.each([
  [1e9, 1],
  [100e9, 3],
])(
  "a snapshot of %d bytes gets at least %d times the minimum rate, regardless of write latency",
  (snapshotBytes, factor) => {
    const writeMs = (bytesPerSecond: number) => (bytesPerSecond > snapshotBytesPerSecondMin ? 1_000 : 2);
    expect(speedUp({ snapshotBytes, writeMs })).toBeWithin(factor, 1.3 * factor);
  },
);

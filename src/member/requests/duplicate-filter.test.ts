import { expect, test } from "bun:test";
import { SeededRng } from "../../base/rng";
import { DuplicateFilter } from "./duplicate-filter";

test("each sequence number of an incarnation is accepted once, in whatever order they arrive", () => {
  const rng = new SeededRng(5);
  for (let round = 0; round < 50; round++) {
    const filter = new DuplicateFilter();
    const accepted = new Map<string, number>();
    for (let i = 0; i < 500; i++) {
      const from = BigInt(1 + rng.below(3));
      const incarnation = BigInt(rng.below(2));
      const sequence = 1 + rng.below(100);
      const key = `${from}/${incarnation}/${sequence}`;
      if (filter.accept(from, incarnation, sequence)) accepted.set(key, (accepted.get(key) ?? 0) + 1);
      else expect(accepted.get(key)).toBe(1);
    }
    expect(new Set(accepted.values())).toEqual(new Set([1]));
  }
});

test("memory is bounded: sequence numbers skipped long ago count as duplicates", () => {
  const filter = new DuplicateFilter();
  expect(filter.accept(1n, 1n, 1)).toBeTrue();
  expect(filter.accept(1n, 1n, 1_000_000)).toBeTrue();
  expect(filter.accept(1n, 1n, 2)).toBeFalse();
  expect(filter.accept(1n, 1n, 999_000)).toBeTrue();
  expect(filter.accept(1n, 1n, 999_000)).toBeFalse();
  filter.clear();
  expect(filter.accept(1n, 1n, 2)).toBeTrue();
});

test("every incarnation of a crash-looping member is accepted, without affecting other members", () => {
  const filter = new DuplicateFilter();
  expect(filter.accept(2n, 7n, 1)).toBeTrue();
  for (let incarnation = 1n; incarnation <= 10_000n; incarnation++) {
    expect(filter.accept(1n, incarnation, 1)).toBeTrue();
    expect(filter.accept(1n, incarnation, 1)).toBeFalse();
    if (incarnation > 50n) expect(filter.accept(1n, incarnation - 50n, 1)).toBeFalse();
  }
  expect(filter.accept(2n, 7n, 1)).toBeFalse();
  expect(filter.accept(3n, 1n, 1)).toBeTrue();
});

import { heapStats } from "bun:jsc";
import { expect, test } from "bun:test";
import { slowTest } from "../../../test/tools/slow-test";
import { SeededRng } from "../../base/rng";
import { KeyIndex } from "./key-index";

function compare(
  index: KeyIndex,
  expected: Map<string, boolean>,
  low: string,
  high: string | undefined,
): void {
  const within = [...expected.keys()]
    .filter((key) => key >= low && (high === undefined || key < high))
    .sort();
  const walked: string[] = [];
  index.walk(low, high, (key) => walked.push(key) > 0);
  expect(walked).toEqual(within);
  const living: string[] = [];
  index.walkLive(low, high, (key, entry) => (entry.live ? living.push(key) > 0 : true));
  expect(living).toEqual(within.filter((key) => expected.get(key)));
  expect(index.countEntries(low, high)).toBe(within.length);
  expect(index.countLive(low, high)).toBe(within.filter((key) => expected.get(key)).length);
  for (const revision of [0, 3_000, 7_900, 8_000]) {
    let left = 0;
    index.walk(low, high, (_, entry) => (left += Math.sign(entry.sequenceAt(revision))) >= 0);
    for (let from: string | undefined = low; from !== undefined;) {
      const { count, next } = index.countAt(from, high, revision, 700);
      left -= count;
      from = next;
    }
    expect(left).toBe(0);
  }
}

function removeKey(index: KeyIndex, key: string): void {
  while (index.find(key) !== undefined) index.removeOldest(key);
}

slowTest.each(["random", "rising", "falling"])(
  "thousands of keys in %s order stay sorted and counted",
  (order) => {
    const rng = new SeededRng(7);
    const index = new KeyIndex();
    const expected = new Map<string, boolean>();
    const name = (n: number) => n.toString(36).padStart(4, "0");
    for (let i = 0; i < 8000; i++) {
      const n = order === "random" ? rng.below(6000) : order === "rising" ? i : 8000 - i;
      const key = name(n);
      const entry = index.find(key);
      if (entry === undefined) {
        const live = rng.below(4) > 0;
        index.add(key, i, live ? i + 1 : -i - 1, 1, 1, undefined, 0);
        expected.set(key, live);
      } else if (entry.live) {
        index.add(key, i, -i - 1, 0, 0, undefined, 0);
        expected.set(key, false);
      } else {
        removeKey(index, key);
        expected.delete(key);
      }
    }
    expect(index.size).toBe(expected.size);
    compare(index, expected, "", undefined);
    for (let i = 0; i < 60; i++) {
      compare(index, expected, name(rng.below(8100)), i % 7 === 0 ? undefined : name(rng.below(8100)));
    }
    // Emptying it leaves nothing behind.
    for (const key of expected.keys()) removeKey(index, key);
    compare(index, new Map(), "", undefined);
    expect([index.size, index.live]).toEqual([0, 0]);
  },
);

test("an iteration over live keys skips the tombstones of a large delete", () => {
  const index = new KeyIndex();
  for (let i = 0; i < 100_000; i++) {
    const key = String(i).padStart(6, "0");
    index.add(key, i, i < 70_000 ? -i - 1 : i + 1, 1, 1, undefined, 0);
  }
  let visited = 0;
  let found = "";
  index.walkLive("000000", undefined, (key, entry) => {
    visited++;
    found = key;
    return !entry.live;
  });
  expect(found).toBe("070000");
  expect(visited).toBeLessThanOrEqual(513);
});

test("an iteration stops when requested", () => {
  const index = new KeyIndex();
  for (const key of ["a", "b", "c"]) index.add(key, 1, 1, 1, 1, undefined, 0);
  const seen: string[] = [];
  index.walk("a\0", undefined, (key) => seen.push(key) < 1);
  expect(seen).toEqual(["b"]);
});

test("an entry finds the version for every revision, while the oldest are dropped one by one", () => {
  const index = new KeyIndex();
  for (let i = 0; i < 500; i++)
    index.add("k", 10 + i * 2, i % 10 === 9 ? -(i + 1) : i + 1, 10, i, undefined, i);
  for (let dropped = 0; dropped < 499; dropped++) {
    const entry = index.find("k")!;
    expect([entry.bytesOf(0), entry.olderBytes]).toEqual([dropped, ((dropped + 498) * (499 - dropped)) / 2]);
    expect(entry.retained).toBe(500 - dropped);
    expect(Math.abs(entry.oldestSequence)).toBe(dropped + 1);
    for (const revision of [9, 10 + dropped * 2 - 1, 10 + dropped * 2, 700, 1008, 5000]) {
      const version = Math.min(499, Math.floor((revision - 10) / 2));
      const expected = version < dropped || revision < 10 || version % 10 === 9 ? 0 : version + 1;
      expect(entry.sequenceAt(revision)).toBe(expected);
    }
    index.removeOldest("k");
  }
  expect(index.find("k")!.retained).toBe(1);
});

test("keys of any length and any bytes keep their order, entries and usage while leaves split and shrink", () => {
  const rng = new SeededRng(3);
  const index = new KeyIndex();
  const sizes = new Map<string, number>();
  for (let i = 1; i <= 6_000; i++) {
    const end = Array.from({ length: 1 + rng.below(7) }, () => "\0a\x80\xff"[rng.below(4)]).join("");
    const key = "p".repeat(i % 500 === 0 ? 100_000 : [0, 40, 300][rng.below(3)]!) + end;
    index.add(key, i, i, 1, 1, undefined, i);
    sizes.set(key, i);
  }
  for (const keepsOneIn of [1, 20]) {
    for (const key of sizes.keys()) {
      if (rng.below(keepsOneIn) === 0) continue;
      removeKey(index, key);
      sizes.delete(key);
    }
    compare(index, new Map(sizes.keys().map((key) => [key, true])), "", undefined);
    expect(sizes.entries().every(([key, size]) => index.find(key)?.bytes === size)).toBe(true);
    expect(index.usage("", undefined).bytes).toBe(sizes.values().reduce((sum, size) => sum + size));
  }
});

test("an entry held by a reader stays valid at its revision after the key is changed or deleted", () => {
  const index = new KeyIndex();
  for (let i = 1; i <= 3; i++) index.add("a", i, i, 1, i, undefined, 0);
  index.add("b", 2, -4, 0, 0, undefined, 0);
  const [a, b] = [index.find("a")!, index.find("b")!];
  index.add("a", 5, 5, 1, 4, undefined, 0);
  index.removeOldest("a");
  index.removeOldest("b");
  index.add("c", 2, 6, 2, 1, undefined, 0);
  expect([a.sequenceAt(2), a.sequenceAt(3), b.sequenceAt(3)]).toEqual([2, 3, 0]);
});

slowTest(
  "the memory of long keys is freed when they are removed, also if short keys remain beside them",
  () => {
    const usedBytes = (): number => {
      Bun.gc(true);
      return heapStats().extraMemorySize;
    };
    const before = usedBytes();
    const index = new KeyIndex();
    const keysOf = (at: number) => [1, 2].map((last) => `${at}`.padEnd(500_000, "k") + last);
    for (let at = 100; at < 200; at++)
      for (const key of [...keysOf(at), `${at}z`]) index.add(key, 1, index.size + 1, 1, 1, undefined, 1);
    for (let at = 100; at < 200; at++) for (const key of keysOf(at)) index.removeOldest(key);
    expect(usedBytes() - before).toBeLessThan(15_000_000);
    for (let at = 100; at < 200; at++) expect(index.find(`${at}z`)?.live).toBe(true);
  },
);

import { edenGC, fullGC, heapStats } from "bun:jsc";
import { expect, test } from "bun:test";
import { ChurnMap } from "./churn-map";
import { SeededRng } from "./rng";

test("behaves like a Map, including iteration order", () => {
  const rng = new SeededRng(1);
  const [map, model] = [new ChurnMap<number, number>(), new Map<number, number>()];
  for (let step = 0; step < 5_000; step++) {
    const key = rng.below(30);
    if (rng.below(2) === 0) expect(map.delete(key)).toBe(model.delete(key));
    else for (const one of [map, model]) one.set(key, step);
    expect([map.size, map.get(key), ...map]).toEqual([model.size, model.get(key), ...model]);
  }
});

test("an iteration skips deleted entries, also after a move to a new Map", () => {
  const map = new ChurnMap<number, number>();
  for (let key = 0; key < 100; key++) map.set(key, key);
  const values = map.values();
  values.next();
  for (let key = 0; key < 98; key++) map.delete(key);
  map.set(99, -1);
  map.delete(98);
  expect([...values]).toEqual([-1]);
});

test("deleted values are freed without a full garbage collection", () => {
  const map = new ChurnMap<number, Date>();
  const dates = () => heapStats().objectTypeCounts["Date"] ?? 0;
  map.set(-1, new Date());
  fullGC();
  const before = dates();
  for (let key = 0; key < 50_000; key++) {
    map.set(key, new Date());
    map.delete(key - 20);
  }
  edenGC();
  expect(dates() - before).toBeLessThan(2_000);
});

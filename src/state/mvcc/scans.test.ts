/** Compares scans with a list of all writes, in a store of many leaves and with writes between the steps. */
import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { openStateDatabase } from "../../storage/sqlite";
import { StateMachine } from "../state-machine";
import { put, remove } from "../test-support";
import { prefixEndOf } from "./listing";
import { Comparison, Events, type KeyFilter, Neighbours, type Position, type Scan, Search } from "./scans";

const state = StateMachine.open(openStateDatabase(":memory:"));
const writes: { revision: number; key: string; value: string | undefined }[] = [];

function write(key: string, value: string | undefined): void {
  const before = state.revision;
  const { revision } = value === undefined ? remove(state, key) : put(state, key, value);
  if (revision > before) writes.push({ revision, key, value });
}

for (const [at, size] of await fc.sample(fc.noBias(fc.tuple(fc.nat(2_999), fc.nat(4))), {
  seed: 1,
  numRuns: 6_000,
})) {
  write(`${at % 3}/${at}`, size === 0 ? undefined : "x".repeat(size));
}
for (let at = 0; at < 400; at++) write("1/hot", at % 100 === 0 ? "xxx" : "y");
const at = state.revision;

function ended<Kind extends Scan>(scan: Kind): Kind {
  while (!scan.done) {
    scan.step(state.store);
    write(`1/${state.revision % 3_000}`, "later");
  }
  return scan;
}

function paged<Item>(
  page: (from: Position | undefined) => { items: Item[]; next: Position | undefined },
  from?: Position,
): Item[] {
  const { items, next } = page(from);
  return next === undefined ? items : [...items, ...paged(page, next)];
}

const isLong: KeyFilter = (_key, value) => value().length > 2;

test.each([
  ["", 1],
  ["1/", 3_000],
  ["2/2", at - 420],
  ["", at - 410],
  ["none", 5],
] as const)("scans under %j since revision %d match the model", (prefix, before) => {
  const bounds = { low: prefix, high: prefixEndOf(prefix) };
  const own = writes.filter(({ key }) => key.startsWith(prefix));
  const valuesAt = (last: number) =>
    new Map(own.filter(({ revision }) => revision <= last).map(({ key, value }) => [key, value]));
  const [old, now] = [valuesAt(before), valuesAt(at)];
  const keys = [...now.keys()].sort();
  const size = (key: string): number => now.get(key)?.length ?? 0;
  const rowsMax = 300;
  expect(state.store.index.newestIn(bounds.low, bounds.high)).toBe(own.at(-1)?.revision ?? 0);

  const sort = { by: "valueBytes", descending: true } as const;
  const found = paged((from) => ended(new Search(bounds, at, isLong, { sort, from, rowsMax })).first.page());
  expect(found.map(({ key }) => key)).toEqual(
    keys.filter((key) => size(key) > 2).sort((a, b) => size(b) - size(a)),
  );

  expect(paged((from) => ended(new Comparison(bounds, before, at, { from, rowsMax })).first.page())).toEqual(
    keys
      .filter((key) => old.get(key) !== now.get(key))
      .map((key) => ({
        rank: 0,
        key,
        kind: old.get(key) === undefined ? "created" : now.get(key) === undefined ? "deleted" : "changed",
      })),
  );

  expect(
    paged((from) =>
      ended(new Events(bounds, before, at, isLong, { only: "put", from, rowsMax })).first.page(),
    ),
  ).toEqual(
    own
      .filter(({ revision, value = "" }) => revision > before && revision <= at && value.length > 2)
      .map(({ revision, key }) => ({ rank: -revision, key }))
      .toReversed(),
  );

  const { last, next } = ended(new Neighbours(bounds, before));
  expect(last).toBe(own.findLast(({ revision }) => revision <= before)?.revision ?? 0);
  expect(next).toBe(own.find(({ revision }) => revision > before)?.revision ?? Infinity);
});

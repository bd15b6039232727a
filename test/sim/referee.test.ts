/** Tests the rule about what a restart may find on disk. The other rules are tested with planted bugs. */
import { expect, test } from "bun:test";
import type { Entry } from "../../src/consensus/types";
import type { DurableLog, LogBatch } from "../../src/storage/wal/types";
import type { SimulatedHost } from "./host";
import { Referee } from "./referee";
import { Truth } from "./truth";

const host = { name: "m1", life: 1 } as SimulatedHost;

/** Returns a batch of entries with these terms, from an index on. */
const batch = (from: number, ...terms: number[]): LogBatch => ({
  entries: terms.map((term, at): Entry => ({
    kind: "command",
    index: from + at,
    term,
    data: new Uint8Array(0),
  })),
});

/** Returns a log that contains entries with these terms after its start. */
const log = (terms: readonly number[], start = 0): DurableLog =>
  ({
    firstIndex: start + 1,
    lastIndex: terms.length,
    term: (index: number) => (index === 0 ? 0 : terms[index - 1]),
  }) as DurableLog;

/**
 * Returns a referee for a member that has entries 1 to 3 of term 1 on disk. These
 * batches were then passed to its log.
 */
function refereeWith(...given: LogBatch[]): Referee {
  const referee = new Referee(new Truth(), () => {});
  referee.logOpened(host, log([]));
  const first = batch(1, 1, 1, 1);
  for (const next of [first, ...given]) referee.given(host, next);
  referee.durable(host, first);
  return referee;
}

test("durable entries survive a restart, with a prefix of the entries submitted after them", () => {
  for (const found of [
    [1, 1, 1],
    [1, 1, 1, 1],
    [1, 1, 1, 1, 2],
    [1, 1, 1, 1, 2, 2],
  ]) {
    expect(() => refereeWith(batch(4, 1), batch(5, 2, 2)).logOpened(host, log(found))).not.toThrow();
  }
  expect(() => refereeWith().logOpened(host, log([1, 1, 1], 2))).not.toThrow();
});

test("a batch in flight may have overwritten durable entries", () => {
  for (const found of [
    [1, 1, 1],
    [1, 2],
    [1, 2, 2],
  ]) {
    expect(() => refereeWith(batch(2, 2, 2)).logOpened(host, log(found))).not.toThrow();
  }
});

test("a lost, changed or invented entry is detected", () => {
  const violates = (found: readonly number[], ...given: LogBatch[]) =>
    expect(() => refereeWith(...given).logOpened(host, log(found))).toThrow(/^P1: /);
  violates([1, 1]);
  violates([1, 1, 2]);
  violates([1, 1, 1, 1]);
  violates([1, 1], batch(4, 1));
  violates([1, 2, 1], batch(2, 2, 2));
  violates([1, 1, 1, 2], batch(4, 1), batch(5, 2));
});

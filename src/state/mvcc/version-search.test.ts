/** Compares searches with scans, in a store of many leaves and with writes between the steps. */
import { expect, test } from "bun:test";
import { SeededRng } from "../../base/rng";
import { openStateDatabase } from "../../storage/sqlite";
import { StateMachine } from "../state-machine";
import { compactFully, put, remove } from "../test-support";
import type { RevisionChanges } from "./changes";
import type { ChangeQuery } from "./version-search";

function queryOf(state: StateMachine, more: Partial<ChangeQuery>): ChangeQuery {
  const all = { low: "", high: "\uffff", noPut: false, noDelete: false, from: 2, to: state.revision };
  return { ...all, rowsMax: 1_000, bytesMax: Infinity, ...more };
}

function searched(state: StateMachine, query: ChangeQuery, betweenSteps: () => unknown = () => {}) {
  const search = state.history.search(query);
  for (;;) {
    const step = search.next();
    if (step.done) return step.value;
    betweenSteps();
  }
}

const changesOf = (revisions: readonly RevisionChanges[]) => revisions.flatMap(({ changes }) => changes);
const outline = ({ type, key, revision, created }: RevisionChanges["changes"][number]) =>
  `${type} ${key} ${revision} ${created}`;

test("a search finds the same changes as a scan, in whole revisions", () => {
  const state = StateMachine.open(openStateDatabase(":memory:"));
  const rng = new SeededRng(1);
  const drawKey = () => (rng.below(10) === 0 ? "5" : String(rng.below(2_000)));
  const write = (key = drawKey()) =>
    rng.below(20) === 0 ? remove(state, key, `${key}\xff`) : put(state, key, "v".repeat(rng.below(50)));
  for (let at = 0; at < 3_000; at++) write(at < 1_500 ? `${at}.` : undefined);
  const to = state.revision;
  const all = changesOf(state.history.changes(2, to, Infinity, Infinity).revisions);
  let pauses = 0;
  for (let run = 0; run < 200; run++) {
    const low = drawKey().slice(0, rng.below(4));
    const query = queryOf(state, {
      low,
      high: [`${low}\0`, `${low}\xff`, "\uffff"][rng.below(3)]!,
      noPut: rng.below(4) === 0,
      noDelete: rng.below(4) === 0,
      from: 2 + rng.below(to - 2),
      to,
      rowsMax: [1, 3, 30, 600][rng.below(4)]!,
      bytesMax: rng.below(3) === 0 ? 1 + rng.below(500) : Infinity,
    });
    const { revisions, next } = searched(state, query, () => pauses++ % 4 === 0 && write());
    const expected = all
      .filter(
        ({ key, revision }) => key >= low && key < query.high && revision >= query.from && revision < next,
      )
      .filter(({ type }) => !(type === "put" ? query.noPut : query.noDelete));
    expect(changesOf(revisions).map(outline)).toEqual(expected.map(outline));
    expect(next).toBeGreaterThan(query.from);
    expect(changesOf(revisions.slice(0, -1)).length).toBeLessThan(query.rowsMax);
  }
  expect(pauses).toBeGreaterThan(200);
});

test("a search ends before a revision that is too large", () => {
  const state = StateMachine.open(openStateDatabase(":memory:"));
  for (let at = 0; at < 4_200; at++) put(state, `k${at}`);
  const { revision } = remove(state, "k", "l");
  const before = searched(state, queryOf(state, { from: revision - 3 }));
  expect([before.revisions.length, before.next]).toEqual([3, revision]);
  expect(searched(state, queryOf(state, { from: revision }))).toMatchObject({
    revisions: [],
    next: revision,
  });
});

test.each([
  ["finds its rows", 1],
  ["reads them", 1_000],
])("a search is refused if a compaction overtakes it while it %s", (_, rowsMax) => {
  const state = StateMachine.open(openStateDatabase(":memory:"));
  for (let at = 0; at < 600; at++) put(state, `k${at % 100}`);
  expect(() => searched(state, queryOf(state, { rowsMax }), () => compactFully(state))).toThrow("compacted");
});

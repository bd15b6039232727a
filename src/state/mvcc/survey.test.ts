import { expect, test } from "bun:test";
import { openStateDatabase } from "../../storage/sqlite";
import { StateMachine } from "../state-machine";
import { SeededRng } from "../../base/rng";
import { compactFully, put, rangeOf, remove, reopened } from "../test-support";
import { type Findings, SpaceAnalysis, type SpaceAnalysisQuery } from "./survey";

function survey(state: StateMachine, query: Partial<SpaceAnalysisQuery> = {}): Findings {
  const run = new SpaceAnalysis(state.store.index, {
    prefix: "",
    since: 0,
    compactAt: state.revision,
    ...query,
  });
  for (;;) {
    const findings = run.next(97);
    if (findings !== undefined) return findings;
  }
}

test("counters and surveys match the rows, and predict what a compaction removes", () => {
  const rng = new SeededRng(1);
  let state = StateMachine.open(openStateDatabase(":memory:"));
  const stored = () =>
    state.database.query("SELECT count(*), total(length(record) - 1) FROM revisions").values()[0] as [
      number,
      number,
    ];
  for (let round = 0; round < 6; round++) {
    for (let n = 0; n < 2_000; n++) {
      const key = rng.below(10) === 0 ? "hot" : `p${rng.below(40)}/${rng.below(60)}`;
      if (rng.below(4) === 0) remove(state, key);
      else put(state, key, "v".repeat(rng.below(300)));
    }
    if (round === 3) state = reopened(state);
    const compactAt = state.revision - (round % 2) * rng.below(1_000);
    const { total, groups, compactable } = survey(state, { compactAt });
    state.flush();
    const [rows, bytes] = stored();
    expect([total.versions, total.bytes + total.historyBytes, groups.length]).toEqual([rows, bytes, 30]);
    expect(total).toMatchObject({ ...state.store.index.usage("", undefined) });
    const { records } = state.keys.range(rangeOf("p1", "p35"));
    expect(state.store.index.usage("p1", "p35")).toMatchObject({
      keys: records.length,
      bytes: Buffer.concat(records).length,
    });
    compactFully(state, compactAt);
    expect(compactable.versions).toBe(rows - stored()[0]);
    expect(Math.abs(compactable.bytes / (bytes - stored()[1]) - 1)).toBeLessThanOrEqual(0.1 * (round % 2));
  }
});

test("growth is attributed to the longest prefix with most of it, and shared levels are merged", () => {
  const state = StateMachine.open(openStateDatabase(":memory:"));
  for (let n = 0; n < 200; n++) put(state, `/registry/pods/ns${n % 4}/${n}`, "p".repeat(1_000 + n));
  expect(survey(state).cause).toMatchObject({
    prefix: "/registry/pods/",
    newKeyBytes: survey(state).total.bytes,
  });
  const since = state.revision;
  for (let n = 0; n < 301; n++) put(state, `/registry/leases/nodes/${n % 3}`, "l".repeat(100));
  const { groups, cause, largest, mostChanged } = survey(state, { since });
  expect(groups.map(({ prefix, keys, recentBytes }) => [prefix, keys, recentBytes > 0])).toEqual([
    ["/registry/pods/", 200, false],
    ["/registry/leases/nodes/", 3, true],
  ]);
  expect([cause!.prefix, cause!.newKeyBytes < cause!.bytes / 50]).toEqual(["/registry/leases/nodes/", true]);
  expect(largest[0]!.key).toBe("/registry/pods/ns3/199");
  expect(mostChanged.map(({ recentVersions }) => recentVersions)).toEqual([101, 100, 100]);
  expect(survey(state, { prefix: "none" })).toMatchObject({
    groups: [],
    cause: undefined,
    total: { versions: 0 },
  });
});

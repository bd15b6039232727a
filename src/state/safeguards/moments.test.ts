import { expect, test } from "bun:test";
import { byLevel } from "../../../test/tools/level";
import { openStateDatabase } from "../../storage/sqlite";
import { StateMachine } from "../state-machine";
import { toBinaryString } from "../../base/bytes";
import { refusals } from "../../base/errors";
import { SeededRng } from "../../base/rng";
import {
  apply,
  bulkBytes,
  bytes,
  compact,
  compactFully,
  hashOf,
  put,
  rangeOf,
  recordsOfMoment,
  remove,
  reopened,
} from "../test-support";

function name(state: StateMachine, text: string, more: { revision?: bigint; prefix?: Uint8Array } = {}) {
  const { result } = apply(state, { case: "nameMoment", value: { name: text, ...more } });
  return result.kind === "refused" ? result.name : "named";
}

const texts = (records: readonly Uint8Array[]) => records.map((record) => toBinaryString(record));

test.each(byLevel({ quick: [1], ci: [1, 2, 3] }))(
  "moments keep their keys through compactions and restarts, and change no hash (seed %d)",
  (seed) => {
    const rng = new SeededRng(seed);
    let state = StateMachine.open(openStateDatabase(":memory:"));
    const plain = StateMachine.open(openStateDatabase(":memory:"));
    const expected = new Map<string, string[]>();
    for (let round = 0; round < 8; round++) {
      for (let n = 0; n < 500; n++) {
        const key = `${["a", "a\0", "\xff"][rng.below(3)]}${rng.below(300)}`;
        const deletes = rng.below(5) === 0;
        for (const one of [state, plain]) {
          if (deletes) remove(one, key);
          else put(one, key, `${round} ${n}`);
        }
      }
      const revision = state.revision - rng.below(100);
      name(state, `m${round}`, { revision: BigInt(revision) });
      expected.set(
        `m${round}`,
        texts(state.keys.range(rangeOf("\0", "\0", { revision: BigInt(revision) })).records),
      );
      const compacted = state.revision - rng.below(200);
      for (const one of [state, plain]) compact(one, compacted);
      for (let steps = rng.below(12); steps > 0; steps--) state.compactionStep(64);
      if (rng.below(2) === 0) state = reopened(state);
      for (const moment of state.moments.list())
        expect(texts(recordsOfMoment(state, moment))).toEqual(expected.get(moment.name)!);
    }
    for (const one of [state, plain]) compactFully(one);
    expect(hashOf(state)).toEqual(hashOf(plain));
    expect(() =>
      state.keys.range(rangeOf("a", "", { revision: BigInt(state.moments.list()[0]!.revision) })),
    ).toThrow("compacted");
    expect(bulkBytes(state)).toBeGreaterThan(0);
    for (const moment of expected.keys())
      apply(state, { case: "record", value: { kind: "moment", name: moment } });
    state = reopened(state);
    while (state.compactionPending) state.compactionStep(64);
    expect(bulkBytes(reopened(state))).toBe(0);
  },
);

test("above the limit, the largest moment is dropped, reported and its space freed", () => {
  const state = StateMachine.open(openStateDatabase(":memory:"));
  state.moments.bytesMax = 50_000;
  const fill = (value: string) =>
    ["small", ...Array.from({ length: 100 }, (_, n) => `big${n}`)].map((key) => put(state, key, value));
  fill("1".repeat(1_000));
  name(state, "all");
  name(state, "small", { prefix: bytes("small") });
  fill("2");
  compact(state, state.revision);
  while (!state.compactionStep(8).done) expect(bulkBytes(state)).toBeLessThanOrEqual(50_000);
  const again = reopened(state);
  const [all, small] = again.moments.list();
  expect(() => recordsOfMoment(again, all!)).toThrow(refusals.momentLost.text);
  expect(texts(recordsOfMoment(again, small!))).toEqual([expect.stringContaining("1111")]);
  expect(bulkBytes(again)).toBeLessThan(2_000);
});

test("a moment needs a unique name and a readable revision", () => {
  const state = StateMachine.open(openStateDatabase(":memory:"));
  put(state, "k");
  put(state, "k");
  compact(state, 3);
  expect([2n, 4n, 3n, 0n].map((revision) => name(state, "m", { revision }))).toEqual([
    "compacted",
    "futureRev",
    "named",
    "momentExists",
  ]);
});

test.each([10, 1_600, 4_700])(
  "the accounted size of a moment matches its size on disk, with values of %d bytes",
  (valueBytes) => {
    const state = StateMachine.open(openStateDatabase(":memory:"));
    const emptyBytes = state.sizes().inUseBytes;
    for (let n = 0; n < 500; n++) put(state, `/registry/pods/${n}`, "v".repeat(valueBytes));
    name(state, "m");
    remove(state, "\0", "\0");
    put(state, "later");
    compactFully(state);
    expect(
      (state.sizes().inUseBytes - emptyBytes) / state.moments.usageOf(state.moments.list()[0]!).bytes,
    ).toBeWithin(0.6, 1.01);
  },
);

test.each([0, 1])("the forecast matches a compaction that is %d bytes above the limit", (excess) => {
  const state = StateMachine.open(openStateDatabase(":memory:"));
  for (let n = 0; n < 600; n++) put(state, `k${n}`, "v".repeat(n * 9));
  name(state, "all");
  name(state, "few", { prefix: bytes("k59") });
  remove(state, "k10", "k11");
  compactFully(state);
  remove(state, "k2", "k8");
  const target = state.revision;
  put(state, "k9");
  const forecast = () => {
    const scan = state.moments.forecast(target);
    for (let step = scan.next(); ; step = scan.next()) if (step.done) return step.value;
  };
  state.moments.bytesMax = forecast().bytes - excess;
  const { atRisk } = forecast();
  expect(atRisk).toEqual(excess === 0 ? [] : ["all"]);
  compact(state, target);
  while (state.compactionPending) state.compactionStep(64);
  expect(state.moments.list().flatMap((one) => (state.moments.usageOf(one).lost ? one.name : []))).toEqual(
    atRisk,
  );
});

import { expect, spyOn, test } from "bun:test";
import { VirtualClock } from "../../../test/sim/clock";
import { refuse as refusal } from "../../base/errors";
import { type AutoCompaction, startAutoCompaction } from "./auto-compaction";

const minuteMs = 60_000;

function watched(options: AutoCompaction, refuse: () => boolean = () => false, error = new Error("refused")) {
  const clock = new VirtualClock();
  const compacted: { revision: number; atMinutes: number }[] = [];
  const asked: number[] = [];
  const target = {
    leader: true,
    // The store gets one write per second.
    get revision() {
      return 1 + Math.floor(clock.monotonicMs() / 1_000);
    },
    isLeader: () => target.leader,
    compact(revision: number): Promise<void> {
      asked.push(revision);
      if (refuse()) return Promise.reject(error);
      compacted.push({ revision, atMinutes: Math.round(clock.monotonicMs() / minuteMs) });
      return Promise.resolve();
    },
    report() {},
  };
  const stop = startAutoCompaction(options, clock, target);
  return { clock, asked, compacted, target, stop };
}

test("[E20] periodic mode compacts once per period, to the revision of one period ago", () => {
  const { clock, compacted, stop } = watched({ mode: "periodic", periodMs: 10 * minuteMs });
  clock.run(31 * minuteMs);
  expect(compacted).toEqual([
    { revision: 1, atMinutes: 10 },
    { revision: 601, atMinutes: 20 },
    { revision: 1201, atMinutes: 30 },
  ]);
  stop();
  clock.run(60 * minuteMs);
  expect(compacted).toHaveLength(3);
});

test.each<AutoCompaction>([
  { mode: "periodic", periodMs: 10 * minuteMs },
  { mode: "revision", retainedRevisions: 600 },
])("$mode mode starts over when a migration resets the store", (options) => {
  const { clock, asked, target } = watched(options);
  clock.run(65 * minuteMs);
  Object.defineProperties(target, { revision: { value: 700 }, resetIndex: { value: 9 } });
  asked.length = 0;
  clock.run(30 * minuteMs);
  expect(asked).toEqual([options.mode === "periodic" ? 700 : 100]);
});

test.each([-1, 1])(
  "a clock jump of %d days does not change the history that periodic mode retains",
  (days) => {
    const { clock, compacted } = watched({ mode: "periodic", periodMs: 10 * minuteMs });
    clock.run(15 * minuteMs);
    const jumpedMs = clock.wallMs() - clock.monotonicMs() + days * 24 * 60 * minuteMs;
    using _jump = spyOn(clock, "wallMs").mockImplementation(() => jumpedMs + clock.monotonicMs());
    clock.run(6 * minuteMs);
    expect(compacted).toEqual([
      { revision: 1, atMinutes: 10 },
      { revision: 601, atMinutes: 20 },
    ]);
  },
);

test("periodic mode compacts hourly if the period exceeds an hour", () => {
  const { clock, compacted } = watched({ mode: "periodic", periodMs: 180 * minuteMs });
  clock.run(301 * minuteMs);
  expect(compacted).toEqual([
    { revision: 1, atMinutes: 180 },
    { revision: 3601, atMinutes: 240 },
    { revision: 7201, atMinutes: 300 },
  ]);
});

test("revision mode compacts every five minutes, to the current revision minus the retention", () => {
  const { clock, compacted } = watched({ mode: "revision", retainedRevisions: 500 });
  clock.run(16 * minuteMs);
  expect(compacted).toEqual([
    { revision: 101, atMinutes: 10 },
    { revision: 401, atMinutes: 15 },
  ]);
});

test("a follower does not compact, and a rejected compaction is retried at the next sample", () => {
  let refused = 1;
  const { clock, compacted, target } = watched(
    { mode: "periodic", periodMs: 10 * minuteMs },
    () => refused-- > 0,
  );
  target.leader = false;
  clock.run(15 * minuteMs);
  expect(compacted).toEqual([]);
  target.leader = true;
  clock.run(1.5 * minuteMs);
  expect(target).toHaveProperty("pauseReason", "refused");
  clock.run(minuteMs);
  expect(target).toHaveProperty("pauseReason", undefined);
  expect(compacted.map(({ atMinutes }) => atMinutes)).toEqual([17]);
});

test("an already compacted revision counts as success", () => {
  const { clock, asked } = watched(
    { mode: "periodic", periodMs: 10 * minuteMs },
    () => true,
    refusal("compacted"),
  );
  clock.run(19 * minuteMs);
  expect(asked).toEqual([1]);
});

import { expect, spyOn, test } from "bun:test";
import { VirtualClock } from "../../../test/sim/clock";
import { DatabaseFullError } from "../../storage/jobs/job-thread";
import { Checkpoints } from "./checkpoints";

const mebibyte = 1024 ** 2;

function stage(isFlooded = false, refusals = 0) {
  const clock = new VirtualClock();
  const state = { journal: { flushedIndex: 0, commitRefused: false } };
  const seen = { checkpoints: 0, cuts: [] as number[] };
  const checkpoints = new Checkpoints({
    state,
    options: { checkpointEntries: 10_000 },
    clock,
    jobs: () => ({
      pacedMs: 0,
      async checkpoint() {
        if (seen.checkpoints++ < refusals) throw new DatabaseFullError("no space");
        return state.journal.flushedIndex;
      },
    }),
    isDiskTight: () => false,
    scheduler: { isFlooded },
    loggedBytes: () => state.journal.flushedIndex * mebibyte,
    truncateLog: async (index) => void seen.cuts.push(index),
    wake() {},
    warn() {},
    fatal: (error) => expect.unreachable(String(error)),
  });
  /** Commits entries of 1 MiB each. */
  const commit = (entries: number) => {
    state.journal.flushedIndex += entries;
    checkpoints.committed();
    return checkpoints.running;
  };
  return { clock, state, seen, checkpoints, commit };
}

test("checkpoints are small, and only a few of them truncate the log", async () => {
  const { seen, commit } = stage();
  for (let i = 0; i < 130; i++) await commit(1);
  expect(seen).toEqual({ checkpoints: 16, cuts: [64, 128] });
});

test("checkpoints are smaller while a flood shares the member with light clients", async () => {
  const { seen, commit } = stage(true);
  for (let i = 0; i < 130; i++) await commit(1);
  expect(seen).toEqual({ checkpoints: 130, cuts: [64, 128] });
});

test("checkpoints are smaller under a moderate load, but at most two per second", async () => {
  const { clock, seen, commit } = stage();
  for (let i = 0; i < 20; i++) {
    clock.run(250);
    await commit(1);
  }
  expect(seen.checkpoints).toBe(10);
});

test("a compaction causes checkpoints although it logs nothing", async () => {
  const { seen, checkpoints, commit } = stage();
  for (let i = 0; i < 10; i++) {
    checkpoints.rewrote(mebibyte);
    await commit(0);
  }
  expect(seen).toEqual({ checkpoints: 5, cuts: [] });
});

test("after a load the log is truncated once, even if a checkpoint already covers everything", async () => {
  const { clock, seen, checkpoints, commit } = stage();
  await commit(8);
  for (let second = 0; second < 200; second++) {
    clock.run(1_000);
    checkpoints.tick();
    await checkpoints.running;
  }
  expect(seen).toEqual({ checkpoints: 2, cuts: [8] });
});

test("a truncation that becomes due during a checkpoint runs after the next one", async () => {
  const { clock, seen, checkpoints, commit } = stage();
  clock.run(60_000);
  const running = commit(8);
  checkpoints.tick();
  await running;
  await commit(8);
  expect(seen.cuts).toEqual([16]);
});

test("a checkpoint without disk space is reported until one succeeds", async () => {
  const { checkpoints, commit } = stage(false, 1);
  await commit(8);
  expect(checkpoints.pauseReason).toContain("the disk is full");
  await commit(8);
  expect(checkpoints.pauseReason).toBeUndefined();
});

test("a checkpoint that does not finish is reported", async () => {
  const { clock, checkpoints, commit } = stage();
  const running = commit(100);
  const reasonAfter = (passedMs: number) => {
    using _ = spyOn(clock, "monotonicMs").mockReturnValue(clock.monotonicMs() + passedMs);
    return checkpoints.pauseReason;
  };
  expect([reasonAfter(59_000), reasonAfter(61_000)]).toEqual([undefined, expect.stringContaining("running")]);
  await running;
  expect(reasonAfter(61_000)).toBeUndefined();
});

test("checkpoints are paced only while clients write, and nothing needs them sooner", async () => {
  const { clock, state, checkpoints, commit } = stage();
  expect(checkpoints.mayPace()).toBe(false);
  await commit(1);
  expect(checkpoints.mayPace()).toBe(true);
  checkpoints.hurry();
  expect(checkpoints.mayPace()).toBe(false);
  clock.run(500);
  expect(checkpoints.mayPace()).toBe(true);
  state.journal.commitRefused = true;
  expect(checkpoints.mayPace()).toBe(false);
  state.journal.commitRefused = false;
  clock.run(1_500);
  expect(checkpoints.mayPace()).toBe(false);
});

test("pacing yields to a heavy load, and resumes a while after checkpoints have caught up", async () => {
  const { clock, checkpoints, commit } = stage();
  await commit(4);
  expect(checkpoints.mayPace()).toBe(false);
  await commit(4);
  expect(checkpoints.mayPace()).toBe(false);
  clock.run(2_000);
  await commit(1);
  expect(checkpoints.mayPace()).toBe(true);
});

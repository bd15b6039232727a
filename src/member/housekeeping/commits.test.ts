import { expect, test } from "bun:test";
import { VirtualClock } from "../../../test/sim/clock";
import type { StateMachine } from "../../state/state-machine";
import { Commits } from "./commits";

/** Returns how often the database is committed in ten seconds, in which `bytes` are written every 20 ms. */
function commitsOf(applyCommitIntervalMs: number, bytes: number, writer: "applied" | "schedule" = "applied") {
  const clock = new VirtualClock();
  const journal = { unflushedBytes: 0, commits: 0, commitRefused: false, flushable: true };
  const flush = () => Object.assign(journal, { unflushedBytes: 0, commits: journal.commits + 1 });
  let reported = 0;
  const commits = new Commits({
    state: { journal, flush, pending: false } as unknown as StateMachine,
    clock,
    options: { applyCommitIntervalMs },
    jobs: () => ({ holding: false }),
    retries: { holding: false },
    committed: () => void reported++,
    run: (work) => work(),
    wake() {},
  });
  for (let atMs = 20; atMs <= 10_000; atMs += 20) {
    journal.unflushedBytes += bytes;
    if (journal.unflushedBytes >= 1024 ** 2) flush();
    commits[writer]();
    clock.run(20);
    if (atMs % 1_000 === 0) commits.tick();
  }
  return reported;
}

test("a light load is committed once a second, unless the interval is shorter", () => {
  expect(commitsOf(1_000, 1_000)).toBe(10);
  expect(commitsOf(100, 1_000)).toBeGreaterThan(80);
});

test("a heavy load and background jobs are committed sooner, so that checkpoints stay small", () => {
  expect(commitsOf(1_000, 50_000)).toBeGreaterThan(80);
  expect(commitsOf(1_000, 2_000_000)).toBeGreaterThan(80);
  expect(commitsOf(1_000, 1_000, "schedule")).toBeGreaterThan(80);
});

/** The simulator's runs at the full level: 130 seeds of a virtual minute, the coverage goals, and some planted bugs. */
import { expect, test } from "bun:test";
import { failures, numbered, run, workers } from "./batch";
import { drawOptions, type SimulationOptions } from "./options";
import { grantsLeases, plantedBugs, restoresOften } from "./planted-bugs";
import { seedsFor } from "./planted-seeds";
import { runPool, type SeedResult } from "./pool";
import type { SeedRequest } from "./serve-seeds";

/** Any change to the product shifts what a seed does, so a search for a rare event may go on to this seed. */
const lastSearchedSeed = 1_000;

/** What a seed needs for the goals that start with these words. The search skips other seeds. */
const goalNeeds: Record<string, (options: SimulationOptions) => boolean> = {
  "backup: restored after an online restore": (options) => options.backups && restoresOften(options),
  "backup:": ({ backups }) => backups,
  "restore:": restoresOften,
  "standby:": ({ standby }) => standby,
  "users:": ({ users, setups }) => users && setups,
  "lease:": grantsLeases,
};

function mayReach(goal: string, { seed, seconds }: SeedRequest): boolean {
  const needs = Object.entries(goalNeeds).find(([start]) => goal.startsWith(start))?.[1];
  return needs?.(drawOptions(seed, seconds)) ?? true;
}

/** Returns the failures of further seeds, and the goals that neither they nor `results` reach. */
async function searchGoals(
  goals: readonly string[],
  results: readonly SeedResult[],
  options: Omit<SeedRequest, "seed">,
): Promise<string[]> {
  const all = [...results];
  const unreached = (): string[] =>
    goals.filter((goal) => !all.some(({ counts }) => (counts[goal] ?? 0) > 0));
  if (unreached().length > 0)
    await runPool({
      workers,
      seeds: numbered(lastSearchedSeed, options)
        .values()
        .drop(results.length)
        .filter((seed) => unreached().some((goal) => mayReach(goal, seed))),
      done: (result) => {
        all.push(result);
        return unreached().length > 0;
      },
    });
  return [...failures(all), ...unreached()];
}

test("100 seeds of a virtual minute satisfy every invariant, and the coverage goals are reached", async () => {
  const results = await run(numbered(100, { seconds: 60 }));
  expect(failures(results)).toEqual([]);
  // If one of these never happened, the simulator's options would be wrong.
  const goals = [
    "fault: crash",
    "fault: powerCut",
    "fault: powerCut of all",
    "fault: pause",
    "fault: partition: ring",
    "fault: partition: bridge",
    "fault: partition: one-way leader",
    "fault: clog",
    "fault: flap",
    "fault: slowDisk",
    "fault: fullDisk",
    "fault: wallClock",
    "fault: stop",
    "fault: upgrade",
    "fault: upgrade: back",
    "fault: upgrade: all members",
    "fault: transfer",
    "fault: staleLeader",
    "fault: add",
    "fault: promote",
    "fault: remove",
    "consensus: installs",
    "consensus: configurationChanges",
    "hash check: overtaken by a compaction",
    "backup: hangs",
    "backup: clock jumps",
    "backup: restored by revision",
    "backup: restored by time",
    "backup: restored after an online restore",
    "backup: backups of an encrypted member",
    "restore: completed",
    "restore: reported as refused",
    "restore: skipped by a snapshot",
    "restore: staged files removed",
    "restore: previous states removed",
    "migration: completed",
    "migration: released",
    "migration: resets",
    "migration: repeated steps",
    "migration: parts of batches",
    "migration: refused writes",
    "standby: cut over",
    "standby: released",
    "standby: resumed after an abandoned cut-over",
    "standby: gaps closed",
    "standby: leader killed in a gap",
    "standby: after the faults: diverged",
    "standby: after the faults: source lost",
    "standby: source: upgrade",
    "standby: timestamps checked",
    "users: changes of tokens",
    "users: writes through an issuer",
    "lease: expired",
    "lease: ignored",
    "lease: handedOver",
    "watch: compacted",
    "watch: resumed",
    "load: stale",
    "network: repeated",
    "disk: overtakenSyncs",
  ];
  expect(await searchGoals(goals, results, { seconds: 60 })).toEqual([]);
});

test("30 seeds in managed mode reproducibly satisfy every invariant, and the coverage goals are reached", async () => {
  const seeds = numbered(30, { seconds: 60, managed: true });
  const results = await run(seeds.map((seed, at) => ({ ...seed, twice: at < 3 })));
  expect(failures(results)).toEqual([]);
  expect(results.map(({ repeated }) => repeated)).toEqual(results.map(({ traceHash }) => traceHash));
  const goals = [
    "step: formed",
    "step: restored",
    "step: adopted",
    "step: size-changed",
    "step: leader-moved",
    "step: files-deleted",
    "repair: its volume is empty",
    "repair: its data is damaged",
    "repair: its disk was rolled back",
    "fault: rollBack: by receipts, with a power failure",
    "fault: rollBack: by receipts, with a power failure, during a membership change",
    "fault: rollBack: by receipts, with a power failure, in need of a snapshot",
    "fault: rollBack: by receipts, with a power failure, from before the upgrade",
    "fault: scale: add",
    "fault: scale: replace",
    "fault: scale: remove",
    "fault: stall",
    "fault: rename",
    "fault: force: with a list of former members",
    "fault: wipe: current member with a list of former members",
    "fault: wipe: removed member with a list of former members",
    "fault: partition: while forming",
    "fault: partition: during a join",
    "deaths at a disk operation",
  ];
  expect(await searchGoals(goals, results, { seconds: 60, managed: true })).toEqual([]);
});

/** These are found fast. `bun run sim -- --planted` tests all of them. */
const quick = [
  "answer-before-sync",
  "leader-counts-itself-before-sync",
  "read-index-without-quorum",
  "follower-read-without-quorum",
  "applied-index-apart-from-rows",
  "watch-resumes-late",
  "history-search-misses-an-event",
  "hash-awaited-late",
  "log-time-jumps",
  "backup-folder-without-timeout",
  "progress-before-queued-events",
  "cleanup-trusts-stale-state",
  "migration-ignores-watch-gap",
  "leases-run-during-migration",
  "forming-with-majority",
  "repair-reuses-id",
  "votes-unchecked",
  "leader-forgets",
  "two-repairs-at-once",
  "force-asks-only-the-flags",
  "answering-voter-counts",
];

test.each(quick)("the planted bug %s is caught", async (name) => {
  const bug = plantedBugs.find((one) => one.name === name)!;
  const results = await run(seedsFor(bug, lastSearchedSeed, { seconds: 30 }), name);
  expect(failures(results)).not.toEqual([]);
});

import { expect, test } from "bun:test";
import { checkSchedule } from "../config/backups/schedule";
import { backupStateOf } from "./backup-state";
import { RecoveryPoints } from "./recovery-point";
import { recordsOf, TestCluster } from "./test-support";

/** A cluster with a backup, and a member that has known about it for a minute. */
async function setUp(logInterval = "10s") {
  const cluster = new TestCluster();
  const runner = cluster.elect({ logInterval });
  await runner.tick();
  const stored = { schedule: checkSchedule({ when: "1h", to: ["/memory"], logInterval }), setAtMs: 0 };
  const startMember = () => {
    const points = new RecoveryPoints({ logTimeMs: () => cluster.nowMs, monotonicMs: () => cluster.nowMs });
    const health = () => points.health(recordsOf(stored, cluster.progress))[0]!;
    health();
    return {
      points,
      health,
      ask: ({ archiver, uncheckedMs } = runner) =>
        points.note([{ destination: "/memory", archivedUntilMs: archiver?.untilMs, uncheckedMs }]),
      state: () =>
        `${backupStateOf(health(), true).label}, ${Math.round(health().recoveryPointAgeMs! / 1_000)} s`,
    };
  };
  const member = startMember();
  cluster.nowMs += 60_000;
  await runner.tick();
  member.ask();
  /** Resolves when a matching step has started. It never finishes. */
  const hangAt = (step: RegExp) =>
    new Promise<void>((resolve) => {
      cluster.step = (what) => step.test(what) && new Promise(() => resolve());
    });
  return { cluster, runner, member, startMember, hangAt };
}

test("an upload that hangs without an error becomes overdue, with the age", async () => {
  const { cluster, runner, member, hangAt } = await setUp();
  cluster.put("key");
  const hanging = hangAt(/^write/);
  void runner.archive(false);
  await hanging;
  const states = [38_000, 2_000, 860_000].map((passedMs) => {
    cluster.nowMs += passedMs;
    member.ask();
    return member.state();
  });
  expect(states).toEqual(["Up to date, 39 s", "Overdue, 41 s", "Overdue, 901 s"]);
});

test("a first backup that takes longer than the archive may lag is overdue", async () => {
  const cluster = new TestCluster();
  const stored = { schedule: checkSchedule({ when: "1h", to: ["/memory"], logInterval: "10s" }), setAtMs: 0 };
  const points = new RecoveryPoints({ logTimeMs: () => cluster.nowMs, monotonicMs: () => cluster.nowMs });
  await new Promise<void>((resolve) => {
    cluster.step = (what) => /^write .*\.db/.test(what) && new Promise(() => resolve());
    void cluster.elect(stored.schedule).tick();
  });
  const states = [38_000, 4_000].map((passedMs) => {
    cluster.nowMs += passedMs;
    return backupStateOf(points.health(recordsOf(stored, cluster.progress))[0]!, true).label;
  });
  expect(states).toEqual(["No backup yet", "Overdue"]);
});

test("files that disappear during a slow backup are noticed before it ends", async () => {
  const { cluster, runner, member, hangAt } = await setUp();
  const hanging = hangAt(/^write .*\.db/);
  void runner.backUp();
  await hanging;
  cluster.files.clear();
  cluster.nowMs += 121_000;
  await runner.tick();
  expect(member.health().unrestorable).toBe(true);
});

test("each segment advances the recovery point while the archive catches up", async () => {
  const { cluster, runner, member } = await setUp();
  for (let at = 0; at < 9; at++) {
    cluster.put("key", "v".repeat(1_500_000));
    cluster.nowMs += 100_000;
  }
  const states: string[] = [];
  cluster.step = (what) => {
    member.ask();
    if (what.startsWith("write")) states.push(member.state());
  };
  await runner.archive(false);
  member.ask();
  expect([...states, member.state()]).toEqual([
    "Overdue, 901 s",
    "Overdue, 701 s",
    "Overdue, 401 s",
    "Up to date, 1 s",
  ]);
});

test("a cluster without writes stays up to date, even if the destination hangs", async () => {
  const { cluster, runner, member, hangAt } = await setUp();
  void hangAt(/^(write|list|read)/);
  cluster.nowMs += 600_000;
  await runner.archive(false);
  member.ask();
  expect(member.state()).toBe("Up to date, 1 s");
});

test("without reports, or with a leader that knows less, the age grows from the last report", async () => {
  const { cluster, member } = await setUp();
  cluster.nowMs += 20_000;
  member.ask(cluster.elect());
  expect(member.state()).toBe("Up to date, 21 s");
  cluster.nowMs += 30_000;
  expect(member.state()).toBe("Overdue, 51 s");
});

test("after a restart, the state is unknown at first, and the age comes from the last segment", async () => {
  const { cluster, runner, startMember, hangAt } = await setUp();
  cluster.nowMs += 100_000;
  cluster.put("archived");
  await runner.archive(false);
  cluster.put("not archived");
  cluster.nowMs += 100_000;
  const member = startMember();
  expect(member.state()).toBe("Unknown, 261 s");
  const next = cluster.elect({ logInterval: "10s" });
  const hanging = hangAt(/^write/);
  void next.archive(false);
  await hanging;
  cluster.nowMs += 10_000;
  member.ask(next);
  expect(member.state()).toBe("Overdue, 111 s");
});

test("without the archive, the age counts from the start of the newest backup", async () => {
  const { cluster, runner, member } = await setUp("off");
  cluster.step = (what) => /^write .*db$/.test(what) && (cluster.nowMs += 600_000);
  await runner.backUp();
  expect(member.state()).toBe("Up to date, 601 s");
  cluster.nowMs += 2 * 3_600_000;
  expect(member.state()).toBe("Overdue, 7801 s");
  expect(member.health().recoveryPointAgeMsMax).toBeLessThan(7_801_000);
});

test("a time in the future proves nothing, and a lost backup has no age", async () => {
  const { cluster, member } = await setUp();
  member.points.note([{ destination: "/memory", archivedUntilMs: cluster.nowMs + 3_600_000 }]);
  cluster.nowMs += 60_000;
  expect(member.state()).toBe("Overdue, 61 s");
  cluster.progress = { ...cluster.progress!, checkProblem: "gone" };
  expect(member.health()).not.toHaveProperty("recoveryPointAgeMs");
});

test("a check that never ends makes the destination fail", async () => {
  const { cluster, runner, member, hangAt } = await setUp();
  const hanging = hangAt(/^list/);
  void runner.check(false);
  await hanging;
  cluster.nowMs += 3_700_000;
  await runner.archive(false);
  member.ask();
  expect(member.state()).toBe("Failing, 1 s");
  expect(member.health().problem).toContain("no check of the destination has finished for");
});

/** A member starts with a wrong clock and becomes the leader, while the member that could outvote its clock is down. */
import { Database } from "bun:sqlite";
import { expect, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import { Cluster } from "../../../test/sim/cluster";
import { thisMember } from "../../api/caller";
import { Catalog } from "../../backup/catalog";
import { backupScheduleKind, scheduleName } from "../../state/backup-records";
import { replayOnto } from "../../backup/replay";
import { planRestore } from "../../backup/restore-plan";
import { checkSchedule } from "../../config/backups/schedule";
import { TestCluster } from "../../backup/test-support";
import { newestLevel } from "../../base/feature-level";
import { silentLogger } from "../../base/log";
import type { Member } from "../../member/member";
import type { Clock } from "../../base/ports";
import { PutRequestSchema } from "../../proto/gen/etcd/rpc_pb";
import { SeededRng } from "../../base/rng";
import { adoptStateDatabase } from "../../storage/sqlite";
import { RecordService } from "../records";
import type { Ask } from "./leader-calls";
import { Scheduler } from "./scheduler";

const put = { case: "put", value: create(PutRequestSchema, { key: Uint8Array.of(1) }) } as const;

async function ledByWrongClock(skewMs: number) {
  const cluster = new Cluster(3, 1, { heartbeatIntervalMs: 500, electionTimeoutMs: 2_500 }).start();
  const { clock } = cluster;
  const { store, files } = new TestCluster();
  cluster.until(() => cluster.running().every(({ state }) => state.featureLevel === newestLevel));

  const withoutTimers: Clock = {
    monotonicMs: () => clock.monotonicMs(),
    wallMs: () => clock.wallMs(),
    after: () => () => {},
    defer() {},
  };

  /** Runs a scheduler for one request. Compression needs real time, so virtual time passes in steps. */
  async function ask(member: Member, what: Ask): Promise<void> {
    const scheduler = new Scheduler(
      {
        member,
        clock: withoutTimers,
        rng: new SeededRng(1),
        askSites: async () => [],
        pin: async () => ({ ...(await member.storage.housekeeping.holdImage()), alarms: [] }),
        log: silentLogger,
        count() {},
      },
      { catalog: () => new Catalog(store) },
    );
    const answer = scheduler.answer(what);
    for (; Bun.peek.status(answer) === "pending"; await new Promise(setImmediate)) clock.run(1);
    expect((await answer).map(({ error }) => error ?? "ok")).toEqual(["ok"]);
  }

  const first = cluster.leader();
  const schedule = checkSchedule({ when: "@yearly", to: [store.destination], logInterval: "1s" });
  const record = { schedule, setAtMs: 0 };
  clock.settle(
    new RecordService(first).put(backupScheduleKind, scheduleName, record, { caller: thisMember }),
  );
  await ask(first, "back-up");
  const [wrong, right, down] = [first, ...cluster.followers()].map(({ id }) => cluster.node(id));
  for (const node of [right!, down!]) cluster.crash(node);
  // With an entry that the others lack, the first leader wins the next election.
  void Promise.allSettled([first.write(put)]);
  clock.run(500);
  cluster.crash(wrong!);
  clock.run(60_000);
  wrong!.world.wallSkewMs = skewMs;
  const leader = cluster.open(wrong!);
  cluster.open(right!);
  cluster.until(() => leader.view.isLeader);
  return {
    clock,
    write: () => clock.settle(leader.write(put)).revision,
    archive: () => ask(leader, "archive"),
    startThirdMember: () => cluster.open(down!),
    async revisionAt(timeMs: number) {
      const plan = planRestore(store.destination, await new Catalog(store).contents(), { timeMs });
      const file = Buffer.from(files.get(`${plan.backup.name}.db`)!);
      using database = adoptStateDatabase(Database.deserialize(file), plan.backup.name);
      return (await replayOnto(database, store, plan, () => {})).revision;
    },
  };
}

test("with the clock ahead, even the leader's first segment does not omit a write", async () => {
  const { clock, write, archive, revisionAt } = await ledByWrongClock(30_000);
  write();
  const timeMs = Math.ceil(clock.wallMs()) + 2_000;
  await archive();
  await expect(revisionAt(timeMs)).rejects.toThrow("the state is uncertain");
});

test("with the clock behind, a restore does not include a later write", async () => {
  const { clock, write, archive, revisionAt } = await ledByWrongClock(-30_000);
  const timeMs = Math.floor(clock.wallMs()) - 28_000;
  write();
  clock.run(5_000);
  await archive();
  await expect(revisionAt(timeMs)).rejects.toThrow("the state is uncertain");
});

test.each([30_000, 0])("a majority resolves clock uncertainty (clock off by %d ms)", async (skewMs) => {
  const { clock, write, archive, startThirdMember, revisionAt } = await ledByWrongClock(skewMs);
  const early = write();
  clock.run(3_000);
  const earlyMs = Math.floor(clock.wallMs());
  startThirdMember();
  clock.run(5_000 + skewMs);
  const late = write();
  clock.run(2_000);
  const lateMs = Math.floor(clock.wallMs());
  await archive();
  expect(await revisionAt(lateMs)).toBe(late);
  if (skewMs === 0) expect(await revisionAt(earlyMs)).toBe(early);
  else await expect(revisionAt(earlyMs)).rejects.toThrow("the state is uncertain");
});

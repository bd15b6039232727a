import { expect, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import { Cluster } from "../../../test/sim/cluster";
import { thisMember } from "../../api/caller";
import { Destinations } from "../../backup/destinations";
import { backupScheduleKind, scheduleName } from "../../state/backup-records";
import { checkSchedule } from "../../backup/schedule";
import { silentLogger } from "../../base/log";
import { PutRequestSchema } from "../../proto/gen/etcd/rpc_pb";
import { SeededRng } from "../../base/rng";
import { RecordService } from "../records";
import { answerAsLeader } from "./leader-calls";
import { Scheduler } from "./scheduler";

test("a follower keeps the entries that the leader has not archived", () => {
  const cluster = new Cluster(3, 1, { catchupEntries: 1, logSegmentBytes: 64 * 1024 }).start();
  const { clock } = cluster;
  const leader = cluster.leader();
  const member = cluster.followers()[0]!;
  const schedule = checkSchedule({ when: "1h", to: ["/unused"], logInterval: "1m" });
  clock.settle(
    new RecordService(member).put(
      backupScheduleKind,
      scheduleName,
      { schedule, setAtMs: 0 },
      {
        caller: thisMember,
      },
    ),
  );
  let archivedIndex = 20;
  answerAsLeader(leader, async () => [{ destination: "/unused", archivedIndex }]);
  const destinations = new Destinations({
    endpoint: undefined,
    region: undefined,
    credentialsFile: undefined,
  });
  const ports = {
    clock,
    rng: new SeededRng(1),
    origin: { member: "1", directory: "" },
    pin: () => member.snapshots.pin(),
  };
  new Scheduler({ member, ...ports, log: silentLogger, count() {} }, destinations).tick();
  const writeAndCheckpoint = (): void => {
    const value = create(PutRequestSchema, { key: Uint8Array.of(1), value: new Uint8Array(20_000) });
    for (let at = 0; at < 50; at++) clock.settle(leader.write({ case: "put", value }));
    clock.run(65_000);
  };
  writeAndCheckpoint();
  expect(leader.log.firstIndex).toBeGreaterThan(40);
  expect(member.log.firstIndex).toBeLessThanOrEqual(21);
  archivedIndex = leader.state.appliedIndex;
  writeAndCheckpoint();
  expect(member.log.firstIndex).toBeGreaterThan(40);
});

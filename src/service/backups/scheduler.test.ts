import { expect, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import { Cluster } from "../../../test/sim/cluster";
import { thisMember } from "../../api/caller";
import { Catalog } from "../../backup/catalog";
import type { VoterSite } from "../../backup/copies";
import { Destinations } from "../../backup/destinations";
import { TestCluster } from "../../backup/test-support";
import {
  backupScheduleKind,
  scheduleName,
  storedProgress,
  storedRecipients,
} from "../../state/backup-records";
import { checkSchedule } from "../../config/backups/schedule";
import { newestLevel } from "../../base/feature-level";
import { silentLogger } from "../../base/log";
import type { Member } from "../../member/member";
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
  // The leader holds nothing, which shows that the writes are enough for a truncation.
  leader.storage.housekeeping.archivedIndex = Infinity;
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
    askSites: async () => [],
    pin: () => member.storage.snapshots.pin(),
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

test("the log is held for the archive before a starting member runs its scheduler", () => {
  const cluster = new Cluster(1, 1, { catchupEntries: 1, logSegmentBytes: 64 * 1024 }).start();
  const { clock } = cluster;
  const setLogInterval = (logInterval: string): void => {
    const record = { schedule: checkSchedule({ when: "1h", to: ["/unused"], logInterval }), setAtMs: 0 };
    const records = new RecordService(cluster.leader());
    clock.settle(records.put(backupScheduleKind, scheduleName, record, { caller: thisMember }));
  };
  // As the conversion to another data key does.
  const firstIndexAfterTruncation = (member: Member): number => {
    member.storage.housekeeping.truncateLogTo(member.state.appliedIndex);
    clock.run(65_000);
    return member.log.firstIndex;
  };
  setLogInterval("1m");
  const value = create(PutRequestSchema, { key: Uint8Array.of(1), value: new Uint8Array(20_000) });
  for (let at = 0; at < 20; at++) clock.settle(cluster.leader().write({ case: "put", value }));
  const node = cluster.node(cluster.leader().id);
  cluster.crash(node);
  const restarted = cluster.open(node);
  cluster.until(() => restarted.view.isLeader);
  expect(firstIndexAfterTruncation(restarted)).toBe(1);
  setLogInterval("off");
  expect(firstIndexAfterTruncation(restarted)).toBeGreaterThan(10);
});

test("a follower stores the recipients from its restore if the leader does not", () => {
  const cluster = new Cluster(3, 1).start();
  cluster.until(() => cluster.running().every(({ state }) => state.featureLevel === newestLevel));
  const { clock } = cluster;
  const member = cluster.followers()[0]!;
  const record = { schedule: checkSchedule({ when: "1h", to: ["/unused"] }), setAtMs: 2 };
  clock.settle(
    new RecordService(member).put(backupScheduleKind, scheduleName, record, { caller: thisMember }),
  );
  const lastRecipients = { recipients: ["later"], recipientChanges: 1, takenAtMs: 1 };
  Object.defineProperty(member.state, "lineage", { value: { ancestors: [], lastRecipients } });
  const ports = { clock, rng: new SeededRng(1), askSites: async () => [], log: silentLogger };
  const unused = () => expect.unreachable();
  new Scheduler({ member, ...ports, pin: unused, count() {} }, { catalog: unused }).tick();
  clock.run(1_000);
  expect(storedRecipients(cluster.leader().state.namedRecords)).toEqual(["later"]);
});

/** A leader of three whose voters report the directories in `directories`. The others do not respond. */
function leaderWithSites(directories: Map<string, string>) {
  const cluster = new Cluster(3, 1).start();
  const { clock } = cluster;
  const member = cluster.leader();
  const { store } = new TestCluster();
  const record = { schedule: checkSchedule({ when: "@yearly", to: [store.destination] }), setAtMs: 0 };
  clock.settle(
    new RecordService(member).put(backupScheduleKind, scheduleName, record, { caller: thisMember }),
  );
  const siteOf = (name: string): VoterSite => {
    const directory = directories.get(name);
    if (directory === undefined) return { member: name, hasResponded: false };
    return { member: name, hasResponded: true, site: { directory, machine: "" } };
  };
  const ports = {
    clock,
    rng: new SeededRng(1),
    askSites: async () => ["a", "b", "c"].map(siteOf),
    pin: () => new Promise<never>(() => {}),
    log: silentLogger,
    count() {},
  };
  const scheduler = new Scheduler({ member, ...ports }, { catalog: () => new Catalog(store) });
  const recorded = () => storedProgress(member.state.namedRecords, store.destination)?.directories;
  return { cluster, member, scheduler, recorded };
}

test("the first record waits for the sites of a majority, and the other sites follow within two ticks", () => {
  const directories = new Map([["a", "1"]]);
  const { cluster, scheduler, recorded } = leaderWithSites(directories);
  scheduler.tick();
  cluster.clock.run(5_000);
  expect(recorded()).toBeUndefined();
  directories.set("b", "2");
  expect(cluster.until(recorded)).toEqual({ a: "1", b: "2" });
  directories.set("c", "3");
  cluster.clock.run(2_100);
  expect(recorded()).toEqual({ a: "1", b: "2", c: "3" });
});

test("a leader that is replaced before it may write says so, instead of reporting no destinations", () => {
  const { cluster, member, scheduler } = leaderWithSites(new Map([["a", "1"]]));
  const answer = scheduler.answer("back-up").catch((error: unknown) => error);
  cluster.clock.settle(member.priority.moveForOperator(cluster.followers()[0]!.id));
  expect(cluster.clock.settle(answer)).toMatchObject({ refusal: "leaderChanged" });
});

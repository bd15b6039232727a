import { expect, test } from "bun:test";
import { create, toBinary } from "@bufbuild/protobuf";
import { standbyLevel } from "../../base/feature-level";
import { MoveBatchSchema } from "../../proto/gen/keelson/move_pb";
import { planExport } from "../../storage/etcd-files/export";
import { openStateDatabase } from "../../storage/sqlite";
import { encodeRecord } from "../mvcc/record";
import { rebaseState } from "../restore/rebase";
import { StateMachine } from "../state-machine";
import { apply, bytes, compact, type Operation, put, reopened } from "../test-support";
import { type Delay, withDelay } from "./delays";
import { readStandby } from "../database/generation";
import { outdatedPasswordsWarning, suspendsPasswords } from "./outdated-passwords";
import { type Findings, standbySourceId } from "./record";
import { join } from "node:path";
import { scratchDir } from "../../../test/tools/server";
import { nameOf } from "../../migration/etcd-users";
import { SnapshotWriter } from "../../storage/etcd-files/snapshot-writer";
import { snapshotToDatabase } from "../../storage/snapshot-file";
import type { AuthContents } from "../auth/auth-table";

type Change = NonNullable<Extract<Operation, { case: "standby" }>["value"]["change"]>;

class Cluster {
  state = StateMachine.open(openStateDatabase(":memory:"));
  nowMs = 1_000_000;

  send(operation: Operation, byMember = true): string {
    const { result } = apply(this.state, operation, 1, {
      version: standbyLevel,
      byMember,
      user: "root",
      authRevision: this.state.auth.revision,
      proposedAtMs: BigInt(this.nowMs),
    });
    return result.kind === "refused" ? result.name : "applied";
  }

  change(change: Change): string {
    return this.send({ case: "standby", value: { change } });
  }

  begin(): this {
    this.change({ case: "begin", value: true });
    return this;
  }

  save(findings: Findings): string {
    return this.change({ case: "findings", value: { json: JSON.stringify(findings) } });
  }

  confirm(afterMs = 0): this {
    this.nowMs += afterMs;
    this.change({ case: "confirmedUntilMs", value: BigInt(this.nowMs) });
    return this;
  }

  receive(main = this.state.revision + 1, byMember = true): string {
    const records = [encodeRecord(bytes(`key ${main}`), main, main, 1, bytes("v"), undefined)];
    const batch = { fromRevision: BigInt(this.state.revision), revision: BigInt(main), records, subs: [0] };
    const data = toBinary(MoveBatchSchema, create(MoveBatchSchema, batch));
    const step = BigInt(this.state.migration.status().step);
    return this.send({ case: "moveIn", value: { source: standbySourceId, step, data } }, byMember);
  }

  recover(): this {
    this.state.close();
    rebaseState(this.state.database, {
      founders: [],
      index: 1,
      term: 1,
      bumpRevision: 0,
      markCompacted: false,
    });
    this.state = StateMachine.open(this.state.database);
    return this;
  }
}

const addUser = (name: string): Operation => ({
  case: "auth",
  value: { change: { case: "userAdd", value: { name } } },
});

test.each<[string, Operation]>([
  ["a key", { case: "put", value: { key: bytes("own") } }],
  ["a lease", { case: "leaseGrant", value: { ID: 1n, TTL: 60n } }],
  ["a user", addUser("app")],
])("a cluster with %s does not become a standby", (_what, operation) => {
  const cluster = new Cluster();
  cluster.send(operation);
  expect(cluster.begin().state.standby.record).toBeUndefined();
  expect(cluster.receive()).toBe("moveOutOfStep");
});

test("a standby rejects writes, but not compactions", () => {
  const cluster = new Cluster().begin();
  cluster.receive();
  expect(put(cluster.state, "own")).toMatchObject({ name: "standby" });
  expect(compact(cluster.state, 2).kind).toBe("compaction");
});

test.each([
  [false, false, ["applied", "applied"]],
  [true, false, ["applied", "standbyUsers"]],
  [true, true, ["standbyUsers", "standbyUsers"]],
])(
  "local changes of root and of another user: source has users %p, authentication %p",
  (hasUsers, isEnabled, outcomes) => {
    const cluster = new Cluster().begin();
    cluster.save({ access: { version: "1", revision: 1, hasUsers, isEnabled, verifiedUsers: [] } });
    expect(["root", "app"].map((name) => cluster.send(addUser(name)))).toEqual(outcomes);
    cluster.save({ divergence: "the source was restored" });
    expect(cluster.send(addUser("local"))).toBe("applied");
  },
);

test("a partial copy cannot be watched, saved or taken over, even after a restart", () => {
  const cluster = new Cluster().begin().confirm();
  cluster.save({ gap: { fromRevision: 1, untilRevision: 9 } });
  expect(cluster.state.standby.lacksCopy).toBe(false);
  cluster.receive(5);
  const state = (cluster.state = reopened(cluster.state));
  expect([state.standby.lacksCopy, state.history.compactedRevision]).toEqual([true, 9]);
  expect(() => planExport(state.database, () => {})).toThrow("complete copy");
  expect(cluster.change({ case: "takeOver", value: { run: "a" } })).toBe("standbyCopying");
  cluster.receive(9);
  expect(state.standby.lacksCopy).toBe(false);
});

test("only the side that is in charge sends steps, and a run that has ended cannot return", () => {
  const cluster = new Cluster().begin().confirm();
  const byLeaderAndCommand = () => [true, false].map((byMember) => cluster.receive(undefined, byMember));
  const takeOver = () => cluster.change({ case: "takeOver", value: { run: "a", takeovers: 0 } });
  expect(byLeaderAndCommand()).toEqual(["applied", "moveOutOfStep"]);
  expect([takeOver(), takeOver()]).toEqual(["applied", "applied"]);
  cluster.change({ case: "resume", value: "another run" });
  expect(byLeaderAndCommand()).toEqual(["moveOutOfStep", "applied"]);
  cluster.change({ case: "resume", value: "a" });
  const release = cluster.change({ case: "release", value: { run: "a", revision: 100n } });
  expect(new Set([takeOver(), cluster.change({ case: "renew", value: "a" }), release])).toEqual(
    new Set(["moveOutOfStep"]),
  );
  expect(byLeaderAndCommand()).toEqual(["applied", "moveOutOfStep"]);
});

test("an outage is a delay only if the source was written, and a release leaves its last period unknown", () => {
  const cluster = new Cluster().begin().confirm().confirm(2_000);
  const { standby } = cluster.state;
  const startMs = cluster.nowMs;
  expect(standby.delayAt(startMs + 30_000)).toMatchObject({ fromMs: startMs });
  cluster.confirm(60_000).receive();
  cluster.confirm();
  expect([standby.delayAt(startMs + 30_000), standby.writtenAtMs(2)]).toEqual([undefined, startMs + 60_000]);

  cluster.nowMs += 60_000;
  cluster.receive();
  expect(standby.writtenAtMs(3)).toBeUndefined();
  cluster.confirm().confirm(2_000);
  expect([standby.writtenAtMs(3), standby.completeUntilMs(startMs + 90_000)]).toEqual([
    undefined,
    startMs + 60_000,
  ]);

  cluster.nowMs += 60_000;
  cluster.change({ case: "takeOver", value: { run: "a" } });
  cluster.change({ case: "release", value: { run: "a", revision: 100n } });
  expect(standby.delayAt(cluster.nowMs - 30_000)).toMatchObject({ fromRevision: 3 });
  expect([standby.delayAt(cluster.nowMs + 30_000), cluster.state.compactedRevision]).toEqual([
    undefined,
    100,
  ]);
  expect(put(cluster.recover().begin().state, "own")).toMatchObject({ kind: "put", revision: 101 });
  expect(cluster.state.standby.record?.role).toBe("recovered");
});

test("a recovered standby follows again only until its first write", () => {
  const cluster = new Cluster().begin();
  cluster.receive();
  expect(cluster.confirm().recover().begin().receive()).toBe("applied");
  expect(put(cluster.recover().state, "own").kind).toBe("put");
  expect(cluster.begin().state.standby.active).toBeUndefined();
});

test("the list of delays is bounded, and still covers every delay", () => {
  let delays: Delay[] = [];
  for (let at = 1; at <= 1_000; at++)
    delays = withDelay(delays, {
      fromMs: 10 * at,
      untilMs: 10 * at + 5,
      fromRevision: at,
      untilRevision: at + 1,
    });
  expect([delays.length, delays[0]]).toEqual([
    200,
    { fromMs: 10, untilMs: 8_015, fromRevision: 1, untilRevision: 802 },
  ]);
});

function withUsers(passwordsVersion: string): Cluster {
  const cluster = new Cluster().begin().confirm();
  const passwords = { version: passwordsVersion, atMs: 0 };
  const access = {
    version: "2",
    revision: 2,
    isEnabled: true,
    hasUsers: true,
    passwords,
    verifiedUsers: ["own"],
  };
  const users = ["app", "own", "root"].map((name) => ({
    name: bytes(name),
    password: bytes("hash"),
    roles: name === "root" ? [name] : [],
  }));
  cluster.change({
    case: "findings",
    value: { json: JSON.stringify({ access }), auth: { enabled: true, users } },
  });
  return cluster;
}

const withPassword = ({ users }: AuthContents): string[] =>
  users
    .filter(({ password }) => password.length > 0)
    .map(nameOf)
    .sort();

function snapshotOf({ state }: Cluster): string {
  const path = join(scratchDir("standby"), "snapshot.db");
  state.flush();
  new SnapshotWriter(state.database).writeFile(path);
  return path;
}

test("a setup ends the suspension of the passwords that it sets on a stopped standby", () => {
  const cluster = withUsers("1");
  cluster.save({ divergence: "the source was wiped" });
  const { auth, standby } = cluster.state;
  const users = [
    { name: bytes("app"), password: bytes("other hash") },
    { name: bytes("new"), password: bytes("hash") },
    { name: bytes("root"), password: bytes("hash"), roles: ["root", "web"] },
  ];
  expect(cluster.send({ case: "setup", value: { ifAuthRevision: auth.revision, users } })).toBe("applied");
  expect(auth.userNames().filter((name) => standby.isPasswordSuspended(name))).toEqual(["root"]);
});

test.each([
  [[], ["app", "own", "root"]],
  [["app", "root"], ["own"]],
])("a release that removes the passwords of %j keeps those of %j", (removedPasswords, kept) => {
  const cluster = withUsers("1");
  expect(cluster.state.standby.isPasswordSuspended("app")).toBe(true);
  cluster.change({ case: "takeOver", value: { run: "a" } });
  cluster.change({ case: "release", value: { run: "a", revision: 100n, removedPasswords } });
  expect(withPassword(reopened(cluster.state).auth.contents())).toEqual(kept);
  expect(cluster.state.standby.isPasswordSuspended("app")).toBe(false);
});

test.each([
  ["1", true],
  ["2", false],
])(
  "with the passwords of version %s, a snapshot and a restore report them as outdated: %p",
  (version, isOutdated) => {
    const path = snapshotOf(withUsers(version));
    const { warning } = snapshotToDatabase(path, `${path}.state`, () => {});
    expect(warning).toBe(isOutdated ? outdatedPasswordsWarning : undefined);
    using database = openStateDatabase(`${path}.state`);
    expect(suspendsPasswords(readStandby(database))).toBe(isOutdated);
    expect(withUsers(version).recover().state.standby.record?.outdatedPasswords ?? false).toBe(isOutdated);
  },
);

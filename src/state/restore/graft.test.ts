import { expect, test } from "bun:test";
import {
  guardedFormat,
  guardedFormatLevel,
  passwordRevisionsLevel,
  standbyLevel,
} from "../../base/feature-level";
import { openStateDatabase } from "../../storage/sqlite";
import { parseRecord } from "../mvcc/record";
import { graftState } from "./graft";
import { restoreKind } from "./restores";
import { resetSourceId } from "../migration";
import { Generation } from "../database/generation";
import { replacedUsersKind, replacedUsersName } from "../setup";
import { rebaseState } from "./rebase";
import { delaysKind } from "../standby/delays";
import { StateMachine } from "../state-machine";
import { apply, bytes, compactFully, hashOf, put, rangeOf, remove } from "../test-support";

const open = () => StateMachine.open(openStateDatabase(":memory:"));
const movePart = (state: StateMachine, step: bigint) =>
  apply(state, { case: "moveIn", value: { source: 7n, step, data: bytes("part"), hasMore: true } }).result;

const restore = {
  id: "1",
  coordinator: "1",
  source: "",
  snapshotRevision: 2,
  bytes: 0,
  sha256: "",
  withUsers: false,
};

test("a restore ends a migration: the store accepts writes and rejects further steps", () => {
  const [snapshot, running] = [open(), open()];
  put(snapshot, "a");
  movePart(running, 0n);
  expect(running.migration.isRunning).toBe(true);
  for (const state of [snapshot, running]) state.close();
  graftState(snapshot.database, running.database, { restore, index: 2, term: 1, atMs: 1_000 });
  const restored = StateMachine.open(snapshot.database);
  expect(put(restored, "b")).toMatchObject({ kind: "put" });
  expect(movePart(restored, 1n)).toMatchObject({ name: "moveOutOfStep" });
});

test("a restore keeps the running store's locks, however far a member has compacted", () => {
  function restoredAfter(isCompacted: boolean): StateMachine {
    const [snapshot, running] = [open(), open()];
    const grant = (state: StateMachine, ID: bigint, TTL = 600n) =>
      apply(state, { case: "leaseGrant", value: { ID, TTL } });
    for (const id of [10n, 11n, 12n]) grant(snapshot, id, 5n);
    put(snapshot, "released/a", "", 10n);
    put(snapshot, "expired/b", "", 11n);
    put(snapshot, "registered", "", 11n);
    put(snapshot, "temporary", "", 12n);
    for (const id of [10n, 26n]) grant(running, id);
    for (const key of ["decimal/26", "released/a", "expired/1a"])
      put(running, key, "", key.endsWith("/a") ? 10n : 26n);
    remove(running, "released/a");
    put(running, "decimal/26", "again", 26n);
    put(running, "holder", "", 10n);
    if (isCompacted) compactFully(running);
    const entry = { index: running.appliedIndex + 1, term: 1, atMs: 1_000 };
    for (const state of [snapshot, running]) state.close();
    graftState(snapshot.database, running.database, { ...entry, restore: { ...restore, keepsLocks: true } });
    return StateMachine.open(snapshot.database);
  }
  const state = restoredAfter(false);
  const keys = state.keys.range(rangeOf("\0", "\0")).records.map((record) => {
    const { keyStart, keyEnd, create, lease } = parseRecord(record);
    return [Buffer.from(record.subarray(keyStart, keyEnd)).toString(), create, lease];
  });
  expect(keys).toEqual([
    ["decimal/26", 2, 26n],
    ["expired/1a", 4, 26n],
    ["holder", 7, 10n],
    ["temporary", 5, 12n],
  ]);
  expect([10n, 11n, 12n, 26n].map((id) => state.leases.info(id)?.remainingTtlSeconds)).toEqual([
    600,
    undefined,
    5,
    600,
  ]);
  expect(hashOf(restoredAfter(true))).toEqual(hashOf(state));
});

test("a reset is due only while the store is as it was saved, and starts the migration at revision 1", () => {
  const running = open();
  const block = (step: bigint) =>
    apply(running, { case: "moveIn", value: { source: resetSourceId, step, hasMore: true } });
  const record = (step: number) => {
    const value = { ...restore, reset: { source: "7", step, revision: 2 } };
    apply(running, {
      case: "record",
      value: running.namedRecords.changeOf(restoreKind, "1", value, { byMember: true }),
    });
    return value;
  };
  put(running, "own");
  block(0n);
  record(1);
  block(1n);
  expect(apply(running, { case: "restore", value: { id: "1" } }).result).toMatchObject({ kind: "refused" });
  const entry = { restore: record(2), index: running.appliedIndex + 1, term: 1, atMs: 1_000 };
  running.close();
  const empty = openStateDatabase(":memory:");
  graftState(empty, running.database, entry);
  const reset = StateMachine.open(empty);
  expect([reset.revision, reset.compactedRevision, reset.resetIndex]).toEqual([1, -1, entry.index]);
  expect(put(reset, "early")).toMatchObject({ name: "movingIn" });
  expect(movePart(reset, 3n)).toMatchObject({ kind: "migration" });
});

test("a restore keeps the format number by which older releases refuse the database", () => {
  const [snapshot, running] = [open(), open()];
  apply(running, { case: "clusterVersion", value: { version: "3.7.0", featureLevel: guardedFormatLevel } });
  for (const state of [snapshot, running]) state.close();
  graftState(snapshot.database, running.database, { restore, index: 2, term: 1, atMs: 1_000 });
  expect(snapshot.database.query("PRAGMA user_version").values()).toEqual([[guardedFormat]]);
});

test("a restore with users logs out those whose password differs", () => {
  const [snapshot, running] = [open(), open()];
  const level = { version: passwordRevisionsLevel };
  running.applyConfiguration(1, 1, { type: "add-voter", memberId: 7n, context: new Uint8Array(0) });
  apply(
    running,
    { case: "clusterVersion", value: { version: "3.6.0", featureLevel: passwordRevisionsLevel } },
    1,
    level,
  );
  for (const [state, ofBob] of [
    [snapshot, "AAAA"],
    [running, "BBBB"],
  ] as const) {
    for (const value of [
      { name: "bob", hashedPassword: ofBob },
      { name: "alice", hashedPassword: "CCCC" },
    ])
      apply(state, { case: "auth", value: { change: { case: "userAdd", value } } }, 1, level);
    state.close();
  }
  const entry = { restore: { ...restore, withUsers: true }, index: 5, term: 1, atMs: 1_000 };
  graftState(snapshot.database, running.database, entry);
  const { auth } = StateMachine.open(snapshot.database);
  expect([auth.revision, auth.passwordRevisionOf("bob"), auth.passwordRevisionOf("alice")]).toEqual([
    4n,
    4n,
    3n,
  ]);
});

test.each([
  [standbyLevel, true, true],
  [standbyLevel, false, false],
  [standbyLevel - 1, true, false],
])(
  "at level %i, a restore (with users: %p) leaves a record for --apply-file, which survives a recovery: %p",
  (featureLevel, withUsers, isLeft) => {
    const [snapshot, running] = [open(), open()];
    running.applyConfiguration(1, 1, { type: "add-voter", memberId: 7n, context: new Uint8Array(0) });
    apply(running, { case: "clusterVersion", value: { version: "3.7.0", featureLevel } });
    for (const state of [snapshot, running]) state.close();
    const entry = { restore: { ...restore, withUsers }, index: 3, term: 1, atMs: 1_000 };
    graftState(snapshot.database, running.database, entry);
    rebaseState(snapshot.database, {
      founders: [],
      index: 1,
      term: 1,
      bumpRevision: 0,
      markCompacted: false,
    });
    const { namedRecords } = StateMachine.open(snapshot.database);
    expect(namedRecords.get(replacedUsersKind, replacedUsersName) !== undefined).toBe(isLeft);
  },
);

test("an expiry or a checkpoint that was decided before a restore does not affect the restored lease", () => {
  const [snapshot, running] = [open(), open()];
  for (const state of [snapshot, running]) {
    apply(state, { case: "leaseGrant", value: { ID: 5n, TTL: 60n } });
    put(state, "a", "v", 5n);
  }
  const before = { measuredAtRevision: BigInt(running.revision) };
  for (const state of [snapshot, running]) state.close();
  graftState(snapshot.database, running.database, { restore, index: 3, term: 1, atMs: 1_000 });
  const restored = StateMachine.open(snapshot.database);
  const expiry = { case: "leaseRevoke", value: { id: 5n, expiredInTerm: 1n } } as const;
  apply(
    restored,
    { case: "leaseCheckpoint", value: { checkpoints: [{ ID: 5n, remainingTTL: 1n }] } },
    1,
    before,
  );
  expect(apply(restored, expiry, 1, before).result).toMatchObject({ ignored: true });
  expect(restored.leases.info(5n)).toMatchObject({ remainingTtlSeconds: 60, keys: ["a"] });
  const after = { measuredAtRevision: BigInt(restored.revision) };
  expect(apply(restored, expiry, 1, after).result).toMatchObject({ ignored: false, deleted: 1 });
});

test.each([
  ["the cluster's", "alice", "BBBB"],
  ["its own", "root", "AAAA"],
])("with keepsAuth, a snapshot without authentication gets it, with %s root", (_whose, name, expected) => {
  const [snapshot, running] = [open(), open()];
  for (const [state, value] of [
    [snapshot, { name, hashedPassword: "AAAA" }],
    [running, { name: "root", hashedPassword: "BBBB" }],
  ] as const) {
    apply(state, { case: "auth", value: { change: { case: "userAdd", value } } });
    state.close();
  }
  const kept = { ...restore, withUsers: true, keepsAuth: true as const };
  graftState(snapshot.database, running.database, { restore: kept, index: 2, term: 1, atMs: 1_000 });
  const { auth } = StateMachine.open(snapshot.database);
  expect([auth.enabled, auth.refusalOfRoot({ user: "root" })]).toEqual([true, undefined]);
  expect(auth.user("root")!.password.toBase64()).toBe(expected);
});

test.each([
  [standbyLevel - 1, false],
  [standbyLevel, true],
])("at feature level %d, a restore takes the snapshot's standby delays: %p", (featureLevel, takesDelays) => {
  const snapshot = new Generation(openStateDatabase(":memory:"));
  snapshot.settings.value(delaysKind).set([{ fromMs: 0, untilMs: 500, fromRevision: 0, untilRevision: 1 }]);
  snapshot.journal.commit();
  const running = open();
  running.applyConfiguration(1, 1, { type: "add-voter", memberId: 7n, context: new Uint8Array(0) });
  apply(running, { case: "clusterVersion", value: { version: "3.7.0", featureLevel } });
  running.close();
  graftState(snapshot.database, running.database, { restore, index: 3, term: 1, atMs: 1_000 });
  expect(StateMachine.open(snapshot.database).standby.delayAt(100) !== undefined).toBe(takesDelays);
});

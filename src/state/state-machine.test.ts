import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import type { Database } from "bun:sqlite";
import { KeyValueSchema } from "../proto/gen/etcd/kv_pb";
import {
  AlarmRequest_AlarmAction as Action,
  AlarmType,
  MemberSchema,
  RangeRequestSchema,
  TxnRequestSchema,
} from "../proto/gen/etcd/rpc_pb";
import { CommandSchema } from "../proto/gen/keelson/command_pb";
import { openStateDatabase } from "../storage/sqlite";
import { DamagedStateError } from "./database/damage";
import { StateMachine } from "./state-machine";
import { apply, bytes, compact, hashOf, put, rangeOf, readTxn, remove, txn } from "./test-support";

let database: Database;
let state: StateMachine;

beforeEach(() => {
  database = openStateDatabase(":memory:");
  state = StateMachine.open(database, { sliceKeys: 50 });
});
afterEach(() => database.close());

/** Loses what is not committed and starts again, without replaying. */
function crash(): void {
  if (database.inTransaction) database.run("ROLLBACK");
  state = StateMachine.open(database, { sliceKeys: 50 });
}

function get(key: string, revision = 0) {
  const [record] = state.keys.range(rangeOf(key, "", { revision: BigInt(revision) })).records;
  return record === undefined ? undefined : fromBinary(KeyValueSchema, record);
}

describe("[E7–E10] [E12] conformance probes", () => {
  test("1: a new store is at revision 1 and has no keys", () => {
    expect(state.keys.range(rangeOf("a"))).toEqual({ revision: 1, count: 0, more: false, records: [] });
  });

  test("2, 3: the first put is revision 2, and putting the same value creates a new version", () => {
    expect(put(state, "a", "1")).toEqual({ kind: "put", revision: 2, version: 1, previous: undefined });
    expect(get("a")).toMatchObject({ createRevision: 2n, modRevision: 2n, version: 1n });
    put(state, "a", "1");
    expect(get("a")).toMatchObject({ createRevision: 2n, modRevision: 3n, version: 2n });
  });

  test("4: deleting a missing key does not advance the revision", () => {
    const applied = apply(state, { case: "deleteRange", value: { key: bytes("a") } });
    expect(applied.result).toEqual({ kind: "delete-range", revision: 1, deleted: 0, previous: [] });
    expect(applied.changes).toBeUndefined();
  });

  test("5, 6: a txn's writes share one revision, and a read-only txn does not advance it", () => {
    const puts = ["a", "b"].map((key) => ({
      request: { case: "requestPut" as const, value: { key: bytes(key) } },
    }));
    txn(state, { success: puts });
    expect([get("a")?.modRevision, get("b")?.modRevision]).toEqual([2n, 2n]);
    const read = { request: { case: "requestRange" as const, value: { key: bytes("a") } } };
    expect(txn(state, { success: [read] })).toMatchObject({ revision: 2, response: { succeeded: true } });
  });

  test("10, 11: value comparisons fail for a missing key, and its version is 0", () => {
    const key = bytes("none");
    const differs = { key, target: 3, result: 3, targetUnion: { case: "value" as const, value: bytes("x") } };
    expect(txn(state, { compare: [differs] })).toMatchObject({ response: { succeeded: false } });
    const absent = { key, target: 0, result: 0, targetUnion: { case: "version" as const, value: 0n } };
    expect(txn(state, { compare: [absent] })).toMatchObject({ response: { succeeded: true } });
  });

  test("12: a nested txn's compare sees the state before the whole txn", () => {
    const one = { case: "value" as const, value: bytes("1") };
    const nested = { compare: [{ key: bytes("a"), target: 3, result: 0, targetUnion: one }] };
    const result = txn(state, {
      success: [
        { request: { case: "requestPut", value: { key: bytes("a"), value: bytes("1") } } },
        { request: { case: "requestTxn", value: nested } },
      ],
    });
    expect(result).toMatchObject({
      response: { responses: [{}, { response: { value: { succeeded: false } } }] },
    });
  });

  test("13, 14: the compacted revision is readable, an earlier one is not, and recompacting it fails", () => {
    for (const value of ["1", "2", "3"]) put(state, "a", value);
    expect(compact(state, 3)).toEqual({ kind: "compaction", revision: 4, compactedRevision: 3 });
    expect(get("a", 3)?.version).toBe(2n);
    expect(() => get("a", 2)).toThrow("required revision has been compacted");
    expect(() => get("a", 5)).toThrow("future revision");
    expect(compact(state, 3)).toMatchObject({ kind: "refused", name: "compacted" });
    expect(compact(state, 9)).toMatchObject({ kind: "refused", name: "futureRev" });
  });

  test("15, 16, 17: count ignores limit and filters, and count_only never sets more", () => {
    for (const key of ["k1", "k2", "k3", "k4", "k5"]) put(state, key);
    expect(state.keys.range(rangeOf("k", "l", { limit: 2n }))).toMatchObject({ count: 5, more: true });
    const filtered = state.keys.range(rangeOf("k", "l", { minModRevision: 6n }));
    expect([filtered.records.length, filtered.count, filtered.more]).toEqual([1, 5, false]);
    const counted = state.keys.range(rangeOf("k", "l", { countOnly: true, limit: 2n }));
    expect(counted).toEqual({ revision: 6, count: 5, more: false, records: [] });
  });

  test("18: a non-key sort target without an order sorts ascending", () => {
    for (const key of ["a", "a", "a", "b", "b", "c"]) put(state, key);
    const sorted = state.keys.range(rangeOf("a", "z", { sortTarget: 1 }));
    expect(sorted.records.map((record) => fromBinary(KeyValueSchema, record).version)).toEqual([1n, 2n, 3n]);
    // The limit applies before the sort, to one key more than asked for: of a and b, b has the lower version.
    const cut = state.keys.range(rangeOf("a", "z", { sortTarget: 1, limit: 1n }));
    expect(cut).toMatchObject({ count: 3, more: true });
    expect(fromBinary(KeyValueSchema, cut.records[0]!).key).toEqual(Buffer.from("b"));
  });

  test("19, 20: a put that depends on a missing key or an unknown lease is rejected and writes nothing", () => {
    const value = { key: bytes("a"), ignoreValue: true };
    expect(apply(state, { case: "put", value }).result).toMatchObject({
      kind: "refused",
      name: "keyNotFound",
    });
    expect(put(state, "a", "v", 999n)).toMatchObject({ kind: "refused", name: "leaseNotFound" });
    expect(state.revision).toBe(1);
    expect(state.appliedIndex).toBe(2);
  });

  test("24, 25: a revoke deletes the lease's keys in key order in one revision; a detached key survives", () => {
    apply(state, { case: "leaseGrant", value: { ID: 7n, TTL: 60n } });
    for (const key of ["c", "a", "b", "free"]) put(state, key, "v", 7n);
    put(state, "free");
    const { result, changes } = apply(state, { case: "leaseRevoke", value: { id: 7n } });
    expect(result).toEqual({ kind: "lease-revoke", revision: 7, id: 7n, ignored: false, deleted: 3 });
    expect(changes?.changes.map(({ type, key }) => `${type} ${key}`)).toEqual([
      "delete a",
      "delete b",
      "delete c",
    ]);
    expect(get("free")?.lease).toBe(0n);
    expect(state.leases.info(7n)).toBeUndefined();
  });

  test("25: the keys of a large lease are deleted in slices, still in key order and in one revision", () => {
    const sliced = StateMachine.open(openStateDatabase(":memory:"), { sliceKeys: 10 });
    apply(sliced, { case: "leaseGrant", value: { ID: 7n, TTL: 60n } });
    const keys = Array.from({ length: 1_000 }, (_, i) => `key-${(i * 619) % 1_000}`);
    for (const key of keys) put(sliced, key, "v", 7n);
    const operation = { case: "leaseRevoke", value: { id: 7n } } as const;
    let slices = 1;
    let applied = sliced.apply(sliced.appliedIndex + 1, 1, create(CommandSchema, { version: 1, operation }));
    for (; applied.pending; slices++) applied = sliced.resume();
    expect(applied.changes!.changes.map(({ key }) => key)).toEqual(keys.toSorted());
    expect(applied.changes!.revision).toBe(1_002);
    expect(slices).toBeGreaterThan(100);
  });

  test("34: a delete's record has only key and mod revision", () => {
    put(state, "a");
    const { changes } = apply(state, { case: "deleteRange", value: { key: bytes("a") } });
    const record = create(KeyValueSchema, { key: bytes("a"), modRevision: 3n });
    expect(Buffer.from(changes!.changes[0]!.record)).toEqual(Buffer.from(toBinary(KeyValueSchema, record)));
  });
});

describe("transactions", () => {
  test("a range with an invalid revision fails the whole txn before anything is written (#18667)", () => {
    for (const value of ["1", "2", "3"]) put(state, "a", value);
    compact(state, 4);
    for (const [revision, name] of [
      [2n, "compacted"],
      [-1n, "compacted"],
      [9n, "futureRev"],
    ] as const) {
      const result = txn(state, {
        success: [
          { request: { case: "requestPut", value: { key: bytes("b") } } },
          { request: { case: "requestRange", value: { key: bytes("a"), revision } } },
        ],
      });
      expect(result).toEqual({ kind: "refused", name, revision: 4 });
    }
    expect(get("b")).toBeUndefined();
  });

  test("an open-ended delete followed by a put that depends on a deleted key is rejected without a crash", () => {
    put(state, "b", "old");
    const ops = (ignoreValue: boolean) => ({
      success: [
        {
          request: { case: "requestDeleteRange" as const, value: { key: bytes("a"), rangeEnd: bytes("\0") } },
        },
        { request: { case: "requestPut" as const, value: { key: bytes("b"), ignoreValue } } },
      ],
    });
    expect(txn(state, ops(true))).toMatchObject({ kind: "refused", name: "keyNotFound" });
    expect(get("b")?.version).toBe(1n);
    // Without `ignore_value` both operations run in order, as on etcd.
    expect(txn(state, ops(false))).toMatchObject({ kind: "txn", revision: 3 });
    expect(get("b")).toMatchObject({ version: 1n, createRevision: 3n });
  });

  test("sub-responses carry only a revision: the old one before the first change, the new one after", () => {
    put(state, "a");
    const read = { request: { case: "requestRange" as const, value: { key: bytes("a") } } };
    const write = { request: { case: "requestPut" as const, value: { key: bytes("b") } } };
    const result = txn(state, { success: [read, write, read] });
    if (result.kind !== "txn") throw new Error("refused");
    const revisions = result.response.responses.map(({ response }) => {
      return response.case === undefined ? undefined : response.value.header?.revision;
    });
    expect(revisions).toEqual([2n, 3n, 3n]);
  });

  test("a read-only txn reads the published state while a long write is in progress", () => {
    for (let i = 0; i < 300; i++) put(state, `k${String(i).padStart(3, "0")}`);
    const command = create(CommandSchema, {
      version: 1,
      operation: { case: "deleteRange", value: { key: bytes("k"), rangeEnd: bytes("l") } },
    });
    expect(state.apply(301, 1, command)).toEqual({ pending: true });
    const read = {
      request: { case: "requestRange" as const, value: { key: bytes("k"), rangeEnd: bytes("l") } },
    };
    const request = create(TxnRequestSchema, { success: [read] });
    const answer = readTxn(state, request).responses[0]!.response;
    expect(answer.case === "responseRange" ? answer.value.count : -1n).toBe(300n);
    expect(() => state.flush()).toThrow("cannot commit while an entry is being applied");
    expect(() => state.apply(302, 1, command)).toThrow("still being applied");
    let steps = 0;
    while (state.pending) {
      state.resume();
      steps++;
    }
    expect(steps).toBeGreaterThan(1);
    expect(state.keys.range(rangeOf("k", "l"))).toMatchObject({ revision: 302, count: 0 });
  });
});

describe("alarms", () => {
  const raise = (alarm: AlarmType, action = Action.ACTIVATE) =>
    apply(state, { case: "alarm", value: { action, memberID: 5n, alarm } }).result;

  test("NOSPACE rejects puts, grants and txns that may put, but allows deletes and compaction", () => {
    put(state, "a");
    expect(raise(AlarmType.NOSPACE)).toMatchObject({ alarms: [{ memberID: 5n, alarm: AlarmType.NOSPACE }] });
    expect(put(state, "b")).toMatchObject({ kind: "refused", name: "noSpace" });
    const grant = apply(state, { case: "leaseGrant", value: { ID: 1n, TTL: 5n } });
    expect(grant.result).toMatchObject({ kind: "refused", name: "noSpace" });
    const puts = { request: { case: "requestPut" as const, value: { key: bytes("b") } } };
    const nested = { request: { case: "requestTxn" as const, value: { failure: [puts] } } };
    expect(txn(state, { success: [nested] })).toMatchObject({ name: "noSpace" });
    expect(remove(state, "a")).toMatchObject({ deleted: 1 });
    expect(compact(state, 3)).toMatchObject({ kind: "compaction" });
    crash();
    // Nothing was flushed, so the alarm is gone with the rest; once flushed it stays.
    raise(AlarmType.NOSPACE);
    state.flush();
    crash();
    expect(put(state, "b")).toMatchObject({ name: "noSpace" });
    expect(raise(AlarmType.NOSPACE, Action.DEACTIVATE)).toMatchObject({ alarms: [{ memberID: 5n }] });
    expect(put(state, "b")).toMatchObject({ kind: "put" });
  });

  test("CORRUPT rejects all writes, and takes precedence over other errors", () => {
    raise(AlarmType.NOSPACE);
    raise(AlarmType.CORRUPT);
    for (const result of [put(state, "a"), remove(state, "a"), compact(state, 1), txn(state, {})]) {
      expect(result).toMatchObject({ kind: "refused", name: "corrupt" });
    }
    expect(state.keys.range(rangeOf("a"))).toMatchObject({ count: 0 });
    expect(raise(AlarmType.NONE, Action.GET)).toMatchObject({ alarms: [{ alarm: 1 }, { alarm: 2 }] });
  });
});

describe("leases", () => {
  test("a deposed leader's expiry is ignored; a client's revoke applies in any term (#12528)", () => {
    apply(state, { case: "leaseGrant", value: { ID: 7n, TTL: 60n } });
    put(state, "a", "v", 7n);
    const stale = apply(state, { case: "leaseRevoke", value: { id: 7n, expiredInTerm: 1n } }, 2);
    expect(stale.result).toMatchObject({ ignored: true, deleted: 0 });
    expect(get("a")).toBeDefined();
    const timely = apply(state, { case: "leaseRevoke", value: { id: 7n, expiredInTerm: 2n } }, 2);
    expect(timely.result).toMatchObject({ ignored: false, deleted: 1 });
    const again = apply(state, { case: "leaseRevoke", value: { id: 7n } }, 3);
    expect(again.result).toMatchObject({ kind: "refused", name: "leaseNotFound" });
  });

  test("checkpointed TTLs and attached keys survive a restart, also for ids above 2^53", () => {
    const id = 0x7fff_ffff_ffff_fffen;
    apply(state, { case: "leaseGrant", value: { ID: id, TTL: 60n } });
    apply(state, { case: "leaseGrant", value: { ID: -5n, TTL: 60n } });
    put(state, "a", "v", id);
    put(state, "b", "v", -5n);
    const value = {
      checkpoints: [
        { ID: id, remainingTTL: 17n },
        { ID: 99n, remainingTTL: 1n },
      ],
    };
    apply(state, { case: "leaseCheckpoint", value });
    state.flush();
    crash();
    expect(state.leases.info(id)).toEqual({
      id,
      grantedTtlSeconds: 60,
      remainingTtlSeconds: 17,
      keys: ["a"],
    });
    expect(state.leases.info(-5n)?.keys).toEqual(["b"]);
    expect(get("a")?.lease).toBe(id);
    expect(get("b")?.lease).toBe(-5n);
    apply(state, { case: "leaseCheckpoint", value: { checkpoints: [{ ID: id, remainingTTL: 0n }] } });
    expect(state.leases.info(id)?.remainingTtlSeconds).toBe(60);
  });

  test("an id in use and a TTL beyond the limit are refused", () => {
    const grant = (ID: bigint, TTL: bigint) =>
      apply(state, { case: "leaseGrant", value: { ID, TTL } }).result;
    expect(grant(1n, 5n)).toMatchObject({ kind: "lease-grant", ttlSeconds: 5 });
    expect(grant(1n, 5n)).toMatchObject({ name: "leaseExist" });
    expect(grant(2n, 9_000_000_001n)).toMatchObject({ name: "leaseTTLTooLarge" });
  });
});

describe("members", () => {
  const change = (
    type: "add-voter" | "add-learner" | "remove",
    memberId: bigint,
    peerURLs: string[] = [],
  ) => {
    const context =
      type === "remove" ? new Uint8Array(0) : toBinary(MemberSchema, create(MemberSchema, { peerURLs }));
    const applied = state.applyConfiguration(state.appliedIndex + 1, 1, { type, memberId, context });
    if (applied.pending) throw new Error("a change of membership is applied at once");
    return applied.result;
  };

  test("changes, published attributes and promotions accumulate, and survive a restart", () => {
    const [one, two] = [0xffff_ffff_ffff_fff1n, 2n];
    change("add-voter", one, ["http://one"]);
    change("add-learner", two, ["http://two"]);
    apply(state, {
      case: "publishMember",
      value: { memberId: two, name: "second", clientUrls: ["http://c"] },
    });
    // Changing addresses keeps the learner a learner (etcd #21736).
    apply(state, { case: "updateMember", value: { memberId: two, peerUrls: ["http://moved"] } });
    expect(state.cluster.configuration()).toEqual({ voters: [one], learners: [two] });
    change("add-voter", two);
    state.flush();
    crash();
    expect(state.cluster.members()).toMatchObject([
      { ID: two, name: "second", peerURLs: ["http://moved"], clientURLs: ["http://c"], isLearner: false },
      { ID: one, peerURLs: ["http://one"] },
    ]);
  });

  test("a removed member is never re-added by entries still in flight", () => {
    change("add-voter", 1n);
    change("add-voter", 2n);
    change("remove", 1n);
    apply(state, { case: "publishMember", value: { memberId: 1n, name: "ghost", clientUrls: [] } });
    expect(change("add-voter", 1n)).toMatchObject({ kind: "refused", name: "memberNotFound" });
    expect(change("remove", 1n)).toMatchObject({ kind: "refused", name: "memberNotFound" });
    state.flush();
    crash();
    expect(state.cluster.members()).toMatchObject([{ ID: 2n }]);
    expect(state.cluster.isRemoved(1n)).toBe(true);
  });

  test("a change that Raft would ignore, or a duplicate peer URL, is rejected and changes nothing", () => {
    expect(change("add-voter", 1n, ["http://one"])).toMatchObject({ kind: "configuration" });
    change("add-learner", 2n, ["http://two"]);
    const before = state.cluster.members();
    const index = state.appliedIndex;
    const refused = [
      [change("add-voter", 3n, ["http://new", "http://two"]), "peerURLExist"],
      [change("add-learner", 3n, ["http://one"]), "peerURLExist"],
      [change("add-learner", 2n, ["http://moved"]), "memberExist"],
      [change("add-learner", 1n), "memberExist"],
      [change("add-voter", 1n), "memberExist"],
      [change("remove", 4n), "memberNotFound"],
      [change("remove", 1n), "memberNotEnoughStarted"],
    ] as const;
    for (const [result, name] of refused) expect(result).toMatchObject({ kind: "refused", name });
    expect(state.appliedIndex).toBe(index + refused.length);
    expect(state.cluster.members()).toEqual(before);
    expect(state.cluster.isRemoved(4n)).toBe(false);
    // A member may be added with a URL that another no longer has.
    apply(state, { case: "updateMember", value: { memberId: 2n, peerUrls: ["http://moved"] } });
    expect(change("add-learner", 3n, ["http://two"])).toMatchObject({ kind: "configuration" });
  });

  test("the cluster version is persisted", () => {
    expect(state.cluster.version).toBeUndefined();
    apply(state, { case: "clusterVersion", value: { version: "3.6.0" } });
    apply(state, { case: "clusterVersion", value: { version: "3.7.0" } });
    state.flush();
    crash();
    expect(state.cluster.version).toBe("3.7.0");
  });
});

describe("commits", () => {
  test("every commit goes through the timing hook, including one triggered by row size", () => {
    let commits = 0;
    state.timeCommits((commit) => {
      const before = state.journal.flushedIndex;
      commit();
      expect(state.journal.flushedIndex).toBeGreaterThan(before);
      commits++;
    });
    put(state, "a", "1");
    state.flush();
    expect(commits).toBe(1);
    // Neither an empty commit nor the end of a transaction that has only read is measured.
    state.flush();
    state.keys.range(create(RangeRequestSchema, { key: bytes("a") }));
    state.flush();
    expect(commits).toBe(1);
    for (let i = 0; i < 5; i++) put(state, `large${i}`, "x".repeat(250_000));
    expect(commits).toBe(2);
    crash();
    expect(state.keys.range(create(RangeRequestSchema, { key: bytes("a") })).count).toBe(1);
  });
});

describe("[E13] HashKV", () => {
  test("matches the result of etcd 3.6.16 for the same history", () => {
    const hash = (revision = 0) => hashOf(state, revision).hash;
    expect(hash()).toBe(1084519789);
    put(state, "a", "1");
    put(state, "a", "2");
    put(state, "b", "");
    apply(state, { case: "leaseGrant", value: { ID: 7234567890123456789n, TTL: 1000n } });
    put(state, "leased", "x", 7234567890123456789n);
    expect([hash(), hash(3)]).toEqual([2151103621, 535221974]);
    txn(state, {
      success: [
        { request: { case: "requestPut", value: { key: bytes("t1"), value: bytes("v") } } },
        { request: { case: "requestPut", value: { key: bytes("t2"), value: bytes("w") } } },
        { request: { case: "requestDeleteRange", value: { key: bytes("a") } } },
      ],
    });
    remove(state, "b");
    expect(hash()).toBe(781807439);
    put(state, "a", "again");
    expect(hash()).toBe(384161020);
    compact(state, 8);
    expect(hash()).toBe(1502595524);
    remove(state, "t1", "t3");
    expect(hash()).toBe(226705010);
    // The tombstones at the compacted revision are kept, but not hashed.
    compact(state, 9);
    expect(hash()).toBe(1927817587);
    while (!state.compactionStep(2).done);
    expect(hash()).toBe(1927817587);
    apply(state, { case: "leaseRevoke", value: { id: 7234567890123456789n } });
    expect(hash()).toBe(3079176446);
    put(state, "z", "z".repeat(300));
    compact(state, 10);
    while (!state.compactionStep(2).done);
    expect(hashOf(state)).toEqual({ hash: 1084823248, compactRevision: 10, hashRevision: 11, revision: 11 });
    txn(state, {
      success: [
        { request: { case: "requestDeleteRange", value: { key: bytes("a"), rangeEnd: bytes("\0") } } },
        { request: { case: "requestPut", value: { key: bytes("b"), value: bytes("nb") } } },
      ],
    });
    expect(hash()).toBe(2909722237);
  });
});

describe("compaction", () => {
  test("rows that a pinned reader needs are retained until it releases them", () => {
    for (let i = 0; i < 20; i++) put(state, "a", `${i}`);
    const reader = state.keys.rangeSliced(rangeOf("a", "b", { revision: 5n }));
    compact(state, 15);
    const steps = () => {
      for (;;) {
        const step = state.compactionStep(3);
        if (step.done || step.waiting) return step;
      }
    };
    expect(steps()).toMatchObject({ done: false, waiting: true });
    expect(() => get("a", 5)).toThrow("compacted");
    const { records } = reader.next(10, 1000);
    expect(fromBinary(KeyValueSchema, records[0]!).modRevision).toBe(5n);
    reader.close();
    expect(steps()).toMatchObject({ done: true, waiting: false });
    const rows = database.query<{ n: number }, []>("SELECT count(*) AS n FROM revisions").get();
    expect(rows?.n).toBe(7);
    expect(state.compactionPending).toBe(false);
  });

  test("#17780: a crash between any two steps never lowers the revision or undoes a compaction", () => {
    for (let i = 0; i < 30; i++) put(state, `k${i % 5}`, `${i}`);
    remove(state, "k", "l");
    const revision = state.revision;
    compact(state, revision);
    state.flush();
    for (let crashes = 0; ; crashes++) {
      crash();
      expect([state.revision, state.compactedRevision]).toEqual([revision, revision]);
      expect(state.keys.range(rangeOf("k", "l"))).toMatchObject({ count: 0, revision });
      const { done } = state.compactionStep(4);
      // Every other crash loses the compaction step too, because it is not flushed.
      if (crashes % 2 === 0) state.flush();
      if (done && crashes % 2 === 0) break;
      expect(crashes).toBeLessThan(100);
    }
    crash();
    expect(state.compactionPending).toBe(false);
    expect(put(state, "k")).toMatchObject({ revision: revision + 1 });
  });

  test("#18089, #19179: a watch from the compacted revision sees the delete that happened there", () => {
    put(state, "a");
    remove(state, "a");
    put(state, "b");
    compact(state, 3);
    while (!state.compactionStep(10).done);
    const { revisions } = state.history.changes(3, 9, 10, 1000);
    expect(revisions.map(({ changes }) => changes.map(({ type, key }) => `${type} ${key}`))).toEqual([
      ["delete a"],
      ["put b"],
    ]);
    expect(() => state.history.changes(2, 9, 10, 1000)).toThrow("compacted");
    // The next compaction removes it.
    compact(state, 4);
    while (!state.compactionStep(10).done);
    const rows = database.query<{ n: number }, []>("SELECT count(*) AS n FROM revisions").get();
    expect(rows?.n).toBe(1);
  });

  test("space is reclaimed in steps, and the file shrinks", () => {
    for (let i = 0; i < 400; i++) put(state, `k${i}`, "x".repeat(1000));
    state.flush();
    const before = state.sizes();
    remove(state, "k", "l");
    compact(state, state.revision);
    put(state, "last");
    compact(state, state.revision);
    while (!state.compactionStep(50).done);
    state.flush();
    expect(state.sizes().inUseBytes).toBeLessThan(before.totalBytes / 2);
    for (let steps = 0; !state.vacuumStep(10); steps++) expect(steps).toBeLessThan(100);
    state.flush();
    expect(state.sizes().totalBytes).toBeLessThan(before.totalBytes / 2);
    expect(state.sizes().keys).toBe(1);
  });
});

describe("restart", () => {
  test("#13766, #14685: after a crash at any entry, the applied index, rows and hash are consistent", () => {
    const operations = Array.from({ length: 40 }, (_, i) => () => {
      if (i % 7 === 3) return void remove(state, "a", "d");
      if (i % 11 === 5) return void compact(state, state.revision - 1);
      put(state, "abc"[i % 3]!, `${i}`);
      if (i % 5 === 0) state.compactionStep(3);
    });
    const expected: number[] = [];
    for (const operate of operations) {
      operate();
      expected.push(hashOf(state).hash);
    }
    for (let at = 0; at < operations.length; at++) {
      database.close();
      database = openStateDatabase(":memory:");
      state = StateMachine.open(database);
      for (let i = 0; i <= at; i++) {
        operations[i]!();
        if (i % 4 === 1) state.flush();
      }
      crash();
      expect(state.appliedIndex).toBe(state.journal.flushedIndex);
      for (let i = state.appliedIndex; i < operations.length; i++) operations[i]!();
      expect(hashOf(state).hash).toBe(expected.at(-1)!);
    }
  });

  test("entries apply once and in order", () => {
    put(state, "a");
    const command = create(CommandSchema, {
      version: 1,
      operation: { case: "put", value: { key: bytes("a") } },
    });
    expect(() => state.apply(1, 1, command)).toThrow("does not follow");
    expect(() => state.apply(3, 1, command)).toThrow("does not follow");
  });

  test("an empty entry advances only the applied index, which is persisted", () => {
    expect(state.apply(1, 4, undefined)).toEqual({
      pending: false,
      result: { kind: "nothing", revision: 1 },
      changes: undefined,
    });
    state.flush();
    crash();
    expect([state.appliedIndex, state.appliedTerm, state.revision]).toEqual([1, 4, 1]);
  });

  test.each([
    ["a flipped bit in a row", "UPDATE revisions SET record = record || x'00' WHERE sequence = 3"],
    ["a changed number in a row", "UPDATE revisions SET main = main + 1 WHERE sequence = 9"],
    ["a missing row", "DELETE FROM revisions WHERE sequence = 3"],
    [
      "a deleted row that reappeared",
      "INSERT INTO revisions SELECT 90, main, sub, checksum, record FROM revisions LIMIT 1",
    ],
    ["a changed lease", "UPDATE leases SET granted_ttl_seconds = 5"],
    ["a missing lease", "DELETE FROM leases"],
    ["an older position", "UPDATE position SET applied_index = applied_index - 1"],
    ["another revision", "UPDATE position SET revision = 5"],
  ])("%s is detected at startup", (_, damage) => {
    apply(state, { case: "leaseGrant", value: { ID: 1n, TTL: 60n } });
    for (let i = 0; i < 9; i++) put(state, `k${i}`);
    state.flush();
    crash();
    database.run(damage);
    expect(() => StateMachine.open(database)).toThrow(DamagedStateError);
  });

  test("a bit that flips while the member runs is detected when the row is read", () => {
    for (let i = 0; i < 9; i++) put(state, `k${i}`);
    state.flush();
    crash();
    database.run("UPDATE revisions SET record = zeroblob(length(record)) WHERE sequence = 3");
    expect(() => get("k2")).toThrow("row 3 does not match its checksum");
    expect(get("k3")).toBeDefined();
  });
});

test("a transaction that SQLite rolled back automatically fails the next write, without corruption", () => {
  put(state, "a");
  state.flush();
  put(state, "b");
  // SQLite does this after an I/O error in any statement, even in one that only reads.
  database.run("ROLLBACK");
  expect(() => put(state, "c")).toThrow("rolled back the open transaction");
  expect(() => state.flush()).toThrow("rolled back the open transaction");
  crash();
  expect([state.appliedIndex, state.revision]).toEqual([1, 2]);
  expect(get("a")?.modRevision).toBe(2n);
});

import { describe, expect, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import * as fc from "fast-check";
import { byLevel } from "../../../test/tools/level";
import { KvModel } from "../../../test/model/kv-model";
import { QuotasModel, usageLine } from "../../../test/model/quotas-model";
import { SafeguardsModel } from "../../../test/model/safeguards-model";
import { differenceOf } from "../../../test/sim/compare";
import { quotasLevel, recordsLevel, retainedBytesLevel } from "../../base/feature-level";
import type { QuotaLimits } from "../../base/domain/quota";
import { CommandSchema } from "../../proto/gen/keelson/command_pb";
import { openStateDatabase } from "../../storage/sqlite";
import { quotasMax, recordLimits } from "../database/named-records";
import { graftState } from "../restore/graft";
import { rebaseState } from "../restore/rebase";
import { StateMachine } from "../state-machine";
import { apply, bytes, type Operation, put, reopened } from "../test-support";

const open = (sliceKeys = 750) => StateMachine.open(openStateDatabase(":memory:"), { sliceKeys });
const run = (state: StateMachine, operation: Operation, envelope: Parameters<typeof apply>[3] = {}) =>
  apply(state, operation, 1, { version: quotasLevel, ...envelope }).result;
const record = (name: string, limits?: QuotaLimits) => ({
  kind: "quota",
  name,
  ...(limits && { value: JSON.stringify(limits) }),
});
const limit = (state: StateMachine, prefix: string, limits?: QuotaLimits) =>
  run(state, { case: "record", value: record(`prefix:${prefix}`, limits) });
const putOf = (key: string, valueBytes = 0) =>
  ({ case: "put", value: { key: bytes(key), value: Buffer.alloc(valueBytes) } }) as const;
const usage = (state: StateMachine, name: string) => {
  const quota = state.quotas.get({ kind: "prefix", name });
  return [quota?.bytes, quota?.keys];
};

test("random writes and changes of nested quotas agree with a recount, also after restarts", async () => {
  const name = fc.string({ unit: fc.constantFrom("a", "b", "\xff"), minLength: 1, maxLength: 3 });
  const key = fc
    .tuple(name, fc.constantFrom(0, 0, 0, 1_025))
    .map(([text, length]) => bytes(text.padEnd(length, "a")));
  const putRequest = fc.record({
    key,
    value: fc.constantFrom(0, 1, 5, 126, 127, 128, 129, 16_383, 16_384).map((length) => Buffer.alloc(length)),
    lease: fc.constantFrom(0n, 0n, 1n, -2n),
  });
  const deletion = fc.record({ key, rangeEnd: fc.oneof(key, fc.constantFrom(bytes(""), bytes("\0"))) });
  const op = fc.oneof(
    putRequest.map((value) => ({ request: { case: "requestPut" as const, value } })),
    deletion.map((value) => ({ request: { case: "requestDeleteRange" as const, value } })),
  );
  const limits = fc.record(
    {
      bytes: fc.constantFrom(0, 10, 300, 2_500, 17_000),
      keys: fc.nat(4),
      leases: fc.nat(2),
      warnOnly: fc.boolean(),
    },
    { requiredKeys: [] },
  );
  const operation = fc.oneof<fc.Arbitrary<Operation | "restart">[]>(
    putRequest.map((value) => ({ case: "put", value })),
    fc.array(op, { maxLength: 5 }).map((success) => ({ case: "txn", value: { success } })),
    fc.tuple(name, fc.option(limits, { nil: undefined })).map(([prefix, given]) => ({
      case: "record",
      value: record(`prefix:${prefix}`, given),
    })),
    putRequest.map((value) => ({ case: "putWithRollback", value: { put: value, seconds: 60 } })),
    fc
      .bigInt(1n, 30n)
      .chain((revision) =>
        fc.constantFrom<Operation[]>(
          { case: "compaction", value: { revision } },
          { case: "endRollback", value: { revision, byMember: true } },
        ),
      ),
    fc.constantFrom<(Operation | "restart")[]>(
      "restart",
      { case: "leaseGrant", value: { ID: 1n, TTL: 60n } },
      { case: "leaseGrant", value: { ID: -2n, TTL: 60n } },
      { case: "leaseRevoke", value: { id: 1n } },
    ),
  );
  let refused = 0;
  await fc.assert(
    fc.property(
      fc.array(operation, { minLength: 60, maxLength: 100 }),
      fc.nat(60),
      (operations, raisedAt) => {
        let state = open(1);
        const model = new QuotasModel(new SafeguardsModel(new KvModel()));
        for (const [at, one] of operations.entries()) {
          if (one === "restart") state = reopened(state);
          else {
            const version = at < raisedAt ? quotasLevel : retainedBytesLevel;
            const command = create(CommandSchema, { version, operation: one });
            const result = run(state, one, { version });
            expect(differenceOf(model.safeguards.apply(command), result)).toBeUndefined();
            if (command.operation.case === "record") model.recordChanged(command.operation.value);
            if (result.kind === "refused" && result.breach !== undefined) refused++;
          }
          const lines = Array.from(state.quotas.all(), (quota) =>
            usageLine(quota.target.name, quota.chargedBytes, quota.keys, quota.leases?.size),
          );
          expect(lines.sort()).toEqual(model.usageLines());
        }
        state.database.close();
      },
    ),
    { numRuns: byLevel({ quick: 6, ci: 60 }) },
  );
  expect(refused).toBeGreaterThan(20);
});

test("a quota below the usage blocks growth only, and raises no alarm", () => {
  const state = open();
  put(state, "a/1", "12345");
  put(state, "a/2", "12345");
  limit(state, "a/", { bytes: 1 });
  expect(run(state, putOf("a/1", 6))).toMatchObject({
    name: "quotaExceeded",
    breach: { target: { name: "a/" }, limit: "bytes", figures: { max: 1, usage: 16, requested: 1 } },
  });
  for (const allowed of [putOf("a/1", 5), putOf("a/1", 4), putOf("b", 100)])
    expect(run(state, allowed).kind).toBe("put");
  expect(run(state, { case: "deleteRange", value: { key: bytes("a/2") } })).toMatchObject({ deleted: 1 });
  expect([usage(state, "a/"), state.cluster.alarms()]).toEqual([[7, 1], []]);
});

test("a transaction may replace many keys by one large value", () => {
  const state = open();
  for (let at = 1_000; at < 1_600; at++) put(state, `a/${at}`, "1234");
  limit(state, "a/", { bytes: 6_000 });
  const replace = (valueBytes: number) =>
    run(state, {
      case: "txn",
      value: {
        success: [
          { request: { case: "requestPut", value: putOf("a/x", valueBytes).value } },
          { request: { case: "requestDeleteRange", value: { key: bytes("a/1"), rangeEnd: bytes("a/2") } } },
        ],
      },
    });
  expect(replace(5_998)).toMatchObject({ breach: { figures: { usage: 6_000, requested: 1 } } });
  expect(replace(5_997).kind).toBe("txn");
});

describe("a byte quota also counts", () => {
  const runNewest = (state: StateMachine, operation: Operation) =>
    run(state, operation, { version: retainedBytesLevel });
  const refusal = { breach: { limit: "bytes" } };

  test("the version that a pending rollback has saved, also after a restart", () => {
    let state = open();
    limit(state, "a", { bytes: 1_000 });
    runNewest(state, putOf("a1", 900));
    const { revision } = runNewest(state, {
      case: "putWithRollback",
      value: { put: putOf("a1", 1).value, seconds: 60 },
    });
    expect(runNewest(state, putOf("a2", 900))).toMatchObject(refusal);
    state = reopened(state);
    expect(runNewest(state, putOf("a2", 900))).toMatchObject(refusal);
    runNewest(state, { case: "endRollback", value: { revision: BigInt(revision), keep: true } });
    expect(runNewest(state, putOf("a2", 900)).kind).toBe("put");
  });

  test("a long key that is deleted, until it is compacted", () => {
    let state = open();
    const [first, second] = ["a1", "a2"].map((key) => putOf(key.padEnd(2_000, "k")));
    limit(state, "a", { bytes: 3_000 });
    runNewest(state, first!);
    runNewest(state, { case: "deleteRange", value: { key: first!.value.key } });
    expect(runNewest(state, second!)).toMatchObject(refusal);
    state = reopened(state);
    const success = [
      { request: { case: "requestPut", value: second!.value } },
      { request: { case: "requestDeleteRange", value: { key: bytes("a"), rangeEnd: bytes("\0") } } },
    ] as const;
    expect(runNewest(state, { case: "txn", value: { success: [...success] } })).toMatchObject(refusal);
    runNewest(state, { case: "compaction", value: { revision: BigInt(state.revision) } });
    expect(runNewest(state, second!).kind).toBe("put");
  });
});

test("a new quota counts a large prefix in slices", () => {
  const state = open(4);
  for (let at = 1_000; at < 2_000; at++) put(state, `a/${at}`, "1234");
  const operation = { case: "record", value: record("prefix:a/", { keys: 5 }) } as const;
  let slices = 1;
  state.apply(state.appliedIndex + 1, 1, create(CommandSchema, { version: quotasLevel, operation }));
  for (; state.pending; slices++) state.resume();
  expect(slices).toBeGreaterThan(10);
  expect(usage(state, "a/")).toEqual([10_000, 1_000]);
});

test("a retry gets its stored result although the prefix is full, and a refusal is not stored", () => {
  const state = open();
  const once = (key: string) => run(state, putOf(key), { idempotencyKey: bytes(key) });
  limit(state, "a", { keys: 1 });
  const first = once("a1");
  expect([once("a2").kind, once("a1")]).toEqual(["refused", first]);
  limit(state, "a");
  expect(once("a2").kind).toBe("put");
});

test("an invalid record limits nothing and can be removed", () => {
  const state = open();
  run(state, { case: "record", value: { kind: "quota", name: "prefix:a", value: '{"keys":"0"}' } });
  const restarted = reopened(state);
  expect([run(restarted, putOf("a")).kind, restarted.quotas.size]).toEqual(["put", 1]);
  limit(restarted, "a");
  expect(restarted.quotas.size).toBe(0);
});

test("there may be 10,000 quotas, and one setup can create them", () => {
  const state = open();
  put(state, "t7/a", "123");
  const records = Array.from({ length: quotasMax }, (_, at) => record(`prefix:t${at}/`, { keys: 1 }));
  expect(run(state, { case: "setup", value: { ifAuthRevision: state.auth.revision, records } }).kind).toBe(
    "auth",
  );
  expect(limit(state, "more", { keys: 1 })).toMatchObject({ name: "tooManyRecords" });
  expect([run(state, putOf("t7/b")).kind, run(state, putOf("t77/b")).kind]).toEqual(["refused", "put"]);
});

test("the weights of the user and of the innermost weighted prefix multiply", () => {
  const state = open();
  run(state, { case: "record", value: record("user:alice", { weight: 2 }) });
  limit(state, "a", { weight: 0.25 });
  limit(state, "ab", { keys: 1 });
  limit(state, "abc", { weight: 3 });
  const weights = ["x", "ab1", "abc1"].map((key) => state.quotas.weightOf("alice", bytes(key)));
  expect([...weights, state.quotas.weightOf("bob", bytes("a"))]).toEqual([2, 0.5, 6, 0.25]);
});

describe("counted, but never refused", () => {
  test("an automatic rollback", () => {
    const state = open();
    put(state, "a", "123456");
    const provisional = (valueBytes: number) =>
      run(state, { case: "putWithRollback", value: { put: putOf("a", valueBytes).value, seconds: 1 } });
    const { revision } = provisional(1);
    limit(state, "a", { bytes: 2 });
    expect(provisional(2)).toMatchObject({ name: "quotaExceeded" });
    run(state, { case: "endRollback", value: { revision: BigInt(revision), byMember: true } });
    expect(usage(state, "a")).toEqual([7, 1]);
  });

  test("keys that are copied back, and commands of an older feature level", () => {
    const state = open();
    limit(state, "a", { keys: 0 });
    run(state, putOf("a1"), { isRestore: true });
    run(state, putOf("a2"), { version: recordsLevel });
    expect(usage(state, "a")).toEqual([4, 2]);
  });

  test("an online restore, which keeps the cluster's quotas, as does a rebase", () => {
    const [snapshot, running] = [open(), open()];
    for (const key of ["a1", "a2"]) put(snapshot, key);
    limit(running, "a", { keys: 1 });
    for (const state of [snapshot, running]) state.close();
    const restore = {
      id: "1",
      coordinator: "1",
      source: "",
      snapshotRevision: 3,
      bytes: 0,
      sha256: "",
      withUsers: false,
    };
    graftState(snapshot.database, running.database, { restore, index: 2, term: 1, atMs: 1_000 });
    rebaseState(snapshot.database, {
      founders: [],
      index: 1,
      term: 1,
      bumpRevision: 0,
      markCompacted: false,
    });
    const restored = StateMachine.open(snapshot.database);
    expect([usage(restored, "a"), run(restored, putOf("a3")).kind]).toEqual([[6, 2], "refused"]);
  });
});

test("the owners of leases survive a restart, and end with the lease", () => {
  const state = open();
  run(state, { case: "record", value: record("user:alice", { leases: 5 }) });
  for (const [ID, user] of [
    [1n, "alice"],
    [-1n, "alice"],
    [10n, "alice"],
    [2n, "bob"],
  ] as const)
    run(state, { case: "leaseGrant", value: { ID, TTL: 60n } }, { user });
  run(state, { case: "leaseRevoke", value: { id: 1n } });
  for (const { leaseOwners } of [state, reopened(state)])
    expect([leaseOwners.of("alice"), leaseOwners.of("bob")]).toEqual([new Set([-1n, 10n]), new Set()]);
});

describe("a user who has filled a shared pool does not lock out others", () => {
  test("pending rollbacks", () => {
    const state = open();
    const provisional = (user: string, key: string, version = quotasLevel) =>
      run(
        state,
        { case: "putWithRollback", value: { put: putOf(key).value, seconds: 60 } },
        { user, version },
      );
    for (let at = 0; at < recordLimits.perKind; at++) expect(provisional("alice", `a${at}`).kind).toBe("put");
    expect(provisional("alice", "more")).toMatchObject({ name: "tooManyRecords" });
    expect(provisional("bob", "b", recordsLevel)).toMatchObject({ name: "tooManyRecords" });
    for (let at = 0; at < 32; at++) expect(provisional("bob", `b${at}`).kind).toBe("put");
    expect(provisional("bob", "more")).toMatchObject({
      breach: { target: { kind: "user", name: "bob" }, limit: "rollbacks", figures: { max: 32, usage: 32 } },
    });
    expect([provisional("alice", "a0").kind, provisional("carol", "c").kind]).toEqual(["put", "put"]);
  });
});

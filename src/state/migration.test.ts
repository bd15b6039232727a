import { expect, test } from "bun:test";
import { create, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import * as fc from "fast-check";
import { byLevel } from "../../test/tools/level";
import { standbyLevel } from "../base/feature-level";
import { CommandSchema } from "../proto/gen/keelson/command_pb";
import { MoveBatchSchema } from "../proto/gen/keelson/move_pb";
import { openStateDatabase } from "../storage/sqlite";
import { encodeInt64 } from "../proto/wire";
import { encodeRecord, encodeTombstone } from "./mvcc/record";
import { replacedUsersKind, replacedUsersName } from "./setup";
import { StateMachine } from "./state-machine";
import { apply, bytes, compact, hashOf, put, rangeOf, remove } from "./test-support";

const open = () => StateMachine.open(openStateDatabase(":memory:"), { sliceKeys: 16 });
const record = (key: string, main: number, lease?: Uint8Array) =>
  encodeRecord(bytes(key), main, main, 1, bytes("v"), lease);
const encoded = (batch: MessageInitShape<typeof MoveBatchSchema>) =>
  toBinary(MoveBatchSchema, create(MoveBatchSchema, batch));
const first = {
  fromRevision: 1n,
  revision: 4n,
  records: [record("a", 2), record("b", 3), encodeTombstone(bytes("a"), 4)],
  subs: [0, 0, 0],
};

function send(
  state: StateMachine,
  data: Uint8Array,
  more: { source?: bigint; step?: bigint; part?: number; hasMore?: boolean } = {},
): string {
  const { result } = apply(state, {
    case: "moveIn",
    value: { source: 7n, step: BigInt(state.migration.status().step), data, ...more },
  });
  return result.kind === "refused" ? result.name : "taken";
}

function restarted(state: StateMachine): StateMachine {
  state.close();
  return StateMachine.open(state.database);
}

test("a history is imported in batches across a restart, and only then are writes accepted", () => {
  const source = open();
  put(source, "a");
  put(source, "b");
  remove(source, "a");
  let state = open();
  const data = encoded(first);
  send(state, data.subarray(0, 9), { hasMore: true });
  state = restarted(state);
  for (const result of [put(state, "c"), remove(state, "b"), compact(state, 1)])
    expect(result).toMatchObject({ name: "movingIn" });
  expect(send(state, data.subarray(9), { part: 1 })).toBe("taken");
  expect(hashOf(state)).toEqual(hashOf(source));
  send(state, encoded({ fromRevision: 4n, revision: 4n, isLast: true }));
  expect(put(restarted(state), "c")).toMatchObject({ kind: "put", revision: 5 });
});

test.each([
  [standbyLevel - 1, []],
  [standbyLevel, [replacedUsersName]],
])("at feature level %i, an import of users leaves the records %j", (version, names) => {
  const state = open();
  const data = encoded({ fromRevision: 1n, revision: 1n, auth: { users: [{ name: bytes("ann") }] } });
  apply(state, { case: "moveIn", value: { source: 7n, data } }, 1, { version });
  expect(state.auth.userNames()).toEqual(["ann"]);
  expect(state.namedRecords.namesOf(replacedUsersKind)).toEqual(names);
});

test("the last step may be repeated; other steps and those from another source are rejected", () => {
  const state = open();
  const empty = encoded({ fromRevision: 4n, revision: 4n });
  expect([0n, 0n, 1n].map((step) => send(state, encoded(first), { step }))).toEqual([
    "taken",
    "taken",
    "moveOutOfStep",
  ]);
  for (const wrong of [{ step: 0n }, { step: 2n }, { source: 8n }, { part: 1 }])
    expect(send(state, empty, wrong)).toBe("moveOutOfStep");
  send(state, empty);
  send(state, encoded({ fromRevision: 4n, revision: 4n, isLast: true }));
  expect([send(state, empty, { step: 1n }), state.migration.isRunning]).toEqual(["moveOutOfStep", false]);
});

test("a batch becomes visible to readers atomically", () => {
  const state = open();
  const records = Array.from({ length: 100 }, (_, at) => record(`k${at}`, at + 2));
  const data = encoded({ fromRevision: 1n, revision: 101n, records, subs: records.map(() => 0) });
  let slices = 0;
  let applied = state.apply(
    1,
    1,
    create(CommandSchema, { version: 4, operation: { case: "moveIn", value: { source: 7n, data } } }),
  );
  for (; applied.pending; applied = state.resume(), slices++)
    expect(state.keys.range(rangeOf("k", "l"))).toMatchObject({ revision: 1, count: 0, records: [] });
  expect(slices).toBeGreaterThan(3);
  expect(state.keys.range(rangeOf("k", "l"))).toMatchObject({ revision: 101, count: 100 });
});

test("a lease keeps its keys if its TTL arrives later, and is not removed while it has keys", () => {
  const state = open();
  send(
    state,
    encoded({ fromRevision: 1n, revision: 2n, records: [record("a", 2, encodeInt64(5n))], subs: [0] }),
  );
  for (const ttlSeconds of [30n, 0n])
    send(state, encoded({ fromRevision: 2n, revision: 2n, leases: [{ id: 5n, ttlSeconds }] }));
  for (const one of [state, restarted(state)])
    expect([one.leases.info(5n)?.grantedTtlSeconds, one.leases.keysOf(5n)]).toEqual([30, ["a"]]);
});

test("a modified batch is rejected, or leaves a store that can be reopened", async () => {
  const whole = encoded({ ...first, compactedRevision: 3n, leases: [{ id: 1n, ttlSeconds: 5n }] });
  const outcomes = new Set<string>();
  const property = fc.property(fc.nat(whole.length - 1), fc.nat(255), (at, byte) => {
    const state = open();
    const outcome = send(state, whole.with(at, byte));
    outcomes.add(outcome);
    if (outcome !== "taken") expect([state.revision, state.migration.isRunning]).toEqual([1, false]);
    while (!state.compactionStep(100).done);
    expect(hashOf(state)).toEqual(hashOf(restarted(state)));
    state.database.close(true);
  });
  await fc.assert(property, { seed: 1, numRuns: byLevel({ quick: 30, ci: 300 }) });
  expect([...outcomes]).toEqual(expect.arrayContaining(["taken", "badMove"]));
});

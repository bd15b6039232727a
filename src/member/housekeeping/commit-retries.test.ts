import type { Database } from "bun:sqlite";
import { expect, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import { World } from "../../../test/sim/world";
import { DeleteRangeRequestSchema, PutRequestSchema, RangeRequestSchema } from "../../proto/gen/etcd/rpc_pb";
import type { Member } from "../member";
import { CommitRetries } from "./commit-retries";

const keys = 3_000;
/** The most rows in one slice, with some allowance for rows of other tables. */
const sliceRows = 800;

const range = { key: Buffer.from("k"), rangeEnd: Buffer.from("l") };
const everything = create(RangeRequestSchema, range);
const deletion = { case: "deleteRange", value: create(DeleteRangeRequestSchema, range) } as const;

function put(key: string) {
  const value = create(PutRequestSchema, { key: Buffer.from(key), value: Buffer.from("value") });
  return { case: "put", value } as const;
}

function changedRows(database: Database): number {
  return (database.query("SELECT total_changes()").values() as [[number]])[0][0];
}

/**
 * Lets time pass. Returns the number of all written rows, and of the most that
 * one turn of the event loop wrote.
 */
function run(
  world: World,
  { state }: Member,
  durationMs: number,
): { readonly most: number; readonly all: number } {
  const untilMs = world.clock.monotonicMs() + durationMs;
  const first = changedRows(state.database);
  let most = 0;
  for (let before = first; world.clock.step(untilMs);) {
    const now = changedRows(state.database);
    most = Math.max(most, now - before);
    before = now;
  }
  return { most, all: changedRows(state.database) - first };
}

/** A member with many keys, whose disk has become full. */
function fullDisk(): { readonly world: World; readonly member: Member } {
  const world = new World();
  const member = world.start();
  for (let i = 0; i < keys; i++) member.write(put(`k${i}`)).catch(() => {});
  world.clock.run(1_000);
  world.fillDataDisk(true);
  // A write that was accepted before the disk was full can still be committed.
  world.clock.settle(member.write(put("last")));
  world.clock.run(100);
  return { world, member };
}

test("on a full disk, each turn writes at most one slice, and retries back off", () => {
  const { world, member } = fullDisk();
  const deleted = member.write(deletion);
  deleted.catch(() => {});
  expect(run(world, member, 1_000).most).toBeLessThanOrEqual(sliceRows);
  expect(member.state.journal.commitRefused).toBe(true);
  expect(world.clock.settle(deleted)).toMatchObject({ deleted: keys });

  const { most, all } = run(world, member, 10 * 60_000);
  expect(most).toBeLessThanOrEqual(sliceRows);
  expect(all).toBeLessThan(16 * keys);
  world.fillDataDisk(false);
  expect(run(world, member, 2_000).most).toBeLessThanOrEqual(sliceRows);
  expect(member.state.journal.flushedIndex).toBe(member.state.appliedIndex);
  expect(member.state.keys.range(everything).count).toBe(0);
  world.clock.settle(member.write(put("after")));
  expect(world.fatal).toEqual([]);
});

test("a crash during the retry of a failed commit loses no data", () => {
  const { world, member } = fullDisk();
  world.clock.settle(member.write(deletion));
  while (!member.state.journal.isRedoingWrites) expect(world.clock.step(Number.POSITIVE_INFINITY)).toBe(true);
  world.crash();
  const next = world.start();
  expect(next.state.keys.range(everything).count).toBe(0);
  expect(world.fatal).toEqual([]);
});

test("on a full disk, a commit is retried after a failed write, but not after a failed sync", () => {
  let guard!: { isRefusal(error: unknown): boolean };
  void new CommitRetries({
    state: { guardCommits: (given: typeof guard) => (guard = given) },
    ports: { clock: new World().clock },
    diskIsFull: () => true,
    jobs: () => ({ coveredIndex: 0 }),
    report() {},
    defer() {},
  } as never);
  expect(guard.isRefusal({ code: "SQLITE_IOERR_WRITE" })).toBe(true);
  expect(guard.isRefusal({ code: "SQLITE_IOERR_FSYNC" })).toBe(false);
});

import { create } from "@bufbuild/protobuf";
import type { Database } from "bun:sqlite";
import { beforeEach, expect, test } from "bun:test";
import {
  firstLevel,
  guardedFormatLevel,
  newestLevel,
  recordsLevel,
  timeGoesBackLevel,
} from "../base/feature-level";
import { CommandSchema } from "../proto/gen/keelson/command_pb";
import { openStateDatabase } from "../storage/sqlite";
import { rebaseState } from "./restore/rebase";
import { StateMachine } from "./state-machine";
import { bytes, type Operation } from "./test-support";

const startMs = 1_000_000_000_000;
const yearMs = 365 * 24 * 3_600_000;

let database: Database;
let state: StateMachine;
beforeEach(() => {
  database = openStateDatabase(":memory:");
  state = StateMachine.open(database);
});

function apply(version: number, operation: Operation, proposedAtMs = startMs, key = "") {
  const command = create(CommandSchema, {
    version,
    proposedAtMs: BigInt(proposedAtMs),
    idempotencyKey: bytes(key),
    operation,
  });
  let applied = state.apply(state.appliedIndex + 1, 1, command);
  while (applied.pending) applied = state.resume();
  return applied.result;
}

const put: Operation = { case: "put", value: { key: bytes("a") } };
const raise = (featureLevel: number): Operation => ({
  case: "clusterVersion",
  value: { version: "3.6.0", featureLevel },
});
const addMember = (memberId: bigint) => ({
  type: "add-voter" as const,
  memberId,
  context: new Uint8Array(0),
});

test("an entry of a newer level is never skipped: it stops the member with advice and changes nothing", () => {
  expect(() => apply(newestLevel + 1, put)).toThrow(
    `log entry 1 has feature level ${newestLevel + 1}, but this release supports levels up to ${newestLevel}`,
  );
  expect([state.appliedIndex, state.revision]).toEqual([0, 1]);
  const released = StateMachine.open(openStateDatabase(":memory:"), { newestLevel: firstLevel });
  const command = create(CommandSchema, { version: timeGoesBackLevel, operation: put });
  expect(() => released.apply(1, 1, command)).toThrow("start the newer release that wrote it");
});

test.each([
  // The first release: after a clock was a year ahead, later writes count as written at that time.
  [firstLevel, [0, yearMs, yearMs, yearMs], 3],
  [timeGoesBackLevel, [0, 0, 10_000, 10_000], 4],
])("entries of level %d are applied with the semantics of that level", (level, times, repeatedAt) => {
  apply(level, put);
  apply(level, put, startMs + yearMs, "once");
  apply(level, put, startMs + 10_000, "once");
  apply(level, put, startMs + 10_000);
  const revisions = [2, 3, 4, 5].slice(0, state.revision - 1);
  expect(revisions.map((revision) => state.times.timeOf(revision)! - startMs)).toEqual(
    times.slice(0, revisions.length),
  );
  expect(apply(level, put, startMs + 10_000, "once").revision).toBe(repeatedAt);
});

test("the level is raised by a log entry, persists across restarts and never decreases", () => {
  state.applyConfiguration(1, 1, addMember(7n));
  expect(state.featureLevel).toBe(firstLevel);
  apply(firstLevel, raise(0));
  expect(state.featureLevel).toBe(firstLevel);
  apply(newestLevel, raise(newestLevel));
  apply(firstLevel, raise(0));
  apply(newestLevel, raise(firstLevel));
  expect(state.featureLevel).toBe(newestLevel);
  state.flush();
  state = StateMachine.open(database);
  expect([state.featureLevel, state.cluster.version]).toEqual([newestLevel, "3.6.0"]);
});

test("a restored snapshot starts at the first level, so that an older release can run it", () => {
  state.applyConfiguration(1, 1, addMember(7n));
  apply(newestLevel, raise(newestLevel));
  state.flush();
  rebaseState(database, {
    founders: [addMember(8n)],
    index: 1,
    term: 1,
    bumpRevision: 0,
    markCompacted: false,
  });
  state = StateMachine.open(database);
  expect([state.featureLevel, state.cluster.version]).toEqual([firstLevel, "3.6.0"]);
  apply(newestLevel, raise(newestLevel));
  state.flush();
  expect(StateMachine.open(database).featureLevel).toBe(newestLevel);
});

test("the database keeps the format of older releases until the level is raised past them", () => {
  const formatAt = (level: number) => {
    apply(firstLevel, raise(level));
    state.flush();
    return database.query("PRAGMA user_version").values()[0]![0];
  };
  expect([formatAt(recordsLevel), formatAt(guardedFormatLevel)]).toEqual([2, 3]);
});

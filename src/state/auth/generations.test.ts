import { expect, test } from "bun:test";
import { agreedSetupLevel, reservedGenerationsLevel, revocationLevel } from "../../base/feature-level";
import { openStateDatabase } from "../../storage/sqlite";
import { graftState } from "../restore/graft";
import { StateMachine } from "../state-machine";
import { apply, reopened } from "../test-support";

function change(
  state: StateMachine,
  kind: "userAdd" | "userDelete" | "userRevoke",
  name: string,
  atMs = 0,
  version = revocationLevel,
) {
  const more = { version, proposedAtMs: BigInt(atMs) };
  return apply(state, { case: "auth", value: { change: { case: kind, value: { name } } } }, 1, more).result;
}

function open(featureLevel = revocationLevel) {
  const state = StateMachine.open(openStateDatabase(":memory:"));
  state.applyConfiguration(1, 1, { type: "add-voter", memberId: 7n, context: new Uint8Array(0) });
  apply(state, { case: "clusterVersion", value: { version: "3.7.0", featureLevel } });
  for (const name of ["alice", "bob"]) change(state, "userAdd", name);
  return state;
}

test("a generation rises even if the clock goes back, and outlives its user", () => {
  const state = open();
  change(state, "userRevoke", "alice", 5_000);
  change(state, "userDelete", "alice", 1_000);
  const value = { ifAuthRevision: state.auth.revision, deletedUsers: ["bob"] };
  apply(state, { case: "setup", value }, 1, { version: revocationLevel, proposedAtMs: 2_000n });
  expect(change(state, "userRevoke", "carol")).toMatchObject({ name: "userNotFound" });
  expect(Object.fromEntries(reopened(state).auth.generations.all)).toEqual({ alice: 5_001, bob: 2_000 });
});

test("entries that 0.4.0 applies too store no generation", () => {
  const state = open();
  expect(change(state, "userRevoke", "alice", 1, revocationLevel - 1)).toMatchObject({
    name: "olderMembers",
  });
  change(state, "userDelete", "alice", 1, revocationLevel - 1);
  expect(state.auth.generations.all.size).toBe(0);
});

test.each([
  [false, { alice: 2_000 }],
  [true, { alice: 2_000, bob: 1_000 }],
])("an online restore lowers no generation (with users: %p)", (withUsers, expected) => {
  const [snapshot, running] = [open(), open()];
  for (const name of ["alice", "bob"]) change(snapshot, "userRevoke", name, 1_000);
  change(running, "userRevoke", "alice", 2_000);
  expect(Object.fromEntries(restored(snapshot, running, withUsers).auth.generations.all)).toEqual(expected);
});

test.each([
  [reservedGenerationsLevel - 1, {}],
  [reservedGenerationsLevel, { carol: 3_000, dave: 3_000 }],
])(
  "at level %i, reusing the names that a restore has removed starts the generations %j",
  (level, expected) => {
    const running = open(level);
    for (const name of ["carol", "dave"]) change(running, "userAdd", name);
    const state = restored(open(level), running);
    expect(state.auth.generations.all.size).toBe(0);
    expect(Object.fromEntries(state.auth.generations.forIssuing())).toEqual(expected);
    change(state, "userAdd", "carol", 4_000, level);
    const users = ["alice", "dave", "erin"].map((name) => ({ name: Buffer.from(name) }));
    apply(state, { case: "setup", value: { ifAuthRevision: state.auth.revision, users } }, 1, {
      version: level,
    });
    expect(Object.fromEntries(reopened(state).auth.generations.all)).toEqual(expected);
  },
);

function changeSetup(state: StateMachine, change: "remove" | "add", isFromFile: boolean, version: number) {
  const users = change === "add" ? { users: [{ name: Buffer.from("bob") }] } : { deletedUsers: ["bob"] };
  const value = { ifAuthRevision: state.auth.revision, isFromFile, ...users };
  apply(state, { case: "setup", value }, 1, { version, proposedAtMs: 2_000n });
}

test.each([
  ["the file", "the file", agreedSetupLevel, 0],
  ["the file", "keelson apply", agreedSetupLevel, 2_000],
  ["the file", "ctl", agreedSetupLevel, 2_000],
  ["keelson apply", "the file", agreedSetupLevel, 2_000],
  // Release 0.8.0 applies these entries too, and does not know `isFromFile`.
  ["the file", "the file", agreedSetupLevel - 1, 2_000],
])("a user whom %s removes and %s adds at level %i has generation %i", (remover, adder, level, expected) => {
  let state = open(level);
  changeSetup(state, "remove", remover === "the file", level);
  state = reopened(state);
  if (adder === "ctl") change(state, "userAdd", "bob", 3_000, level);
  else changeSetup(state, "add", adder === "the file", level);
  expect(state.auth.userNames()).toContain("bob");
  expect(state.auth.generationOf("bob")).toBe(expected);
});

test("a rollback of the file does not undo a revocation", () => {
  const state = open(agreedSetupLevel);
  change(state, "userRevoke", "bob", 1_000, agreedSetupLevel);
  for (const step of ["remove", "add"] as const) changeSetup(state, step, true, agreedSetupLevel);
  expect(state.auth.generationOf("bob")).toBe(1_000);
});

test("a revocation exceeds a reserved generation, even if the clock goes back", () => {
  const { generations } = open(reservedGenerationsLevel).auth;
  generations.reserve("alice", 3_000);
  generations.advance("alice", 1_000);
  expect(generations.all.get("alice")).toBe(3_001);
});

function restored(snapshot: StateMachine, running: StateMachine, withUsers = true): StateMachine {
  for (const state of [snapshot, running]) state.close();
  const restore = {
    id: "1",
    coordinator: "1",
    source: "",
    snapshotRevision: 1,
    bytes: 0,
    sha256: "",
    withUsers,
  };
  graftState(snapshot.database, running.database, {
    restore,
    index: running.appliedIndex + 1,
    term: 1,
    atMs: 3_000,
  });
  return StateMachine.open(snapshot.database);
}

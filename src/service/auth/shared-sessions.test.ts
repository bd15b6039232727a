import { expect, test } from "bun:test";
import { Cluster } from "../../../test/sim/cluster";
import { archivedData, commandOf } from "../../backup/archived-entry";
import { newestLevel } from "../../base/feature-level";
import { signOutsKind } from "../../state/auth/session-records";
import { loginMs, SharedSessions } from "./shared-sessions";

function started(size: number) {
  const cluster = new Cluster(size, 1).start();
  cluster.until(() => cluster.running().every(({ state }) => state.featureLevel === newestLevel));
  const now = { ms: 1_000_000 };
  const all = cluster.running().map((member) => new SharedSessions(member, () => now.ms));
  const signOut = (id: string, user: string, beganAtMs = now.ms) =>
    cluster.clock.settle(all[0]!.signOut({ id, user, beganAtMs }));
  return { cluster, now, all, signOut };
}

test("all members get the key, but the log archive does not", () => {
  const { cluster, all } = started(3);
  cluster.clock.settle(all[0]!.ensureKey());
  cluster.clock.settle(all[1]!.catchUp());
  const [key] = all[0]!.keys();
  expect(all[1]!.keys()).toEqual([key!]);
  const { log, state } = cluster.running()[0]!;
  const [entry] = log.read(state.appliedIndex, state.appliedIndex + 1, 1_000_000);
  const data = archivedData(entry!, commandOf(entry!));
  expect([entry!.data, data].map((bytes) => Buffer.from(bytes).includes(key!))).toEqual([true, false]);
  expect(commandOf({ ...entry!, data })?.operation).toMatchObject({ case: "record", value: { value: "" } });
});

test("a sign-out without a quorum applies locally at once, and elsewhere when the quorum returns", () => {
  const { cluster, now, all, signOut } = started(3);
  const session = { id: "a", user: "alice", beganAtMs: now.ms };
  for (const node of cluster.nodes.slice(1)) cluster.crash(node);
  expect(signOut("a", "alice")).toBe(false);
  expect(all[0]!.isSignedOut(session)).toBe(true);
  const other = new SharedSessions(cluster.open(cluster.nodes[1]!), () => now.ms);
  cluster.until(() => other.isSignedOut(session));
  expect(other.isSignedOut({ ...session, id: "b" })).toBe(false);
});

test("frequent sign-outs neither revive a session nor end another user's session", () => {
  const { cluster, now, signOut } = started(1);
  for (let count = 0; count < 120; count++) expect(signOut(`s${count}`, "alice", now.ms + count)).toBe(true);
  const reader = new SharedSessions(cluster.leader(), () => now.ms);
  for (let count = 0; count < 120; count++)
    expect(reader.isSignedOut({ id: `s${count}`, user: "alice", beganAtMs: now.ms + count })).toBe(true);
  expect(reader.isSignedOut({ id: "new", user: "alice", beganAtMs: now.ms + 120 })).toBe(false);
  expect(reader.isSignedOut({ id: "old", user: "bob", beganAtMs: now.ms })).toBe(false);
});

test("more users than there are records can sign out, and expired records are reused", () => {
  const { cluster, now, all, signOut } = started(1);
  for (let count = 0; count < 260; count++) expect(signOut("a", `u${count}`)).toBe(true);
  expect(all[0]!.isSignedOut({ id: "a", user: "u259", beganAtMs: now.ms })).toBe(true);
  now.ms += 3 * loginMs;
  for (const id of ["b", "c", "d"]) expect(signOut(id, "late")).toBe(true);
  expect(cluster.leader().state.namedRecords.count(signOutsKind)).toBeLessThan(256);
});

test("the key is replaced daily, and the old one is valid until its sessions have expired", () => {
  const { cluster, now, all } = started(1);
  const sessions = all[0]!;
  cluster.clock.settle(sessions.ensureKey());
  const [first] = sessions.keys();
  void sessions.maintainKeys(false);
  const after = (durationMs: number): string[] => {
    now.ms += durationMs;
    cluster.clock.settle(cluster.leader().pause(61_000), 120_000);
    return sessions.keys();
  };
  expect(after(2 * loginMs)).toEqual([first!]);
  const [second, old] = after(loginMs);
  expect(old).toBe(first!);
  expect(after(loginMs - 1)).toEqual([second!, first!]);
  expect(after(1)).toEqual([second!]);
});

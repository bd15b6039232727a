/** Three Keelsons beside three reference etcds: an operator's session with both must go the same way. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { type Cluster, startCluster } from "../tools/cluster";
import {
  addLearner,
  leasesEverywhere,
  lookAround,
  moveLeader,
  promoteAndUpdate,
  removeMembers,
  Session,
  strictChecks,
  useLearner,
  withoutQuorum,
} from "./cluster-session";

/** The compared output depends on which member is the leader, so a one-second pause must not cause an election. */
const flags = ["--election-timeout=2000"];

let reference: Cluster;
let subject: Cluster;
let theirs: Session;
let ours: Session;

beforeAll(async () => {
  [reference, subject] = await Promise.all([
    startCluster({ size: 3, kind: "etcd", flags }),
    startCluster({ size: 3, flags }),
  ]);
  expect(subject.kind).toBe(process.env["KEELSON_TEST_SUBJECT"] === "etcd" ? "etcd" : "keelson");
  theirs = new Session(reference);
  ours = new Session(subject);
});
afterAll(async () => {
  await Promise.all([reference.kill(), subject.kill()]);
});

/** Plays one part of the session on both clusters; every note has to be equal. */
async function both(part: (session: Session) => Promise<void>): Promise<void> {
  const before = theirs.notes.length;
  await Promise.all([part(theirs), part(ours)]);
  expect(theirs.notes.length).toBeGreaterThan(before);
  expect(ours.notes.slice(before)).toEqual(theirs.notes.slice(before));
}

describe("three members look the same to an operator as three etcd members", () => {
  test("member list, endpoint status, health and hashkv in every format; defrag; alarms", () =>
    both(lookAround));
  test("a lease behaves the same on the leader and on followers", () => both(leasesEverywhere));
  test("move-leader: to a follower, from a follower, to itself and to unknown members", () =>
    both(moveLeader));
  test("the last of three members serves and rejects the same requests", () => both(withoutQuorum));
  test("member add: learner, limits, duplicate and bad URLs; promotion of a learner that is not ready", () =>
    both(addLearner));
  test("a learner serves the same requests as etcd's, and rejects the rest", () => both(useLearner));
  test("promotion, and new peer URLs", () => both(promoteAndUpdate));
  test("a removed follower and a removed leader both exit", () => both(removeMembers));
  test("strict reconfiguration checks in a two-member cluster", () => both(strictChecks));
});

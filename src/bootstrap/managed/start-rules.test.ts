import { expect, test } from "bun:test";
import { membersIdle } from "../../member/managed/lost-quorum";
import type { TroubleCause } from "../../member/managed/protocol";
import type { Hello } from "./messages";
import {
  hasPeerForRepair,
  isRestoringFounder,
  mayHaveLogElsewhere,
  noClusterFound,
  stepWithoutLog,
  stepWithUnusableData,
  waitingToJoin,
  wasRemoved,
} from "./start-rules";
import { emptyNote, formationOf, options, peer, running, surveyOf, usedNote } from "./test-support";
import type { VolumeNote } from "./volume";

const founded = formationOf("a");
const restored = { ...founded, restore: { source: "s3", point: "1" } };

test.each<[string, VolumeNote, boolean, string]>([
  ["an empty volume looks for a cluster", emptyNote, false, "find-cluster"],
  ["a founder creates it", { ...emptyNote, founded }, false, "found"],
  ["a founder does not create it twice", { ...usedNote, founded }, false, "find-cluster"],
  ["even a founder waits if it is forced", { ...emptyNote, founded }, true, "wait"],
])("without a log: %s", (_, note, isForced, kind) => {
  const facts = { note, isForced, isEmpty: note === emptyNote, logDirectory: "/data/log" };
  expect<string>(stepWithoutLog(facts).kind).toBe(kind);
});

test.each<[string, VolumeNote, boolean]>([
  ["during a restore", { ...emptyNote, founded: restored }, true],
  ["not after the restore", { ...usedNote, founded: restored }, false],
  ["not without a restore", { ...emptyNote, founded }, false],
])("a log counts only with a database: %s", (_, note, expected) => {
  expect(isRestoringFounder(note)).toBe(expected);
});

test.each<[string, VolumeNote, string | undefined, boolean]>([
  ["if the member is unknown", emptyNote, undefined, true],
  ["if --wal-dir has changed", usedNote, "/wal", true],
  ["not otherwise", usedNote, undefined, false],
])("the log may be elsewhere: %s", (_, note, walDirectory, expected) => {
  expect(mayHaveLogElsewhere(note, { ...options, walDirectory })).toBe(expected);
});

test.each<[string, Partial<VolumeNote>, boolean, boolean]>([
  ["--cluster-size implies one", {}, false, true],
  ["the stored members override the flag", { members: founded.founders }, false, false],
  ["an announcement overrides both", { members: founded.founders }, true, true],
])("a peer for a repair: %s", (_, note, isClaimed, expected) => {
  expect(hasPeerForRepair({ ...usedNote, ...note }, options, isClaimed)).toBe(expected);
});

test.each<[string, boolean, string]>([
  ["is repaired", false, "find-cluster"],
  ["cannot be forced", true, "wait"],
])("unusable data: %s", (_, isForced, kind) => {
  expect<string>(stepWithUnusableData({ cause: "damaged", reason: "" }, isForced).kind).toBe(kind);
});

test.each<[string, TroubleCause, string | undefined, string]>([
  ["a removal comes first", "removed", "timeout", "this member was removed"],
  [
    "failed discovery comes next",
    "damaged",
    "timeout",
    "this member must join the cluster (why): cannot resolve",
  ],
  [
    "otherwise the members are idle",
    "damaged",
    undefined,
    `this member must join the cluster (why): ${membersIdle.message}`,
  ],
])("without a running peer: %s", (_, cause, problem, start) => {
  const waiting = noClusterFound(surveyOf([peer("a")], { problem }), { cause, reason: "" });
  expect(waitingToJoin("why", waiting).message).toStartWith(start);
});

const forced = running("c", { forkId: "f", isRemoved: true });

test.each<[string, Hello[], boolean]>([
  ["no answer is needed", [], false],
  ["a claim overrides a follower", [running("b"), forced], true],
  ["the leader overrides a claim", [running("b", { isLeader: true }), forced], false],
  ["a leader with this member's id does not", [running("a", { isLeader: true }), forced], true],
  ["a rejected fork is ignored", [running("c", { forkId: "rejected", isRemoved: true })], false],
  ["another cluster is ignored", [running("c", { id: "other", isRemoved: true })], false],
])("removal: %s", (_, others, expected) => {
  const note = { ...usedNote, rejectedForkId: "rejected" };
  expect(wasRemoved(others, { clusterId: "ours", memberId: "a" }, note)).toBe(expected);
});

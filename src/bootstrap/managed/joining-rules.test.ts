import { expect, test } from "bun:test";
import {
  chooseCluster,
  compareForks,
  forkReliability,
  type JoiningFacts,
  mustKeepOldData,
  type OldDataFacts,
} from "./joining-rules";
import type { Hello } from "./messages";
import { emptyNote, formationOf, options, peer, running, surveyOf, urlOf, usedNote } from "./test-support";
import type { VolumeNote } from "./volume";

const self = peer("a");
const b = running("b", { isLeader: true });
const forked = running("c", { isLeader: true, forkId: "f" });
const twin = { ...running("d"), memberId: "b" };
const foreign = running("e", { id: "other" });
const newcomer: JoiningFacts = { options, incarnation: "a", clusterId: undefined, survey: surveyOf([b]) };
const listsForeign = surveyOf([self, b, foreign], {
  discovered: [urlOf("a"), urlOf("e")],
  announcers: [urlOf("b")],
});

test.each<[string, Partial<JoiningFacts>, string]>([
  ["--peers includes the newcomer", { survey: surveyOf([self, b]) }, "b"],
  ["--peers is partial", { options: { ...options, hasPartialList: true } }, "b"],
  ["it has announced itself", { survey: surveyOf([b], { discovered: [], announcers: [urlOf("b")] }) }, "b"],
  ["--peers overrides an announcement", { survey: listsForeign }, "e"],
  ["the stored cluster overrides --peers", { clusterId: "ours", survey: listsForeign }, "b"],
])("the cluster to join: %s", (_, facts, name) => {
  expect(chooseCluster({ ...newcomer, ...facts })).toMatchObject([{ url: urlOf(name) }]);
});

test.each<[string, string | undefined, Hello[], string]>([
  ["the stored cluster is absent", "ours", [foreign], "belongs to cluster ours"],
  ["a split is reported before duplicate ids", "ours", [b, forked, twin], "has split the cluster"],
  ["duplicate ids are reported before mixed clusters", undefined, [b, twin, foreign], "with the same IDs"],
  ["mixed clusters are reported before a missing entry", undefined, [b, foreign], "different clusters"],
  ["--peers lacks the newcomer", undefined, [b], "does not include this member"],
])("no cluster to join: %s", (_, clusterId, hellos, text) => {
  const facts = { ...newcomer, clusterId, survey: surveyOf(hellos) };
  expect(chooseCluster(facts)).toMatchObject({ message: expect.stringContaining(text) });
});

test("a copy of the forced member from before the recovery does not block joins", () => {
  const oldMachine = { ...running("d"), memberId: "c" };
  const facts = { ...newcomer, survey: surveyOf([self, forked, oldMachine]) };
  expect(chooseCluster(facts)).toContainEqual(expect.objectContaining({ url: urlOf("c"), isLeader: true }));
});

const fork = { id: "f", index: 10, term: 2 };

test.each<[string, VolumeNote, OldDataFacts["relation"]]>([
  ["without ids", { ...emptyNote, fork }, "unknown"],
  ["from after the recovery", { ...usedNote, fork }, "same"],
  ["from before the recovery", usedNote, "different"],
])("the fork of old data: %s", (_, note, relation) => {
  expect(compareForks(note, fork)).toBe(relation);
});

test.each<[string, Partial<VolumeNote>, string | undefined, OldDataFacts["reliability"]]>([
  ["a founder", { founded: formationOf("a") }, undefined, "reliable"],
  ["a listed id", {}, "a", "reliable"],
  ["data from before the conversion", {}, undefined, "unreliable"],
  ["an admitted member", { wasAdmitted: true }, undefined, "unless-restored"],
  ["a converted member", { wasConverted: true }, "x", "unless-restored"],
])("the reliability of forks: %s", (_, note, replacedId, expected) => {
  expect(forkReliability({ ...usedNote, ...note }, replacedId)).toBe(expected);
});

const ordinary: OldDataFacts = {
  hasDiverged: false,
  relation: "same",
  reliability: "reliable",
  ownFork: undefined,
  clusterFork: undefined,
  logEnd: undefined,
  wasRestoredAlone: false,
};
const covered = { relation: "different", clusterFork: fork, logEnd: { index: 10, term: 2 } } as const;

test.each<[string, Partial<OldDataFacts>, boolean]>([
  ["not after an ordinary repair", {}, false],
  ["after a divergence", { hasDiverged: true }, true],
  ["if its cluster is unknown", { relation: "unknown" }, true],
  ["if a fork may be unrecorded", { reliability: "unreliable" }, true],
  ["after a separate restore", { reliability: "unless-restored", wasRestoredAlone: true }, true],
  ["not without such a restore", { reliability: "unless-restored" }, false],
  ["not if the fork has its whole log", covered, false],
  ["if its log is newer than the fork", { ...covered, logEnd: { index: 11, term: 2 } }, true],
  ["if its log is unreadable", { ...covered, logEnd: undefined }, true],
  ["after two recoveries", { ...covered, clusterFork: { ...fork, previous: "e" } }, true],
])("old data is kept: %s", (_, facts, expected) => {
  expect(mustKeepOldData({ ...ordinary, ...facts })).toBe(expected);
});

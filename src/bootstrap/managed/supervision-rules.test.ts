import { create } from "@bufbuild/protobuf";
import { expect, test } from "bun:test";
import type { IdlePeer } from "../../member/managed/protocol";
import { staleFlags } from "../../member/managed/stale-flags";
import { MemberSchema } from "../../proto/gen/etcd/rpc_pb";
import type { Hello } from "./messages";
import {
  conversionOf,
  findOtherCluster,
  idleVoters,
  isRepairComplete,
  judgeRemoval,
  listedPeersOf,
  type OtherCluster,
  type RemovalFacts,
  type RemovalVerdict,
  type RepairFacts,
  shouldRegisterAddress,
} from "./supervision-rules";
import { formationOf, peer, running, surveyOf, urlOf, usedNote } from "./test-support";
import type { VolumeNote } from "./volume";

test.each<[string, Partial<RemovalFacts>, RemovalVerdict]>([
  ["a quorum refutes it", { hasQuorum: true }, "report-split"],
  [
    "a quorum rejects another fork",
    { hasQuorum: true, isFromOtherFork: true, isLeaderless: true },
    "reject-fork",
  ],
  ["a member without a leader accepts it from the same fork", {}, "stop"],
  ["a known leader postpones it", { knowsLeader: true }, "undecided"],
  ["another fork is not followed during an election", { isFromOtherFork: true }, "undecided"],
  ["another fork is followed after quorum loss", { isFromOtherFork: true, isLeaderless: true }, "stop"],
])("a claim of removal: %s", (_, facts, verdict) => {
  const base = { isFromOtherFork: false, hasQuorum: false, knowsLeader: false, isLeaderless: false };
  expect(judgeRemoval({ ...base, ...facts })).toBe(verdict);
});

test.each<[string, Hello[], boolean, IdlePeer[]]>([
  ["an empty volume", [peer("b")], false, [{ name: "b", isEmpty: true }]],
  ["a used volume", [peer("b", { volume: "used" })], false, [{ name: "b", isEmpty: false }]],
  ["not a learner", [peer("b")], true, []],
  ["not an unreachable voter", [], false, []],
  ["not a starting voter", [peer("b", { isStarting: true })], false, []],
  ["not a running voter", [running("b")], false, []],
])("idle voters: %s", (_, hellos, isLearner, idle) => {
  expect(idleVoters([{ name: "", peerURLs: [urlOf("b")], isLearner }], surveyOf(hellos))).toEqual(idle);
});

test.each<[string, Hello[], OtherCluster["kind"] | undefined]>([
  ["there is none", [running("b")], undefined],
  ["a member without peers waits", [running("c", { id: "other" })], "wait"],
  ["a member with peers warns", [running("b"), running("c", { id: "other" })], "warn"],
])("another cluster: %s", (_, hellos, kind) => {
  expect(findOtherCluster(surveyOf([running("a"), ...hellos]), "ours", "a")?.kind).toBe(kind);
});

test.each<[string, Hello, string]>([
  ["takes the registered URL of its member", { ...running("b"), memberId: "b" }, "new"],
  ["keeps it during a restart", peer("b"), "old"],
])("an entry of --peers: %s", (_, hello, registeredUrl) => {
  const url = urlOf("b");
  const members = [{ ID: 0xbn, peerURLs: ["new"] }];
  expect(listedPeersOf(surveyOf([hello]), "ours", members, [{ url, registeredUrl: "old" }])).toEqual([
    { url, registeredUrl },
  ]);
});

test("an entry of --peers is reported as stale once its member has moved away", () => {
  const at = (url: string) => [create(MemberSchema, { ID: 0xbn, name: "b", peerURLs: [url] })];
  const answered = surveyOf([{ ...running("b"), memberId: "b" }]);
  const before = listedPeersOf(answered, "ours", at("http://alias:2380"));
  const warningsAt = (url: string) => {
    const members = at(url);
    const listedPeers = listedPeersOf({ ...answered, answers: new Map() }, "ours", members, before);
    const probeOf = () => ({ restores: true, listedPeers }) as never;
    return staleFlags({ record: { size: 1, joins: [] } as never, members, probeOf });
  };
  expect(warningsAt("http://alias:2380")).toEqual([]);
  expect(warningsAt("http://moved:2380")[0]?.message).toContain(`would wait for ${urlOf("b")}`);
});

test.each<[string, string, string[], boolean]>([
  ["an unused loopback URL is replaced", "localhost", ["a"], true],
  ["a working loopback URL stays", "localhost", ["a", "localhost"], false],
  ["the new URL must work", "localhost", [], false],
  ["any other URL stays", "old", ["a"], false],
])("the registered address: %s", (_, host, ownHosts, expected) => {
  const survey = surveyOf([], { answers: new Map(ownHosts.map((own) => [urlOf(own), peer("a")])) });
  expect(shouldRegisterAddress([urlOf(host)], [urlOf("a")], "a", survey)).toBe(expected);
});

const fork = { id: "f", index: 1, term: 1 };
const ownFork = { ...fork, id: "own" };

test.each<[string, Partial<VolumeNote>, boolean, Partial<VolumeNote>]>([
  ["waits for the record", {}, false, {}],
  ["copies the record's fork", {}, true, { wasConverted: true, fork }],
  ["prefers the stored fork", { fork: ownFork }, true, { wasConverted: true, fork: ownFork }],
  ["skips a founder", { founded: formationOf("a") }, true, {}],
  ["skips an admitted member", { wasAdmitted: true }, true, {}],
])("conversion: %s", (_, note, hasRecord, added) => {
  expect(conversionOf({ ...usedNote, ...note }, hasRecord ? { fork } : undefined)).toEqual(added);
});

test.each<[string, Partial<RepairFacts>, boolean]>([
  ["on a verified voter", {}, true],
  ["not on a learner", { isVoter: false }, false],
  ["not with damage", { isDamaged: true }, false],
  ["not before a scrub", { isVerified: false }, false],
])("a repair is complete: %s", (_, facts, expected) => {
  expect(isRepairComplete({ isVoter: true, isDamaged: false, isVerified: true, ...facts })).toBe(expected);
});

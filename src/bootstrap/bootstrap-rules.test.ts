import { expect, test } from "bun:test";
import type { KnownMember, PeerAnswer } from "./peer-pages";
import {
  blockingFounders,
  chooseFirstStart,
  type FirstStart,
  type FirstStartFacts,
  planAsAdded,
  requireOneCluster,
} from "./bootstrap-rules";

const defaults: FirstStartFacts = {
  savedPlan: undefined,
  flagProblem: undefined,
  hasRestoreFlag: false,
  hasJoinFlag: false,
  usesDiscovery: false,
  initialClusterState: "new",
  initialMemberCount: 1,
};
const identity = { clusterId: 9n, memberId: 1n };
const savedPlan = { ...identity, name: "m1", members: [], promote: true };

test.each<[string, Partial<FirstStartFacts>, FirstStart["kind"]]>([
  ["a saved plan overrides the flags", { savedPlan, flagProblem: "bad", hasRestoreFlag: true }, "resume"],
  ["invalid flags prevent a restore", { flagProblem: "bad", hasRestoreFlag: true }, "refuse"],
  ["a single member restores", { hasRestoreFlag: true }, "restore"],
  ["no restore with --join", { hasRestoreFlag: true, hasJoinFlag: true }, "refuse"],
  ["no restore into a cluster", { hasRestoreFlag: true, initialClusterState: "existing" }, "refuse"],
  ["no restore with other founders", { hasRestoreFlag: true, initialMemberCount: 2 }, "refuse"],
  ["no restore with discovery", { hasRestoreFlag: true, usesDiscovery: true }, "refuse"],
  ["--join overrides the cluster state", { hasJoinFlag: true, initialClusterState: "existing" }, "add-self"],
  ["an existing cluster", { initialClusterState: "existing" }, "join-as-added"],
  ["a new cluster", {}, "found"],
])("the first start: %s", (_, facts, kind) => {
  expect(chooseFirstStart({ ...defaults, ...facts }).kind).toBe(kind);
});

const memberOf = (id: bigint): KnownMember => ({
  id,
  name: `m${id}`,
  peerUrls: [`url${id}`],
  clientUrls: [],
  isLearner: false,
});
const members = [1n, 2n, 3n].map(memberOf);
const flags = { name: "m1", dataDirectory: "/data", initialCluster: members };
const current: PeerAnswer = { clusterId: 9n, peerUrl: "url2", members };
const foreign: PeerAnswer = { clusterId: 8n, peerUrl: "url3", members: [] };
const etcd = { ...current, isEtcd: true };
const withoutSelf = { ...current, members: members.slice(1) };
const withExtra = { ...current, members: [2n, 3n, 4n].map(memberOf) };
const started = { ...current, members: members.map((one) => ({ ...one, clientUrls: ["client"] })) };
const planOf = (answers: PeerAnswer[]) => planAsAdded(answers, members[0]!, flags, Bun.deepEquals);

test.each<[string, PeerAnswer[], string]>([
  ["no answer", [], "no member responds"],
  ["etcd is reported first", [foreign, etcd], "etcd"],
  ["two cluster ids", [current, foreign], "mixes two clusters"],
])("not one cluster: %s", (_, answers, text) => {
  expect(() => requireOneCluster(answers, ["url2", "url3"])).toThrow(text);
});

test.each<[string, PeerAnswer[], string]>([
  ["a member that the flags lack is reported first", [withExtra], "has no member at url4"],
  ["the first answer gives the reason", [withoutSelf, withExtra], "add it first"],
  ["any answer can show an earlier start", [current, started], "has been started before"],
])("an added member is refused: %s", (_, answers, text) => {
  expect(() => planOf(answers)).toThrow(text);
});

test("an added member skips the answer of a lagging peer", () => {
  expect(planOf([withoutSelf, current])).toMatchObject(identity);
});

test.each<[string, PeerAnswer[], PeerAnswer[]]>([
  ["not for unreachable peers", [], []],
  ["not for a foreign minority", [current, foreign], []],
  ["for a foreign majority, which includes etcd", [etcd, foreign], [etcd, foreign]],
])("a founder waits: %s", (_, answers, blocking) => {
  expect(blockingFounders(answers, identity, flags)).toEqual(blocking);
});

test.each<[string, PeerAnswer, string]>([
  ["after its removal", withoutSelf, "has been removed"],
  ["after an earlier start", started, "already been bootstrapped"],
])("a founder is refused: %s", (_, answer, text) => {
  expect(() => blockingFounders([answer], identity, flags)).toThrow(text);
});

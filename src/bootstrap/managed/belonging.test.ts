import { expect, test } from "bun:test";
import { strangerObstacle, tiesOfData, tiesOfEmpty } from "./belonging";
import type { Hello } from "./messages";
import type { Survey } from "./survey";

const urlOf = (host: string) => `http://${host}:2380`;
const names = ["db-1", "db-2", "db-3"];

const helloOf = (name: string, incarnation: string, more: Partial<Hello> = {}): Hello => ({
  incarnation,
  volumeId: incarnation,
  name,
  peerUrls: [urlOf(name)],
  size: 3,
  volume: "used",
  ...more,
});
const cluster = { id: "c", isLeader: true, voterUrls: names.map(urlOf), forkId: "", isRemoved: false };
const self = helloOf("db-3", "0");
const running = helloOf("db-1", "1", { cluster });
const movedPeer = helloOf("db-2", "2", { idleLog: { clusterId: "c", end: { index: 1, term: 1 } } });
const lastMovedPeer = { ...movedPeer, name: "db-1", incarnation: "4" };
const otherCluster = helloOf("test-1", "3", { cluster: { ...cluster, id: "d" } });

function surveyOf(peers: string, answers: Record<string, Hello>, announcers: string[] = []): Survey {
  return {
    discovered: peers.split(",").map(urlOf),
    announcers: announcers.map(urlOf),
    problem: undefined,
    answers: new Map(Object.entries(answers).map(([host, hello]) => [urlOf(host), hello])),
    failures: new Map(),
  };
}

interface Place {
  readonly hostName?: string;
  readonly advertised?: string;
  readonly members?: readonly string[];
}

/** Whether the data of db-3 may start, by default on the machine `new`. */
function starts(survey: Survey, { hostName = "new", advertised = "new", members = names }: Place = {}) {
  const note = {
    volumeId: "0",
    member: { clusterId: "c", memberId: "3", name: "db-3", hostName: "db-3" },
    members: members.map((name) => ({ name, peerUrls: [urlOf(name)] })),
  };
  const own = { name: "db-3", hostName, peerUrls: [urlOf(advertised)], incarnation: self.incarnation };
  return strangerObstacle(tiesOfData(note, own, survey)!) === undefined;
}

test.each<[string, Survey, Place?]>([
  ["a pod with a new address", surveyOf("new", { "db-1": running }), { hostName: "db-3" }],
  ["a renamed host", surveyOf("gone", { "db-1": running, "db-3": self }), { advertised: "db-3" }],
  ["a move that lists a member", surveyOf("db-2,new", { "db-1": running })],
  ["a move that lists a member by another name", surveyOf("alias", { "db-1": running, alias: running })],
  ["a move that lists a member while all are down", surveyOf("db-2,new", {})],
  [
    "a renumbered cluster",
    surveyOf("new,peer,last", { peer: movedPeer, last: lastMovedPeer, "db-1": otherCluster }),
  ],
  ["a renumbered single member", surveyOf("new", {}), { members: ["db-3"] }],
])("%s starts", (_, survey, place = {}) => expect(starts(survey, place)).toBe(true));

test.each<[string, Survey, Place?]>([
  ["a copy beside its cluster", surveyOf("new", { "db-1": running, new: self })],
  ["a copy that is cut off from its cluster", surveyOf("new,peer", { new: self })],
  ["a copy that lists other copies", surveyOf("new,peer", { "db-1": running, peer: movedPeer })],
  ["a copy of a stopped cluster that lists only some others", surveyOf("new,peer", { peer: movedPeer })],
  ["a copy that lists another cluster", surveyOf("new,peer", { peer: otherCluster })],
  ["a copy that advertises the original's URL", surveyOf("new", { "db-1": running }), { advertised: "db-3" }],
  ["a copy that resolves the original's name to itself", surveyOf("new", { "db-1": running, "db-3": self })],
])("%s waits", (_, survey, place = {}) => expect(starts(survey, place)).toBe(false));

test.each([
  [false, false, "new"],
  [true, true, "new"],
  [true, false, "db-2,new"],
  [true, false, "test-1,new"],
])("an empty volume may join: %p, if it is recognized: %p, and lists %s", (mayJoin, isRecognized, peers) => {
  const survey = surveyOf(peers, { "db-1": running, "test-1": otherCluster }, ["db-1"]);
  expect(strangerObstacle(tiesOfEmpty(isRecognized, survey)!) === undefined).toBe(mayJoin);
});

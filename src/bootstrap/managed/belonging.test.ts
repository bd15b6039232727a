import { expect, test } from "bun:test";
import { encodeJson } from "../../member/requests/peer-json";
import { silenceMs, BelongingCheck, type Ties, tiesOfData, tiesOfEmpty } from "./belonging";
import type { NodeIo } from "./io";
import type { Hello } from "./messages";
import type { PeerSurvey } from "./survey";
import { clusterReport } from "./test-support";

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
const cluster = clusterReport({ id: "c", isLeader: true, voterUrls: names.map(urlOf) });
const self = helloOf("db-3", "a");
const running = helloOf("db-1", "1", { cluster });
const movedPeer = helloOf("db-2", "2", { idleLog: { clusterId: "c", end: { index: 1, term: 1 } } });
const lastMovedPeer = { ...movedPeer, name: "db-1", incarnation: "4" };
const otherCluster = helloOf("test-1", "3", { cluster: { ...cluster, id: "d" } });

function surveyOf(peers: string, answers: Record<string, Hello>, announcers: string[] = []): PeerSurvey {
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
  /** The value of `--peers`. The previous start used "old". */
  readonly peers?: string;
  /** Whether the other members reach this process at db-3's address. */
  readonly isReached?: boolean;
  readonly isSoleVoter?: boolean;
}

/** A clone that keeps db-3's host name, and therefore advertises db-3's peer URL. */
const clone: Place = { hostName: "db-3", advertised: "db-3", peers: "changed" };

const allMoved = surveyOf("new,peer,last", { peer: movedPeer, last: lastMovedPeer });

/** Wraps a `BelongingCheck` with a fake clock. Each call takes the current time as an argument. */
function checkOf(isReached = false) {
  let nowMs = 0;
  const check = new BelongingCheck(self.incarnation, {
    clock: { after: () => () => {}, monotonicMs: () => nowMs },
    request: async () => encodeJson(isReached ? { incarnation: self.incarnation } : {}),
  } as unknown as NodeIo);
  return (atMs: number, ties: Ties) => {
    nowMs = atMs;
    return check.obstacle(ties);
  };
}

/** Calls `tiesOfData` for db-3's data directory. The default host name is "new". */
function tiesOf(survey: PeerSurvey, place: Place = {}): Ties {
  const { hostName = "new", advertised = "new", members = names, peers = "old", isSoleVoter = false } = place;
  const note = {
    volumeId: "0",
    member: { clusterId: "c", memberId: "3", name: "db-3", hostName: "db-3", peers: "old" },
    members: members.map((name) => ({
      name,
      peerUrls: [urlOf(name)],
      isLearner: isSoleVoter && name !== "db-3",
    })),
  };
  const own = { name: "db-3", hostName, peers, peerUrls: [urlOf(advertised)], incarnation: self.incarnation };
  return tiesOfData(note, own, survey)!;
}

/** Whether db-3 may start, immediately or after `silenceMs`. */
async function starts(survey: PeerSurvey, place: Place) {
  const [check, ties] = [checkOf(place.isReached), tiesOf(survey, place)];
  return (await check(0, ties)) === undefined || (await check(silenceMs, ties)) === undefined;
}

test.each<[string, PeerSurvey, Place?]>([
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
  [
    "an original whose new --peers lists no member",
    surveyOf("next", { "db-1": running }),
    { ...clone, isReached: true },
  ],
  [
    "such an original while the others wait too",
    surveyOf("next", { "db-2": movedPeer }),
    { ...clone, isReached: true },
  ],
  [
    "a sole voter that no longer lists its stopped learners",
    surveyOf("db-3", {}),
    { ...clone, isSoleVoter: true },
  ],
  [
    "a renumbered majority that lists the lost member's old address",
    surveyOf("new,peer,db-1", { peer: movedPeer }),
    clone,
  ],
  ["a move that lists a member which has moved before", surveyOf("new,peer", { peer: running }), clone],
  ["a renumbered cluster that has stored no names yet", allMoved, { members: ["", "", "db-3"] }],
])("%s starts", async (_, survey, place = {}) => expect(await starts(survey, place)).toBe(true));

test.each<[string, PeerSurvey, Place?]>([
  ["a copy beside its cluster", surveyOf("new", { "db-1": running, new: self })],
  ["a copy that is cut off from its cluster", surveyOf("new,peer", { new: self })],
  ["a copy that lists other copies", surveyOf("new,peer", { "db-1": running, peer: movedPeer })],
  ["a copy of a stopped cluster that lists only some others", surveyOf("new,peer", { peer: movedPeer })],
  ["a copy that lists another cluster", surveyOf("new,peer", { peer: otherCluster })],
  ["a copy that advertises the original's URL", surveyOf("new", { "db-1": running }), { advertised: "db-3" }],
  ["a copy that resolves the original's name to itself", surveyOf("new", { "db-1": running, "db-3": self })],
  ["a clone that keeps its host name", surveyOf("new", { "db-1": running, "db-3": self }), clone],
  ["a clone that lists itself by that name", surveyOf("db-3,peer", { "db-1": running, "db-3": self }), clone],
  ["such a clone while it is cut off", surveyOf("db-3,peer", { "db-3": self }), clone],
  ["a majority of clones that is cut off", surveyOf("new,peer", { peer: movedPeer }), clone],
  ["a clone that lists other clones", surveyOf("new,peer", { "db-1": running, peer: movedPeer }), clone],
])("%s waits", async (_, survey, place = {}) => expect(await starts(survey, place)).toBe(false));

test("a cluster counts as renumbered only after an unbroken silence", async () => {
  const check = checkOf();
  const besideOriginal = surveyOf("new,peer,last", { peer: movedPeer, last: lastMovedPeer, "db-1": running });
  expect((await check(0, tiesOf(allMoved)))?.message).toContain("all members have new addresses");
  expect(await check(silenceMs - 1, tiesOf(besideOriginal))).toBeDefined();
  expect(await check(silenceMs, tiesOf(allMoved))).toBeDefined();
  expect(await check(2 * silenceMs, tiesOf(allMoved))).toBeUndefined();
});

test.each([
  ["Members not found: http://db-1:2380", surveyOf("new,peer,last", { peer: movedPeer })],
  ["cannot be resolved: no record", { ...surveyOf("", { "db-1": running }), problem: "no record" }],
])("the reason for waiting says: %s", async (text, survey) => {
  expect((await checkOf()(0, tiesOf(survey)))?.message).toContain(text);
});

test.each([
  [false, false, "new"],
  [true, true, "new"],
  [true, false, "db-2,new"],
  [true, false, "test-1,new"],
])(
  "an empty volume may join: %p, if it is recognized: %p, and lists %s",
  async (mayJoin, isRecognized, peers) => {
    const survey = surveyOf(peers, { "db-1": running, "test-1": otherCluster }, ["db-1"]);
    const obstacle = await checkOf()(0, tiesOfEmpty(isRecognized, survey)!);
    expect(obstacle === undefined).toBe(mayJoin);
  },
);

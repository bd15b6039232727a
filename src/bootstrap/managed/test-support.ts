/** Fixtures for the unit tests in this folder. The process under test is "a", and its cluster is "ours". */
import type { NodeOptions } from "./io";
import type { Formation, Hello } from "./messages";
import type { PeerSurvey } from "./survey";
import type { VolumeNote } from "./volume";

export const urlOf = (name: string): string => `http://${name}:2380`;

export const options: NodeOptions = {
  name: "a",
  peerUrls: [urlOf("a")],
  size: 3,
  peers: "a,b,c",
  settleMs: 0,
  dataDirectory: "/data",
};

export const emptyNote: VolumeNote = { volumeId: "a" };
export const usedNote: VolumeNote = {
  volumeId: "a",
  member: { clusterId: "ours", memberId: "a", name: "a" },
};

/** The answer of a process with an empty volume. Its name also serves as each of its ids. */
export function peer(name: string, more: Partial<Hello> = {}): Hello {
  return {
    incarnation: name,
    volumeId: name,
    name,
    peerUrls: [urlOf(name)],
    size: 3,
    volume: "empty",
    ...more,
  };
}

type ClusterReport = NonNullable<Hello["cluster"]>;

/** What a follower reports about its cluster. */
export function clusterReport(more: Partial<ClusterReport> = {}): ClusterReport {
  const logEnd = { index: 0, term: 0 };
  return {
    id: "ours",
    isLeader: false,
    isAlone: false,
    voterUrls: [],
    logEnd,
    forkId: "",
    isRemoved: false,
    ...more,
  };
}

/** The answer of a process that runs a follower. */
export function running(name: string, more: Partial<ClusterReport> = {}): Hello {
  return peer(name, { volume: "used", memberId: name, cluster: clusterReport(more) });
}

/** A survey in which `--peers` lists exactly these processes, and all of them answer. */
export function surveyOf(hellos: readonly Hello[], more: Partial<PeerSurvey> = {}): PeerSurvey {
  const answers = new Map(hellos.map((hello) => [urlOf(hello.incarnation), hello]));
  return {
    discovered: [...answers.keys()],
    announcers: [],
    problem: undefined,
    answers,
    failures: new Map(),
    ...more,
  };
}

export function formationOf(...names: string[]): Formation {
  return { founders: names.map((name) => ({ volumeId: name, name, peerUrls: [urlOf(name)] })) };
}

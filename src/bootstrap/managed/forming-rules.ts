/**
 * Decides when empty volumes, or identically restored ones, form a cluster. `forming.ts` stores each step, and
 * `bootstrap/managed/README.md` has the safety argument.
 *
 * A formation is a set of founders (initial members) and an optional restore point. A volume proposes one once there is no
 * {@link formingObstacle} and no {@link formingDelay}. {@link nextFormingStep} then runs the agreement protocol.
 */
import { assert } from "../../base/assert";
import { plural } from "../../base/text/format";
import { volumeFileName } from "../../config/stored-member";
import type { Waiting, WaitReason } from "../../member/managed/protocol";
import type { NodeOptions } from "./io";
import { type Formation, type Founder, type Hello, isSameFormation } from "./messages";
import { restoreConflict, restoredDataOf } from "./restored-data";
import { incompleteness, type PeerSurvey } from "./survey";
import type { VolumeNote } from "./volume";

export interface FormingFacts {
  readonly options: NodeOptions;
  /** Identifies this process among the peers. */
  readonly incarnation: string;
  readonly survey: PeerSurvey;
  /** The fingerprint of the volume's data if it was restored offline. Undefined if the volume is empty. */
  readonly restoredData: string | undefined;
  /** `--restore-from`. */
  readonly restoreSource: string | undefined;
  /** Whether a cluster has recently announced itself to this machine. */
  readonly isClaimed: boolean;
  /** The cluster that this volume last asked to join. */
  readonly seen: VolumeNote["seen"];
}

/**
 * How long a process waits for an existing cluster to announce itself before it forms a new one. With a cluster size of 1
 * it waits longer: no peer can report an existing cluster, and the cluster may have grown since the flag was set.
 */
const listenMs = (size: number): number => (size === 1 ? 3_000 : 1_500);

const wait = (reason: WaitReason, message: string): Waiting => ({ reason, message });

export const notListed = ({ peerUrls }: NodeOptions): Waiting =>
  wait(
    "discovery",
    `--peers does not include this member (${peerUrls.join(", ")}); add it, or start a new member with the command that \`keelson scale\` prints`,
  );

/** After a total loss, `--peers` may list machines that were replaced long ago. */
const withStaleList = ({ reason, message }: Waiting): Waiting =>
  wait(
    reason,
    reason === "unreachable" ? `${message}. If it is no longer a member, update --peers` : message,
  );

/** Returns the first reason why a cluster cannot form yet, or undefined if there is none. */
export function formingObstacle(facts: FormingFacts): Waiting | undefined {
  const peers = peersOf(facts.survey);
  return (
    existingData(facts, peers) ??
    existingCluster(facts) ??
    unknownVolumes(facts, peers) ??
    duplicateAmong(peers) ??
    conflictingFlags(facts, peers) ??
    missingEarlierVoters(facts, peers)
  );
}

/** A new cluster must not form while a peer has data, unless that peer and this volume hold the same offline restore. */
function existingData({ restoredData, options }: FormingFacts, peers: readonly Hello[]): Waiting | undefined {
  if (restoredData !== undefined) return restoreConflict(restoredData, peers, options);
  const used = namesOf(peers, ({ volume }) => volume === "used");
  if (used === "") return undefined;
  return wait(
    "not-empty",
    `not forming a new cluster, because ${used} has data but no running member; see the log on that host`,
  );
}

/** An announcement or a forced recovery shows that a cluster exists, even if `--peers` lists only empty volumes. */
function existingCluster({ isClaimed, survey, options }: FormingFacts): Waiting | undefined {
  if (isClaimed)
    return wait(
      "discovery",
      `not forming a new cluster, because an existing one has or had a member at this address; see ${survey.announcers.toSorted().join(", ") || "its members"}`,
    );
  if (options.isRecovering === true)
    return wait(
      "configuration",
      "waiting for the member that --force-new-cluster-on names; to form a new cluster instead, remove the flag",
    );
  return undefined;
}

/** Every peer must report the state of its volume, because it may have data. `--peers` must also include this process. */
function unknownVolumes(
  { survey, incarnation, options }: FormingFacts,
  peers: readonly Hello[],
): Waiting | undefined {
  const incomplete = incompleteness(survey);
  if (incomplete !== undefined) return withStaleList(incomplete);
  if (!peers.some((peer) => peer.incarnation === incarnation)) return notListed(options);
  const starting = namesOf(peers, ({ volume }) => volume === "unknown");
  if (starting !== "") return wait("forming", `waiting for ${starting} to start`);
  return undefined;
}

/** Each founder needs its own volume id, name and peer URLs, because these identify it. */
function duplicateAmong(peers: readonly Hello[]): Waiting | undefined {
  for (const [at, one] of peers.entries()) {
    for (const other of peers.slice(at + 1)) {
      const both = `${one.name} and ${other.name}`;
      if (one.volumeId === other.volumeId)
        return wait(
          "duplicate",
          `${both} have copies of the same volume; delete ${volumeFileName} in one data directory and restart`,
        );
      if (one.name === other.name)
        return wait("duplicate", `two members are named ${one.name}; set a unique --name on each`);
      if (one.peerUrls.some((url) => other.peerUrls.includes(url)))
        return wait("duplicate", `${both} advertise the same peer URL; check --initial-advertise-peer-urls`);
    }
  }
  return undefined;
}

/**
 * All peers must have the same `--cluster-size` and `--restore-from`. The number of peers must equal the cluster size, so
 * that a subset cannot form a second cluster.
 */
function conflictingFlags(facts: FormingFacts, peers: readonly Hello[]): Waiting | undefined {
  const { restoredData, restoreSource: source } = facts;
  const { size } = facts.options;
  const otherSize = namesOf(peers, (peer) => peer.size !== size);
  if (otherSize !== "")
    return wait(
      "size-mismatch",
      `--cluster-size is ${size} on this member, but differs on ${otherSize}; use the same value on all members`,
    );
  if (peers.length !== size) {
    const found = `${plural(peers.length, "member")} (${namesOf(peers, () => true)})`;
    return wait(
      "size-mismatch",
      `--cluster-size is ${size}, but --peers resolves to ${found}; they must match to form a cluster`,
    );
  }
  const otherSource = namesOf(peers, ({ restoreSource }) => restoreSource !== source);
  // A volume that was restored offline does not use --restore-from.
  if (otherSource !== "" && restoredData === undefined)
    return wait("restore", `--restore-from differs on ${otherSource}; use the same value on all members`);
  return undefined;
}

/**
 * If this volume has tried to join a cluster, the voters of that cluster may still have data. A new cluster can form only
 * if all of them are among the peers, or if `--peers` has changed.
 */
function missingEarlierVoters({ seen, options }: FormingFacts, peers: readonly Hello[]): Waiting | undefined {
  const gone = (seen?.peers === options.peers ? seen.voterUrls : []).filter(
    (url) => !peers.some(({ peerUrls }) => peerUrls.includes(url)),
  );
  if (gone.length === 0) return undefined;
  return wait(
    "unreachable",
    `this member previously contacted a cluster with voting members at ${gone.join(", ")}, which may ` +
      `have data; if those members are permanently lost, delete ${volumeFileName} in the data directory ` +
      "and restart",
  );
}

/** The founders are the peers with the same data as this volume. The empty peers of a restored volume join afterwards. */
export function foundersOf({ survey, restoredData }: FormingFacts): Founder[] {
  return peersOf(survey)
    .filter((peer) => peer.restoredData === restoredData)
    .map(({ volumeId, name, peerUrls }) => ({ volumeId, name, peerUrls }));
}

export function areSameFounders(some: Founder[], others: Founder[]): boolean {
  return isSameFormation({ founders: some }, { founders: others });
}

export interface FormingTimes {
  /** How long discovery has returned the same founders while {@link formingObstacle} found no problem. */
  readonly stableMs: number;
  /** How long this process has been trying to form a cluster. */
  readonly listenedMs: number;
}

/** Delays forming a cluster, because incomplete DNS records or a stale `--peers` can hide an existing one. */
export function formingDelay(
  { options, restoredData }: FormingFacts,
  { stableMs, listenedMs }: FormingTimes,
): Waiting | undefined {
  const all = `all expected members ${restoredData === undefined ? "are empty" : "have responded"}`;
  if (stableMs < options.settleMs) return wait("forming", `${all}; waiting for the DNS records to stabilize`);
  if (listenedMs < listenMs(options.size))
    return wait("forming", `${all}; listening for an existing cluster`);
  return undefined;
}

/**
 * All founders must use the same restore point. The founder with the lowest volume id chooses it, and the others copy it
 * from that founder's promise. Returns "choose" if this process has to choose.
 */
export function proposedRestore(facts: FormingFacts, source: string): Formation | Waiting | "choose" {
  const founders = foundersOf(facts);
  const [first] = peersOf(facts.survey);
  assert(first !== undefined, "the discovered peers must include this process");
  const proposed = first.promise?.formation;
  if (proposed?.restore?.source === source && areSameFounders(proposed.founders, founders))
    return { founders, restore: proposed.restore };
  if (first.incarnation === facts.incarnation) return "choose";
  return wait("restore", `waiting for ${first.name} to choose a backup in ${source}; see its log`);
}

export interface FormingStep {
  /** The new contents of `managed.json`, or undefined if they are unchanged. */
  readonly note?: VolumeNote;
  /** The reason to wait, or undefined if the next step can run immediately. */
  readonly waiting?: Waiting | undefined;
}

/**
 * Returns the next step of the agreement protocol. A volume promises (durably votes for) one formation at a time, so that
 * it is never counted for two clusters. `wanted` is the formation to promise now, or the reason to wait.
 */
export function nextFormingStep(
  note: VolumeNote,
  wanted: Formation | Waiting,
  survey: PeerSurvey,
): FormingStep {
  const { promise, ...unpromised } = note;
  const promising = (formation: Formation, isWithdrawn: boolean): VolumeNote => ({
    ...unpromised,
    promise: { formation, isWithdrawn },
  });
  if (promise === undefined)
    return "reason" in wanted ? { waiting: wanted } : { note: promising(wanted, false) };

  const { formation, isWithdrawn } = promise;
  const others = formation.founders.filter(({ volumeId }) => volumeId !== note.volumeId);
  const isWanted = !("reason" in wanted) && isSameFormation(wanted, formation);
  if (isWanted) {
    if (isWithdrawn) return { note: promising(formation, false) };
    // The cluster is created only after all other founders have promised the same formation.
    const undecided = others.filter((founder) => !hasPromised(founder, formation, survey));
    if (undecided.length > 0) return { waiting: awaitingPromise(undecided) };
    return { note: { volumeId: note.volumeId, founded: formation } };
  }

  const obstacle = "reason" in wanted ? wanted : undefined;
  if (!isWithdrawn) return { note: promising(formation, true), waiting: obstacle };
  // Keep the withdrawn promise on disk while another founder could still create the cluster based on it.
  const bound = others.filter((founder) => !hasReleased(founder, formation, survey));
  if (bound.length > 0) return { waiting: obstacle ?? awaitingRelease(bound) };
  return { note: unpromised };
}

/**
 * Returns the formation of a cluster that a peer has already created, if it lists this volume as a founder and matches the
 * volume's data. A volume that has promised a different formation ignores it.
 */
export function formationToFollow(
  { volumeId, promise }: VolumeNote,
  restoredData: string | undefined,
  { answers }: PeerSurvey,
): Formation | undefined {
  for (const { founded } of answers.values()) {
    if (founded === undefined || !founded.founders.some((one) => one.volumeId === volumeId)) continue;
    if (restoredDataOf(founded) !== restoredData) continue;
    if (promise !== undefined && !isSameFormation(promise.formation, founded)) continue;
    return founded;
  }
  return undefined;
}

function isBoundTo({ promise, founded }: Hello, formation: Formation): boolean {
  return isSameFormation(promise?.isWithdrawn === false ? promise.formation : founded, formation);
}

/** Only an answer from the founder's advertised peer URL counts, because the cluster will connect to that URL. */
function hasPromised(founder: Founder, formation: Formation, { answers }: PeerSurvey): boolean {
  const hello = answers.get(founder.peerUrls[0]!);
  return hello?.volumeId === founder.volumeId && isBoundTo(hello, formation);
}

/** Whether `founder` has abandoned `formation`, and so needs a new promise from this volume to create that cluster. */
function hasReleased(founder: Founder, formation: Formation, { answers }: PeerSurvey): boolean {
  const own = [...answers.values()].filter(({ volumeId }) => volumeId === founder.volumeId);
  if (own.length > 0) return !own.some((hello) => isBoundTo(hello, formation));
  // If the same name responds with a different volume id, the founder's volume was replaced and its promise is gone.
  return answers.get(founder.peerUrls[0]!)?.name === founder.name;
}

/** The discovered processes, sorted by volume id. A process with several addresses is listed once. */
function peersOf({ discovered, answers }: PeerSurvey): Hello[] {
  const hellos = discovered.flatMap((url) => answers.get(url) ?? []);
  return [...new Map(hellos.map((hello) => [hello.incarnation, hello])).values()].sort((a, b) =>
    a.volumeId < b.volumeId ? -1 : 1,
  );
}

function namesOf(peers: readonly Hello[], test: (peer: Hello) => boolean): string {
  return peers
    .filter(test)
    .map(({ name }) => name)
    .sort()
    .join(", ");
}

const labelsOf = (founders: readonly Founder[]): string =>
  founders.map(({ name, peerUrls }) => `${name} (${peerUrls[0]})`).join(", ");

const awaitingPromise = (founders: readonly Founder[]): Waiting =>
  wait("forming", `waiting for ${labelsOf(founders)} to agree on the initial members`);

const awaitingRelease = (founders: readonly Founder[]): Waiting =>
  wait(
    "forming",
    `waiting for ${labelsOf(founders)} to abandon an earlier attempt to form the cluster; if that member is ` +
      `permanently lost, delete ${volumeFileName} in the data directory of each member and restart them`,
  );

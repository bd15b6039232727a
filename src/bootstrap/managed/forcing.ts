/** Decides whether `--force-new-cluster-on` may take effect, and whose writes a forced recovery has left behind. */
import { isMajority } from "../../base/domain/majority";
import type { Waiting } from "../../member/managed/protocol";
import type { Fork } from "../../state/managed-record";
import type { Hello, LogEnd } from "./messages";
import type { PeerSurvey } from "./survey";

/** How long a forced member waits for peers that do not answer. They may have been restarted together with it. */
const listenMs = 10_000;
/** It waits this long in any case, because members that it has never heard of announce themselves. */
const listenMsMin = 3_000;

/** As in an election: the log with the later last term is newer, and within a term the longer one. */
export function isNewer(one: LogEnd, other: LogEnd): boolean {
  return one.term === other.term ? one.index > other.index : one.term > other.term;
}

type RunningPeer = Pick<Hello, "name" | "peerUrls"> & NonNullable<Hello["cluster"]>;

function runningIn(clusterId: string | undefined, hellos: readonly Hello[]): RunningPeer[] {
  return [...new Map(hellos.map((one) => [one.incarnation, one])).values()].flatMap(
    ({ name, peerUrls, cluster }) =>
      cluster !== undefined && cluster.id === clusterId ? [{ name, peerUrls, ...cluster }] : [],
  );
}

/** The peers whose votes count (R18), if they are a majority. Otherwise empty. */
function quorumAmong(peers: readonly RunningPeer[]): RunningPeer[] {
  const voters = peers.filter(
    ({ peerUrls, voterUrls, isOutdated }) =>
      isOutdated !== true && voterUrls.some((url) => peerUrls.includes(url)),
  );
  return voters.some(({ voterUrls }) => isMajority(voters.length, voterUrls.length)) ? voters : [];
}

/** Why forcing the member `own`, whose log ends at `end`, would split its cluster or discard writes. */
export function forceRefusal(
  clusterId: string,
  end: LogEnd,
  { answers }: PeerSurvey,
  own: string,
): Waiting | undefined {
  const refusal = (why: string): Waiting => ({
    reason: "configuration",
    message: `--force-new-cluster-on ${why}`,
  });
  const peers = runningIn(clusterId, [...answers.values()]);
  const leader = peers.find(({ isLeader }) => isLeader);
  if (leader !== undefined) {
    return refusal(
      `would split the cluster, which had quorum and a leader (${leader.name}) when this member started; ` +
        "remove the flag and restart",
    );
  }
  const voters = quorumAmong(peers);
  // A refusal is final, so do not refuse until these voters know whether they are outdated. `forceDelay` waits for that.
  if (voters.some(({ isElecting }) => isElecting)) return undefined;
  if (voters.length > 0) {
    return refusal(
      `would split the cluster, which had a quorum (${voters.map(({ name }) => name).join(", ")}) when this ` +
        "member started; remove the flag and restart",
    );
  }
  let newest = { name: "", end };
  const idle = [...answers.values()].flatMap(({ idleLog, ...peer }) =>
    idleLog?.clusterId === clusterId ? { ...peer, logEnd: idleLog.end } : [],
  );
  for (const { name, logEnd } of [...peers, ...idle])
    if (isNewer(logEnd, newest.end)) newest = { name, end: logEnd };
  if (newest.end === end) {
    // Two members with equal logs would both continue, so the name decides.
    const rival = idle.find(
      ({ name, isForcing, logEnd }) => isForcing && name < own && !isNewer(end, logEnd),
    );
    return (
      rival &&
      refusal(
        `would split the cluster, because ${rival.name} is being forced too; remove the flag and restart`,
      )
    );
  }
  const at = ({ index, term }: LogEnd) => `index ${index}, term ${term}`;
  return refusal(
    `would discard writes, because the Raft log of ${newest.name} (${at(newest.end)}) is newer than this ` +
      `member's (${at(end)}); restart without the flag, or with --force-new-cluster-on=${newest.name}`,
  );
}

/** Undefined once no peer is expected to show its log any more. `others` excludes this process. */
export function forceDelay(
  found: PeerSurvey,
  others: readonly Hello[],
  waitedMs: number,
): Waiting | undefined {
  const isUndecided = ({ cluster }: Hello): boolean =>
    quorumAmong(runningIn(cluster?.id, others)).some(({ isElecting }) => isElecting);
  const starting = others
    .filter((one) => one.isStarting === true || isUndecided(one))
    .map(({ name }) => name);
  const isComplete = found.problem === undefined && found.failures.size === 0 && others.length > 0;
  const mayHaveData = !isComplete || others.some(({ volume }) => volume !== "empty");
  if (starting.length === 0 && waitedMs >= (mayHaveData ? listenMs : listenMsMin)) return undefined;
  const whom = starting.length > 0 ? starting.sort().join(", ") : "the other members";
  return { reason: "busy", message: `--force-new-cluster-on is checking ${whom} for newer data` };
}

/**
 * Whether a cluster whose latest forced recovery is `fork` has every committed entry of a log that belongs to the
 * recovery `own`. Terms and indexes cannot tell, because both sides of a fork continue with the same numbers.
 */
export function containsLog(fork: Fork | undefined, own: Fork | undefined, end: LogEnd | undefined): boolean {
  if (fork?.id === own?.id) return true;
  return fork !== undefined && fork.previous === own?.id && end !== undefined && !isNewer(end, fork);
}

/** What a managed member reports while it cannot reach a leader. */
import { isMajority } from "../../base/domain/majority";
import { listOf } from "../../base/text/format";
import { publicText } from "../../base/text/public-text";
import { type Electorate, membersToStart, outdatedAdvice } from "../membership/outdated";
import { compareNames } from "./facts";
import type { IdlePeer, Waiting } from "./protocol";
import { keepData } from "../../base/text/keep-data";

const recovery = publicText`If most members have lost their data, the cluster is not repaired automatically: set --force-new-cluster-on to one intact member, or empty all data directories and any --wal-dir, and use --restore-from. ${keepData}`;
const startOthers = publicText`this member cannot reach a leader; start the members that are down`;

export const membersDown = {
  reason: "no-quorum",
  cause: "members-down",
  message: publicText`${startOthers}. ${recovery}`,
} satisfies Waiting;

/** Starting members cannot restore the quorum. */
export const membersIdle = {
  reason: "no-quorum",
  cause: "members-idle",
  message: publicText`too many members are running without usable data, so there is no quorum. ${recovery}`,
} satisfies Waiting;

export function idleText(peers: readonly IdlePeer[]): string {
  const names = listOf(peers.map(({ name }) => name).sort(compareNames));
  const [verb, its, it] = peers.length === 1 ? ["is", "its", "it"] : ["are", "their", "them"];
  return peers.every(({ isEmpty }) => isEmpty)
    ? `${names} ${verb} running without data, and cannot vote. If ${its} data still exists, for example on a disk that is not mounted, restart ${it} with that data`
    : `${names} ${verb} running, but cannot vote. See ${its} logs for the cause`;
}

export const spentForceText = (name: string, flag = "--force-new-cluster-on"): string =>
  `${flag} has already taken effect on ${name}; to force another recovery, start ${name} once without the flag, and then with it`;

/** `spentOn` is this member's name if it still has the flag of a past forced recovery. */
export function lostQuorum(voters: number, idlePeers: readonly IdlePeer[], spentOn?: string): Waiting {
  const canReturn = isMajority(voters - idlePeers.length, voters);
  const message = [
    ...(canReturn ? [startOthers] : []),
    ...(idlePeers.length === 0 ? [] : [idleText(idlePeers)]),
    spentOn === undefined ? recovery : spentForceText(spentOn),
  ].join(". ");
  return {
    ...(canReturn ? membersDown : membersIdle),
    ...(spentOn !== undefined && { cause: "force-spent", member: spentOn }),
    message,
    idlePeers: [...idlePeers],
  };
}

/** Like {@link lostQuorum}, for a cluster with outdated voters. */
export function outdatedQuorum(
  electorate: Electorate,
  idlePeers: readonly IdlePeer[],
  spentOn?: string,
): Waiting {
  const isSpent = spentOn !== undefined && !electorate.outdated.includes(spentOn);
  const message = [
    outdatedAdvice(electorate, "restart all members with --force-new-cluster-on set to"),
    ...(idlePeers.length === 0 ? [] : [idleText(idlePeers)]),
    ...(isSpent ? [spentForceText(spentOn)] : []),
  ].join(". ");
  return {
    ...(membersToStart(electorate).length > 0 ? membersDown : membersIdle),
    ...(isSpent && { cause: "force-spent", member: spentOn }),
    message,
    idlePeers: [...idlePeers],
  };
}

/** Explains a cluster that has no leader because the votes of outdated members do not count (R18). */
import { isMajority, majorityOf } from "../../base/domain/majority";
import { listOf, plural } from "../../base/text/format";
import { idleText, spentForceText } from "../../member/managed/lost-quorum";
import { elsewhereAdvice, membersToStart, outdatedText } from "../../member/membership/outdated";
import type { ManagedState } from "../managed/state";
import { type Deployment, forceAdvice, totalLossAdvice } from "../deployment/advice";
import { idlePeersIn, startAdvice } from "./managed-verdict";
import { isFresh } from "./member-state";
import { type JudgedMember, named, type Remedies } from "./verdict-types";

interface Leaderless {
  readonly voters: readonly JudgedMember[];
  /** The voters that respond, and are not fenced. */
  readonly answering: readonly JudgedMember[];
  readonly managed: ManagedState | undefined;
  readonly deployment: Deployment;
}

const namesOf = (members: readonly JudgedMember[]): string[] => members.map((one) => named([one]));

/** Each member knows only what its own elections have shown, so the reports of all are combined. */
export function outdatedIn({ voters, answering, managed }: Leaderless): JudgedMember[] {
  const ids = new Set(answering.flatMap(({ outdated = [] }) => outdated));
  // An idle member may have been emptied since the election.
  const idle = idlePeersIn(managed);
  return voters.filter(({ id, name }) => ids.has(id) && !idle.some((peer) => peer.name === name));
}

/** Undefined unless there are outdated members, and the other members that respond are too few for a quorum. */
export function outdatedOutage(cluster: Leaderless): { sentence: string; remedies: Remedies } | undefined {
  const { voters, answering, managed, deployment } = cluster;
  const outdated = outdatedIn(cluster);
  const current = answering.filter((one) => !outdated.includes(one));
  if (outdated.length === 0 || isMajority(current.length, voters.length)) return undefined;
  const sentence =
    `Writes fail. ${outdatedText(namesOf(outdated))}. That leaves ${current.length} of ` +
    `${plural(voters.length, "voting member")}; quorum is ${majorityOf(voters.length)}.`;

  const idlePeers = idlePeersIn(managed);
  const missing = membersToStart({
    voters: namesOf(voters),
    outdated: namesOf(outdated),
    unreachable: namesOf(voters.filter((one) => !isFresh(one))),
    idle: [...idlePeers.map(({ name }) => name), ...namesOf(voters.filter(({ isFenced }) => isFenced))],
  });
  const down = voters.filter((one) => missing.includes(named([one])));
  const safe = [
    ...(down.length === 0
      ? []
      : [`${startAdvice(deployment, down)}, or fix the network; writes then resume.`]),
    `${elsewhereAdvice(namesOf(outdated))}.`,
    ...(idlePeers.length === 0 ? [] : [`${idleText(idlePeers)}.`]),
  ];
  // The demo sets its members' flags itself.
  if (deployment === "demo") return { sentence, remedies: { safe } };

  const lost = listOf([...new Set([...missing, ...namesOf(outdated)])]);
  const condition = `If the current data of ${lost} is permanently lost`;
  const recovery = recoveryOn(newestOf(current), named(outdated), cluster);
  return { sentence, remedies: { ...recovery, safe, forced: `${condition}, ${recovery.forced}` } };
}

/** As in an election: by the term of the last entry, and then by its index. */
function newestOf(members: readonly JudgedMember[]): JudgedMember | undefined {
  return members.toSorted(
    (one, other) =>
      (other.lastTerm ?? 0) - (one.lastTerm ?? 0) || (other.lastIndex ?? 0) - (one.lastIndex ?? 0),
  )[0];
}

/** The member to use for a forced recovery if none is outdated. The data of unreachable members is unknown. */
export function survivorIn(answering: readonly JudgedMember[]): Pick<Remedies, "choice" | "survivor"> {
  const survivor = newestOf(answering)?.name;
  if (survivor === undefined) return {};
  const why =
    answering.length === 1
      ? "the only voting member that responds"
      : "which has the newest data of the members that respond";
  return { survivor, choice: `Choose ${survivor}, ${why}.` };
}

function recoveryOn(
  member: JudgedMember | undefined,
  outdated: string,
  { managed, deployment }: Leaderless,
): Omit<Remedies, "safe"> & { readonly forced: string } {
  const warning = `Do not force a recovery on ${outdated}.`;
  if (member === undefined) {
    return {
      forced: `force a recovery on a member that is not outdated, or else ${totalLossAdvice(deployment)}. ${warning}`,
      choice: `Choose the most up-to-date member that is not outdated. ${warning}`,
    };
  }
  const survivor = named([member]);
  const isSpent =
    member.isForceSpent === true ||
    managed?.waiting.some((wait) => wait.cause === "force-spent" && wait.member === survivor) === true;
  const flag = deployment === "static" ? "--force-new-cluster" : undefined;
  const notes = isSpent ? `${warning} ${spentForceText(survivor, flag)}.` : warning;
  return {
    forced: `${forceAdvice(deployment, survivor)}. Writes that ${survivor} has not received are lost. ${notes}`,
    choice: `Choose ${survivor}, which has the newest data. ${notes}`,
    survivor,
  };
}

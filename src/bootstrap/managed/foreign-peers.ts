/** Finds the peers whose data belongs to another cluster or history, and reports the condition `peers`. */
import { type Condition, failed, notChecked, overdue, verified } from "../../base/domain/condition";
import { succeeds } from "../../base/errors";
import { hexId, noMember } from "../../base/ids";
import { idOf } from "../../member/managed/facts";
import type { Waiting } from "../../member/managed/protocol";
import type { MemberWith } from "../../member/member";
import type { NodeIo, NodeOptions } from "./io";
import type { Hello } from "./messages";
import { incompleteness, type PeerSurvey } from "./survey";

const conditionName = "peers";
/** How often the peers are asked while all of them are connected members. */
const idleSurveyMs = 60_000;
const overdueMs = 5 * idleSurveyMs;

const remedy =
  "If --peers is correct, choose the cluster to keep, and restart the members outside it with empty data " +
  "directories. Keep their old directories, which may contain the only copy of some writes. Otherwise, remove " +
  "those machines from --peers";

const namesOf = (peers: readonly Hello[]): string[] => [...new Set(peers.map(({ name }) => name))].sort();
const finding = (names: readonly string[]) =>
  `data on ${names.join(", ")} belongs to another cluster or history`;

const cannotJoin = ([label, name]: readonly [string, string]): Waiting => ({
  reason: "other-cluster",
  member: name,
  message: `${label} is running, but cannot join this cluster with the data that it has`,
});

export const foreignWaiting = (names: readonly string[]): Waiting => ({
  reason: "other-cluster",
  message: `the ${finding(names)}. ${remedy}`,
});

/**
 * Why a member that has stopped for `rivals` must not start again. A rival that does not answer may still accept writes,
 * so each must be seen empty.
 */
export function rivalObstacle(
  rivals: readonly string[],
  others: readonly Hello[],
  own: string,
): Waiting | undefined {
  const emptied = namesOf(others.filter(({ volume }) => volume === "empty"));
  const waiting = namesOf(others.filter(({ isForeign }) => isForeign === true));
  const left = new Set([...rivals.filter((name) => !emptied.includes(name)), ...waiting]);
  if (left.size === 0) return undefined;
  const { reason, message } = foreignWaiting([...left].sort());
  return {
    reason,
    message: `${message}. If those members are permanently lost, set --force-new-cluster-on=${own}`,
  };
}

export class ForeignPeers {
  #foreign: readonly Hello[] = [];
  #isComplete = false;
  #isConfirmed = false;
  #checkedAtMs: number | undefined;

  constructor(
    private readonly member: MemberWith<"cluster" | "membership" | "requests" | "state">,
    private readonly own: { readonly incarnation: string; readonly forkId: () => string },
    private readonly options: NodeOptions,
    private readonly clock: NodeIo["clock"],
  ) {}

  get isOnlyVoter(): boolean {
    const { id, state } = this.member;
    const { voters } = state.cluster.configuration();
    return voters.length === 1 && voters[0] === id;
  }

  /** Whether the member is the only voter of a cluster that is meant to be larger. */
  get isAlone(): boolean {
    return this.#size > 1 && this.isOnlyVoter;
  }

  get #size(): number {
    return this.member.managed.record?.size ?? this.options.size;
  }

  get isDue(): boolean {
    const { member } = this;
    const connected = member.state.cluster
      .members()
      .filter(({ ID }) => member.newestLevelOf(ID) !== undefined);
    const isCalm = this.#isComplete && this.#foreign.length === 0 && connected.length >= this.#size;
    return !isCalm || this.clock.monotonicMs() - this.#checkedAtMs! >= idleSurveyMs;
  }

  /** The names of the foreign peers, if this member is alone and they can accept writes too, or have outgrown it. */
  get rivals(): string[] {
    if (!this.isOnlyVoter || !this.#isConfirmed || this.options.forceNewCluster === true) return [];
    // An operator has chosen the member of a forced recovery, so the members that it left behind do not stop it.
    const running = this.#foreign.filter(
      ({ cluster }) => cluster !== undefined && !this.#isOtherFork(cluster),
    );
    const isRival = (peer: Hello): boolean => {
      const { id, isLeader, isAlone, logEnd } = peer.cluster!;
      const canWrite = isLeader || isAlone;
      // A disk that was rolled back has forgotten the members that joined since, and the larger size too.
      if (id === hexId(this.member.clusterId) && this.#isUnknown(peer))
        return canWrite || logEnd.index > this.member.state.appliedIndex;
      return canWrite && this.isAlone;
    };
    return running.some(isRival) ? namesOf(running) : [];
  }

  async judge(found: PeerSurvey): Promise<void> {
    const { member } = this;
    const suspects = [...found.answers.values()].filter(
      (peer) => peer.incarnation !== this.own.incarnation && (this.#isForeign(peer) || this.#isUnknown(peer)),
    );
    // A member that is behind does not know the members that have joined since.
    const isConfirmed = suspects.length === 0 || (await this.#catchUp());
    this.#isConfirmed = isConfirmed;
    this.#foreign = suspects.filter(
      (peer) => this.#isForeign(peer) || (isConfirmed && this.#isUnknown(peer)),
    );
    // `--peers` may still list machines that were removed and switched off.
    const answered = new Set([...found.answers.values()].map(({ memberId }) => memberId));
    const members = member.state.cluster.members();
    const hasAll =
      members.length >= this.#size && members.every(({ ID }) => ID === member.id || answered.has(hexId(ID)));
    this.#isComplete =
      isConfirmed && (incompleteness(found) === undefined || (hasAll && found.problem === undefined));
    this.#checkedAtMs = this.clock.monotonicMs();
    member.managed.foreignPeers = found.failures.size > 0 ? [] : [...this.#namesByLabel()].map(cannotJoin);
  }

  condition(): Condition {
    if (this.#checkedAtMs === undefined)
      return notChecked(conditionName, "The peers have not been checked yet.");
    if (this.#foreign.length > 0) {
      const labels = [...this.#namesByLabel()];
      // Do not advise emptying the data directory of a machine that has the same name as a member. The empty machine
      // would replace that member during its next outage.
      const namesakes = labels.filter(([label, name]) => label !== name);
      const first = namesakes.map(
        ([label, name]) => `If ${label} is a copy of ${name}, or a machine that it has left, only stop it. `,
      );
      const found = `The ${finding(labels.map(([label]) => label))}.`;
      return failed(conditionName, found, `${first.join("")}${remedy}.`);
    }
    const ageMs = this.clock.monotonicMs() - this.#checkedAtMs;
    if (ageMs > overdueMs) return overdue(conditionName, "The peers have not been checked recently.", ageMs);
    return this.#isComplete
      ? verified(conditionName, "No peer belongs to another cluster.", ageMs)
      : notChecked(conditionName, "Not all addresses in --peers could be checked.");
  }

  /** Labels the foreign peers for messages. A copy of a member also gets its URL, or its name would suggest the original. */
  #namesByLabel(): Map<string, string> {
    const members = this.member.state.cluster.members();
    const entries = this.#foreign.map(({ name, peerUrls }): [string, string] => {
      const isAmbiguous = members.some((one) => one.name === name && !one.peerURLs.includes(peerUrls[0]!));
      return [isAmbiguous ? `${name} at ${peerUrls[0]}` : name, name];
    });
    return new Map(entries.sort(([a], [b]) => (a < b ? -1 : 1)));
  }

  /** Restores of one snapshot share the cluster id, and the id of their first member. */
  #isForeign({ cluster, memberId, isForeign }: Hello): boolean {
    if (cluster === undefined) return isForeign === true;
    const { id, clusterId, state } = this.member;
    if (cluster.id !== hexId(clusterId) || memberId === hexId(id)) return true;
    const isRemoved =
      cluster.isRemoved || (memberId !== undefined && state.cluster.isRemoved(idOf(memberId)));
    return (
      cluster.isLeader && isRemoved && this.#isOtherFork(cluster) && this.member.view.leader !== noMember
    );
  }

  #isOtherFork({ id, forkId }: NonNullable<Hello["cluster"]>): boolean {
    return id === hexId(this.member.clusterId) && forkId !== this.own.forkId();
  }

  /** Whether the peer runs a member that this history has never had. */
  #isUnknown({ cluster, memberId }: Hello): boolean {
    if (cluster === undefined || memberId === undefined) return false;
    // Without a leader, a member that a forced recovery has left behind rejoins automatically.
    if (this.#isOtherFork(cluster) && !cluster.isLeader) return false;
    const known = this.member.state.cluster;
    return !known.isRemoved(idOf(memberId)) && !known.members().some(({ ID }) => ID === idOf(memberId));
  }

  async #catchUp(): Promise<boolean> {
    return (this.isOnlyVoter || this.member.view.leader !== noMember) && succeeds(this.member.linearizable());
  }
}

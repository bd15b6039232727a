/**
 * Answers operators' questions about the cluster: which members answer, what a membership change would do,
 * and whether all members have the same data.
 */
import { emptyBytes } from "../../base/bytes";
import { majorityOf } from "../../base/domain/majority";
import { messageOf, type RefusalName, refusals, refuse } from "../../base/errors";
import { hex16, type MemberId, noMember } from "../../base/ids";
import { membersCalled } from "../../base/domain/member-names";
import { hashMethod } from "../../member/consistency";
import type { MemberWith } from "../../member/member";
import { moveLeaderMethod } from "../../member/membership/leader-priority";
import { judgeMethod } from "../../member/membership/membership";
import type { MembershipChange } from "../../member/membership/membership-rules";
import { noBody, peerMethod, rawBytes } from "../../member/requests/peer-method";
import type { JobContext } from "../jobs";
import type { Member as MemberRecord } from "../../proto/gen/etcd/rpc_pb";
import { insteadOfRemoval } from "../managed/removal-by-id";
import type { StoredSnapshots } from "../snapshots/stored-snapshots";
import { answerOf } from "../other-member";

/** The answer is empty, unless the member is fenced. */
export const pingMethod = peerMethod("ping", noBody, rawBytes, 1_000);

/** A membership change that an operator considers. */
export type PlannedChange =
  | { readonly kind: "add"; readonly learner: boolean; readonly peerUrls?: readonly string[] }
  | { readonly kind: "promote" | "remove" | "lead"; readonly id: MemberId }
  | { readonly kind: "update"; readonly id: MemberId; readonly peerUrls: readonly string[] };

export interface QuorumView {
  /** Member ids, each as 16 hexadecimal digits. The member to be added has the placeholder id "new". */
  readonly voters: readonly string[];
  readonly quorum: number;
  readonly reachable: readonly string[];
  /** How many more voters may fail before writes stop. Negative if writes have stopped already. */
  readonly spare: number;
}

export interface Preview {
  readonly before: QuorumView;
  readonly after: QuorumView;
  /**
   * If the cluster cannot tolerate another failure after the change, this lists the voters that must stay up. Otherwise
   * it is empty.
   */
  readonly needed: readonly string[];
  /** Problems that the change would cause, as far as they are known. */
  readonly problems: readonly string[];
  /** Why the leader would refuse the change now. Absent if the change is acceptable or the leader cannot be asked. */
  readonly refusal?: {
    /** The error text that a client would get, which is etcd's. */
    readonly error: string;
    /** What the operator can do instead. */
    readonly instead: string;
  };
}

interface HashOfMember {
  readonly member: string;
  readonly hash: number | undefined;
  readonly compactRevision: number | undefined;
  readonly problem: string | undefined;
}

/**
 * Predicts what a membership change would do to the quorum. A pure function, so that tests can call it
 * directly.
 */
export function previewOf(
  change: PlannedChange,
  members: readonly {
    readonly ID: MemberId;
    readonly isLearner: boolean;
    readonly peerURLs?: readonly string[];
  }[],
  reachable: ReadonlySet<MemberId>,
  leader: MemberId = noMember,
): Preview {
  const voters = members.filter(({ isLearner }) => !isLearner).map(({ ID }) => ID);
  const answering = voters.filter((id) => reachable.has(id)).map(hex16);
  const before = quorumView(voters.map(hex16), answering);
  const problems: string[] = [];
  let names = voters.map(hex16);
  let answeringAfter = answering;
  if (change.kind === "add") {
    if (!change.learner) names = [...names, "new"];
  } else {
    const member = members.find(({ ID }) => ID === change.id);
    const name = hex16(change.id);
    if (member === undefined) problems.push("No member has this ID.");
    else if (change.kind === "update") {
      const taken = members.some(
        (other) => other.ID !== change.id && other.peerURLs?.some((url) => change.peerUrls.includes(url)),
      );
      if (taken) problems.push("Another member already uses one of these peer URLs.");
      if (!reachable.has(change.id)) problems.push("The member is unreachable at its current peer URLs.");
    } else if (change.kind === "lead") {
      if (member.isLearner) problems.push("A learner cannot become the leader.");
      else if (!reachable.has(change.id))
        problems.push("The member is unreachable, so it cannot become the leader.");
      if (leader === noMember)
        problems.push("Leadership cannot be transferred because this member cannot reach a leader.");
    } else if (change.kind === "remove") {
      names = names.filter((other) => other !== name);
      answeringAfter = answeringAfter.filter((other) => other !== name);
    } else if (!member.isLearner) problems.push("This member is already a voting member.");
    else {
      names = [...names, name];
      if (reachable.has(change.id)) answeringAfter = [...answeringAfter, name];
      else problems.push("The learner is unreachable, so promoting it would not improve fault tolerance.");
    }
  }
  const after = quorumView(names, answeringAfter);
  if (change.kind === "update" || change.kind === "lead") {
    if (after.spare < 0)
      problems.push("This member cannot reach a quorum, so it cannot change the membership.");
  } else if (names.length === 0) problems.push("No voting members would remain.");
  else if (after.spare < 0)
    problems.push("The cluster would lose quorum: writes would fail until more members are reachable.");
  else if (after.spare === 0 && names.length > 1) {
    problems.push("The cluster would have no fault tolerance: one more failure would stop writes.");
  }
  if (change.kind === "add" && !change.learner) {
    problems.push(
      "A new voting member counts toward quorum before it has caught up. Adding it as a learner first is safer.",
    );
  }
  return { before, after, needed: after.spare <= 0 ? after.reachable : [], problems };
}

/**
 * Converts a planned change into a request that the leader can check without applying it. Only "add", "promote" and
 * "remove" can be checked. Other kinds give undefined.
 */
function judgedChange(change: PlannedChange): MembershipChange | undefined {
  const { kind } = change;
  if (kind === "promote" || kind === "remove") return { type: kind, id: change.id };
  if (kind !== "add") return undefined;
  return { type: "add", id: noMember, peerUrls: change.peerUrls ?? [], isLearner: change.learner };
}

/** Says what to do instead of a change that would be refused. */
export function adviceFor(
  refusal: RefusalName,
  kind: PlannedChange["kind"],
  members: readonly Pick<MemberRecord, "ID" | "name" | "isLearner">[],
  reachable: ReadonlySet<MemberId>,
): string {
  const named = (found: typeof members): string =>
    found.map(({ ID, name }) => (name === "" ? hex16(ID) : name)).join(", ");
  const voters = members.filter(({ isLearner }) => !isLearner);
  const unstarted = voters.filter(({ name }) => name === "");
  const silent = voters.filter(({ ID, name }) => name !== "" && !reachable.has(ID));
  switch (refusal) {
    case "memberNotEnoughStarted":
      return unstarted.length > 0
        ? `Start or remove ${named(unstarted)} first: a voting member counts toward quorum even if it has never started.`
        : "The last voting member cannot be removed. Add another member first.";
    case "unhealthy":
      if (silent.length === 0) {
        return "A member must be connected for 5 s before it is considered healthy. Wait a few seconds and try again.";
      }
      return kind === "add"
        ? `Restart or remove ${named(silent)} (unreachable) before adding a member.`
        : `Restart or remove ${named(silent)} (unreachable) first.`;
    case "tooManyLearners":
      return `Promote or remove ${named(members.filter(({ isLearner }) => isLearner))} first: the cluster has the maximum number of learners.`;
    case "learnerNotReady":
      return "Start the learner if it is not running, wait until it has caught up, and try again.";
    case "peerURLExist":
      return "Another member already uses this peer URL. Use a different URL, or remove that member first.";
    case "memberNotLearner":
      return "The member is already a voting member. No action is required.";
    default:
      return "Check the member list and try again.";
  }
}

export function quorumView(voters: readonly string[], reachable: readonly string[]): QuorumView {
  const quorum = majorityOf(voters.length);
  return { voters, quorum, reachable, spare: reachable.length - quorum };
}

export class Overview {
  constructor(
    private readonly member: MemberWith<"cluster" | "fence" | "membership" | "state">,
    private readonly snapshots: Pick<StoredSnapshots, "removalWarnings">,
  ) {
    member.calls.answer(pingMethod, () =>
      member.fence.reason === undefined ? emptyBytes : Uint8Array.of(1),
    );
    member.calls.answer(moveLeaderMethod, (to) => member.priority.moveForOperator(to));
  }

  /**
   * Makes `to` the leader. Works on any member: a follower forwards the request to the leader. Does nothing if `to`
   * already leads. Throws `noLeader`, or an error of `LeaderPriority.moveForOperator`.
   */
  async moveLeader(to: MemberId): Promise<void> {
    const { id, options } = this.member;
    const { leader } = this.member.view;
    if (leader === to) return;
    if (leader === id) return this.member.priority.moveForOperator(to);
    const timeoutMs = 2 * options.electionTimeoutMs + pingMethod.timeoutMs;
    await answerOf(this.member.calls.callLeader(moveLeaderMethod, to, timeoutMs));
  }

  /** Resolves with true as soon as this member has been removed, or with false after `waitMs`. */
  async isRemovedWithin(waitMs: number): Promise<boolean> {
    const { member } = this;
    const endMs = member.monotonicMs() + waitMs;
    while (!member.view.isRemoved && !member.stopping && member.monotonicMs() < endMs) await member.pause(20);
    return member.view.isRemoved;
  }

  /** The members with this id or name, as far as this member has applied the membership changes. */
  membersCalled(text: string): MemberRecord[] {
    return membersCalled(this.member.state.cluster.members(), text);
  }

  /** Returns the members that answer within a second and are not fenced. */
  async reachable(): Promise<ReadonlySet<MemberId>> {
    const answers = await this.member.calls.callAll(pingMethod, undefined);
    return new Set(answers.filter(({ response }) => response?.length === 0).map(({ id }) => id));
  }

  async preview(change: PlannedChange): Promise<Preview> {
    const { state } = this.member;
    const { leader } = this.member.view;
    const [reachable, refusal, losses] = await Promise.all([
      this.reachable(),
      this.#refusal(change),
      this.snapshots.removalWarnings(change.kind === "remove" ? [hex16(change.id)] : []),
    ]);
    const members = state.cluster.members();
    const found = previewOf(change, members, reachable, leader);
    const preview = { ...found, problems: [...found.problems, ...losses] };
    const managed = change.kind === "remove" ? insteadOfRemoval(this.member, change.id) : undefined;
    if (managed !== undefined)
      return { ...preview, refusal: { error: refusals.wouldRejoin.text, instead: managed } };
    if (refusal === undefined) return preview;
    const instead = adviceFor(refusal, change.kind, members, reachable);
    return { ...preview, refusal: { error: refusals[refusal].text, instead } };
  }

  /** Why the leader would refuse the change. Undefined if the change is acceptable or the leader cannot be asked. */
  async #refusal(change: PlannedChange): Promise<RefusalName | undefined> {
    const judged = judgedChange(change);
    return judged && this.member.calls.callLeader(judgeMethod, judged).catch(() => undefined);
  }

  /**
   * Asks every member for its HashKV at a revision. Reports the number of finished members as the job's progress.
   * Rejects if the job is canceled.
   */
  async hashes(revision: number, job: JobContext): Promise<HashOfMember[]> {
    const { promise: givenUp, reject } = Promise.withResolvers<never>();
    givenUp.catch(() => {});
    job.onCancel(() => reject(refuse("canceled")));
    const members = this.member.state.cluster.members();
    let done = 0;
    job.progress(done, members.length);
    const all = Promise.all(
      members.map(async ({ ID }) => {
        try {
          const { hash, compactRevision } = await this.member.calls.call(ID, hashMethod, { revision });
          return { member: hex16(ID), hash, compactRevision, problem: undefined };
        } catch (error) {
          const problem = messageOf(error);
          return { member: hex16(ID), hash: undefined, compactRevision: undefined, problem };
        } finally {
          job.progress(++done, members.length);
        }
      }),
    );
    return Promise.race([all, givenUp]);
  }
}

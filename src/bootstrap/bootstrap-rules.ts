/**
 * The rules for the first start of a member without data, outside managed mode. `choose-bootstrap.ts` reads the data
 * directory, asks the peers, and acts.
 */
import { isMajority } from "../base/domain/majority";
import { hexId } from "../base/ids";
import type { Founding, InitialMember } from "../member/membership/bootstrap";
import type { JoinPlan } from "../member/membership/join-plan";
import { cannotMix } from "./join";
import type { PeerAnswer } from "./peer-pages";

export interface FirstStartFacts {
  /** The plan of a join that was interrupted before it created the log. */
  readonly savedPlan: JoinPlan | undefined;
  /** The error message if the bootstrap flags are invalid. */
  readonly flagProblem: string | undefined;
  /** Whether --restore-from is set. */
  readonly hasRestoreFlag: boolean;
  readonly hasJoinFlag: boolean;
  /** Whether --discovery-srv is set. */
  readonly usesDiscovery: boolean;
  readonly initialClusterState: "new" | "existing";
  /** The number of members in --initial-cluster. */
  readonly initialMemberCount: number;
}

export type FirstStart =
  | { readonly kind: "refuse"; readonly message: string }
  /** The member continues its join. It adds itself again if the cluster at --join does not list the plan's id. */
  | { readonly kind: "resume"; readonly plan: JoinPlan }
  /** The member restores a backup as a cluster of one. */
  | { readonly kind: "restore" }
  /** The member asks the cluster at --join to add it. */
  | { readonly kind: "add-self" }
  /** The member joins after an operator's `member add`. See {@link requireOneCluster} and {@link planAsAdded}. */
  | { readonly kind: "join-as-added" }
  /** The member bootstraps a new cluster, subject to {@link blockingFounders}. */
  | { readonly kind: "found" };

export function chooseFirstStart(facts: FirstStartFacts): FirstStart {
  // A cluster has already added this member, so the plan takes precedence over the flags.
  if (facts.savedPlan !== undefined) return { kind: "resume", plan: facts.savedPlan };
  if (facts.flagProblem !== undefined) return { kind: "refuse", message: facts.flagProblem };
  if (facts.hasRestoreFlag) return restoreIfAlone(facts);
  if (facts.hasJoinFlag) return { kind: "add-self" };
  return { kind: facts.initialClusterState === "existing" ? "join-as-added" : "found" };
}

/** Without managed mode, several members could not agree on one restore point. */
function restoreIfAlone(facts: FirstStartFacts): FirstStart {
  const joins = facts.hasJoinFlag || facts.initialClusterState === "existing";
  const hasOtherFounders = facts.initialMemberCount > 1 || facts.usesDiscovery;
  if (!joins && !hasOtherFounders) return { kind: "restore" };
  const message =
    "--restore-from without --peers restores a single member, but the flags specify other members; use " +
    "--peers to restore several members, or remove --restore-from to join a running cluster";
  return { kind: "refuse", message };
}

interface MemberFlags {
  readonly name: string;
  readonly dataDirectory: string;
  readonly initialCluster: readonly InitialMember[];
}

/** Throws unless all answers come from one Keelson cluster. etcd is rejected, because its peer protocol is incompatible. */
export function requireOneCluster(answers: readonly PeerAnswer[], askedUrls: readonly string[]): void {
  const [answer] = answers;
  if (answer === undefined) {
    throw new Error(
      `--initial-cluster-state is "existing", but no member responds at ${askedUrls.join(", ")}; check ` +
        "these URLs and that the cluster is running",
    );
  }
  const etcd = answers.find(({ isEtcd }) => isEtcd);
  if (etcd !== undefined) throw new Error(cannotMix(etcd.peerUrl));
  const foreign = answers.find(({ clusterId }) => clusterId !== answer.clusterId);
  if (foreign !== undefined) {
    throw new Error(
      `--initial-cluster mixes two clusters: ${answer.peerUrl} belongs to ${hexId(answer.clusterId)}, ` +
        `${foreign.peerUrl} to ${hexId(foreign.clusterId)}`,
    );
  }
}

/** Builds the join plan from the first answer that matches the flags. If none matches, throws the first answer's error. */
export function planAsAdded(
  answers: readonly PeerAnswer[],
  self: InitialMember,
  options: MemberFlags,
  isSame: SameUrls,
): JoinPlan {
  let refusal: unknown;
  for (const each of answers) {
    try {
      return planFrom(each, answers, self, options, isSame);
    } catch (error) {
      // A lagging peer may not list this member yet, so try the next peer's answer.
      refusal ??= error;
    }
  }
  throw refusal;
}

/**
 * Makes the plan from the member list of one running member. Throws when the list does not match the flags.
 */
function planFrom(
  answer: PeerAnswer,
  answers: readonly PeerAnswer[],
  self: InitialMember,
  { name, initialCluster, dataDirectory }: MemberFlags,
  isSame: SameUrls,
): JoinPlan {
  refuseDifferentMembers(initialCluster, answer, isSame);
  const own = answer.members.find(({ peerUrls }) => isSame(peerUrls, self.peerUrls))!;
  const id = hexId(own.id);
  // Published client URLs show that the member has run before. Without its log, it could vote twice in one term.
  const started = answers
    .flatMap(({ members }) => members)
    .find((member) => member.id === own.id && member.clientUrls.length > 0);
  if (started !== undefined) {
    throw new Error(
      `member ${id} (${JSON.stringify(started.name)}) has been started before, but ${dataDirectory} ` +
        "contains no data; start it with its original --data-dir, or remove it (keelson ctl member remove " +
        `${id}) and add it again`,
    );
  }
  return {
    clusterId: answer.clusterId,
    memberId: own.id,
    name,
    promote: false,
    members: answer.members.filter((member) => member !== own),
  };
}

/** Throws unless --initial-cluster and `answer` list the same members. Like etcd, compares their peer URLs. */
function refuseDifferentMembers(
  initialCluster: readonly InitialMember[],
  answer: PeerAnswer,
  isSame: SameUrls,
): void {
  const told = `the cluster's members at ${answer.peerUrl} are ${answer.members
    .map(({ id, name, peerUrls }) => `${name === "" ? hexId(id) : name}=${peerUrls.join(",")}`)
    .join(",")}`;
  for (const { peerUrls } of answer.members) {
    if (!initialCluster.some((entry) => isSame(entry.peerUrls, peerUrls))) {
      throw new Error(`--initial-cluster has no member at ${peerUrls.join(", ")}; ${told}`);
    }
  }
  for (const { name, peerUrls } of initialCluster) {
    if (!answer.members.some((member) => isSame(member.peerUrls, peerUrls))) {
      throw new Error(
        `--initial-cluster lists ${name} at ${peerUrls.join(", ")}, which is not a member of the running ` +
          `cluster (add it first: keelson ctl member add ${name} --peer-urls=${peerUrls.join(",")}); ${told}`,
      );
    }
  }
}

/** Whether two lists of URLs resolve to the same addresses. */
export type SameUrls = (some: readonly string[], others: readonly string[]) => boolean;

/**
 * Returns the answers of peers in another cluster if those peers are at least half of the initial members. This member
 * must then wait. The cause may be wrong flags, or an old cluster that is being replaced machine by machine. Otherwise
 * returns an empty list. Unreachable members do not block the bootstrap, because they may still be starting.
 *
 * Throws if a peer in the same cluster reports that this member was removed or has run before.
 */
export function blockingFounders(
  answers: readonly PeerAnswer[],
  identity: Founding["identity"],
  { name, initialCluster, dataDirectory }: MemberFlags,
): PeerAnswer[] {
  const id = hexId(identity.memberId);
  // An etcd cluster started with the same flags has the same cluster id, so `isEtcd` is checked too.
  const foreign = answers.filter(({ clusterId, isEtcd }) => isEtcd || clusterId !== identity.clusterId);
  for (const { peerUrl, members } of answers) {
    if (foreign.some((answer) => answer.peerUrl === peerUrl)) continue;
    const own = members.find((member) => member.id === identity.memberId);
    if (own === undefined) {
      throw new Error(
        `member ${id} has been removed from the cluster at ${peerUrl}, and its ID cannot be reused; use ` +
          "--join to add it again",
      );
    }
    if (own.clientUrls.length > 0) {
      throw new Error(
        `member ${id} has already been bootstrapped, but ${dataDirectory} contains no data; start it with ` +
          `its original --data-dir, or remove it (keelson ctl member remove ${id}) and start it with --join`,
      );
    }
  }
  const others = initialCluster.filter((member) => member.name !== name);
  const elsewhere = others.filter(({ peerUrls }) =>
    foreign.some(({ peerUrl }) => peerUrls.includes(peerUrl)),
  );
  return isMajority(initialCluster.length - elsewhere.length, initialCluster.length) ? [] : foreign;
}

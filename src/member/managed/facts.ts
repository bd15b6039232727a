/** What the leader knows when it decides a step, and the questions that several decisions ask. */
import { hexId, type MemberId } from "../../base/ids";
import type { Member as MemberRecord } from "../../proto/gen/etcd/rpc_pb";
import type { Join, ManagedRecord, StepKind } from "../../state/managed-record";
import type { QuorumCheck } from "../membership/quorum-guard";

export interface Facts {
  readonly self: MemberId;
  readonly record: ManagedRecord;
  readonly members: readonly MemberRecord[];
  readonly isOutsideKubernetes?: boolean | undefined;
  readonly featureLevel: number;
  /** In log time. */
  readonly nowMs: number;
  isRemoved(id: MemberId): boolean;
  isConnected(id: MemberId): boolean;
  readonly quorumProblem: QuorumCheck;
  /** Whether it answered the latest probe, has a healthy disk, and has applied what was committed before that probe. */
  isInSync(id: MemberId): boolean;
  /** For how long this leader has had no answer from the member. */
  silentMs(id: MemberId): number;
  /** For how long the member has been behind without applying an entry. */
  stalledMs(id: MemberId): number;
}

export interface NewStep {
  readonly kind: StepKind;
  readonly member?: string;
  readonly memberId?: string | undefined;
  readonly reason: string;
}

/** The next value of the record, and the step to add to it. */
export interface Update {
  readonly record: ManagedRecord;
  readonly step?: NewStep;
}

/** One unit of the intended size. A voter holds it, or a join. */
export interface Place {
  readonly name: string;
  /** Absent between the removal of an old id and the addition of the new one. */
  readonly member: MemberRecord | undefined;
  readonly join?: Join;
}

export function idOf(hex: string): MemberId {
  return BigInt(`0x${hex}`);
}

export function memberOf({ members }: Pick<Facts, "members">, hex: string | undefined) {
  return members.find(({ ID }) => hexId(ID) === hex);
}

/** Compares names as a StatefulSet orders its pods: `m-9` comes before `m-10`. Independent of the locale. */
export function compareNames(a: string, b: string): number {
  const [left, right] = [a, b].map((name) => name.replaceAll(/\d+/g, (digits) => digits.padStart(20, "0")));
  if (left !== right) return left! < right! ? -1 : 1;
  return a < b ? -1 : Number(a > b);
}

/**
 * The occupied places in the order of their names. A voter that has never started has no name, and comes last. A learner
 * that an operator has added holds no place.
 */
export function placesOf(facts: Pick<Facts, "record" | "members">): Place[] {
  const joining = facts.record.joins.map((join): Place => ({
    name: join.name,
    member: memberOf(facts, join.memberId) ?? memberOf(facts, join.replaces),
    join,
  }));
  const voters = votersOf(facts)
    .filter((voter) => !joining.some(({ member }) => member === voter))
    .map((member): Place => ({ name: member.name, member }));
  return [...voters, ...joining].sort(
    (a, b) => Number(a.name === "") - Number(b.name === "") || compareNames(a.name, b.name),
  );
}

export function isExcluded({ excluded }: ManagedRecord, name: string): boolean {
  return excluded?.includes(name) === true;
}

/** The names that an operator has added, and that have not been admitted yet. */
export function awaitedNames(facts: Pick<Facts, "record" | "members">): string[] {
  const taken = new Set(placesOf(facts).map(({ name }) => name));
  return (facts.record.expected ?? []).flatMap(({ name }) => (taken.has(name) ? [] : name));
}

/** The places that are about to be removed, by name or by scaling. */
export function surplusOf(facts: Pick<Facts, "record" | "members">): Place[] {
  const { isShrinking, departed, size } = facts.record;
  const places = isShrinking ? placesOf(facts) : [];
  const mayStay = ({ name }: Place) => !departed.includes(name) && !isExcluded(facts.record, name);
  const staying = new Set(places.filter(mayStay).slice(0, size));
  return places.filter((place) => !staying.has(place));
}

export function votersOf({ members }: Pick<Facts, "members">): MemberRecord[] {
  return members.filter(({ isLearner }) => !isLearner);
}

/** The machines that have run a member, and run none now. */
export function formerAddresses({ record, members }: Pick<Facts, "record" | "members">) {
  return (record.addresses ?? []).filter(
    ({ peerUrl }) => !members.some(({ peerURLs }) => peerURLs.includes(peerUrl)),
  );
}

export function activeJoin({ joins }: ManagedRecord): Join | undefined {
  return joins.find(({ isSuspended }) => !isSuspended);
}

/** The members that have this name or one of these peer URLs. */
export function namesakesOf(
  { members, record }: Pick<Facts, "record" | "members">,
  { name, peerUrls }: Pick<Join, "name" | "peerUrls">,
): MemberRecord[] {
  // A learner publishes its name only when it has started.
  const learnerId = record.joins.find((join) => join.name === name)?.memberId;
  return members.filter(
    (member) =>
      member.name === name ||
      hexId(member.ID) === learnerId ||
      member.peerURLs.some((url) => peerUrls.includes(url)),
  );
}

/** Why the voters other than `id` are no majority of all. One that stops counts for the quorum until its removal is committed. */
export function problemWithout(
  facts: Pick<Facts, "members" | "quorumProblem">,
  id: MemberId | undefined,
): string | undefined {
  const voters = votersOf(facts);
  return facts.quorumProblem(
    voters.filter(({ ID }) => ID !== id),
    voters.length,
  );
}

/** Answers "is it safe to stop this member?". Nothing is cached: each voter is asked for each answer. */
import { isMajority } from "../../base/domain/majority";
import { refuseApplied } from "../../base/errors";
import { hex16, type MemberId } from "../../base/ids";
import { membersCalled } from "../../base/domain/member-names";
import type { MemberWith } from "../../member/member";
import { unlessExpected } from "../../member/membership/quorum-guard";
import { noBody, peerMethod } from "../../member/requests/peer-method";
import type { Member as MemberRecord } from "../../proto/gen/etcd/rpc_pb";
import { recheckMethod } from "./cluster-status";
import {
  judgeStop,
  judgeWithoutQuorum,
  type ReportingVoter,
  type StopVerdict,
  unknownVerdict,
  type VoterReport,
} from "./stop-verdict";

/** Makes a member query its KMS or key command now. The result then appears in the member's conditions. */
export const masterKeyMethod = peerMethod("check-master-key", noBody, noBody, 3_500);

export interface StopReport extends StopVerdict {
  readonly clusterId: string;
  readonly id: string;
  readonly name: string;
}

export class StopCheck {
  constructor(private readonly member: MemberWith<"cluster" | "guard" | "state">) {}

  /** `wanted` is a member's name or its hexadecimal id. Refusal: `memberNotFound`. */
  async of(wanted: string): Promise<StopReport> {
    const member = this.member;
    const roll = await member.guard.rollCall();
    const members = member.state.cluster.members();
    const [found, namesake] = membersCalled(members, wanted);
    if (found === undefined) {
      const names = members.map(({ ID, name }) => name || hex16(ID)).sort();
      throw refuseApplied({ name: "memberNotFound", detail: `the members are ${names.join(", ")}` });
    }
    const stopped = { id: hex16(found.ID), name: found.name || hex16(found.ID) };
    const known = { clusterId: hex16(member.clusterId), ...stopped };
    if (namesake !== undefined)
      return { ...known, ...unknownVerdict(wanted, "several members have this name; specify the member ID") };
    if (roll === undefined)
      return { ...known, ...judgeWithoutQuorum({ ...stopped, report: await this.#ask(found.ID) }) };

    const voters = members.filter(({ isLearner }) => !isLearner);
    const reportOf = async ({ ID, name }: MemberRecord): Promise<ReportingVoter> => {
      const evidence = roll.members.find(({ id }) => id === hex16(ID))?.report;
      // A busy member may answer the guard in time, but not this call.
      const status =
        evidence && ((await this.#ask(ID)) ?? { alarms: [], conditions: [], isUnconfirmed: true });
      return { id: hex16(ID), name: name || hex16(ID), report: evidence && { ...status!, ...evidence } };
    };
    const [asked, ...reports] = await Promise.all(
      [found, ...voters.filter((voter) => voter !== found)].map(reportOf),
    );
    if (this.#votersNow() !== voters.map(({ ID }) => ID).join())
      return { ...known, ...unknownVerdict(stopped.name, "the membership has just changed; try again") };
    const all = voters.map(({ ID }) => reports.find(({ id }) => id === hex16(ID)) ?? asked!);
    const verdict = { ...known, ...judgeStop(asked!, all, roll.mark) };
    // Members that respond, but cannot commit, may say why.
    const hasAnswers = isMajority(all.filter(({ report }) => report !== undefined).length, all.length);
    if (roll.isCommitted || (hasAnswers && verdict.answer === "unsafe")) return verdict;
    return { ...known, ...judgeWithoutQuorum(asked!) };
  }

  #votersNow(): string {
    return this.member.state.cluster
      .members()
      .flatMap(({ ID, isLearner }) => (isLearner ? [] : [ID]))
      .join();
  }

  async #ask(id: MemberId): Promise<VoterReport | undefined> {
    const member = this.member;
    if (member.newestLevelOf(id) === undefined) return undefined;
    await unlessExpected(member.calls.call(id, masterKeyMethod, undefined));
    return unlessExpected(member.calls.call(id, recheckMethod, undefined));
  }
}

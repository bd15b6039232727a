/** Answers "is it safe to stop this member?". Nothing is cached: a quorum and each voter are asked for each answer. */
import { refuse, StoreError } from "../../base/errors";
import { digestLevel } from "../../base/feature-level";
import { hex16, type MemberId, noMember } from "../../base/ids";
import { membersCalled } from "../../base/domain/member-names";
import type { MemberWith } from "../../member/member";
import { PeerCallError } from "../../member/requests/peer-calls";
import { recheckMethod, statusMethod } from "./cluster-status";
import { judgeStop, type StopVerdict, unknownVerdict, type VoterReport } from "./stop-verdict";

const confirmTimeoutMs = 1_500;
/** Under load a healthy voter is some milliseconds behind, so it is asked again for this long. */
const catchUpMs = 500;
const retryMs = 50;

export interface StopReport extends StopVerdict {
  readonly clusterId: string;
  readonly id: string;
  readonly name: string;
}

export class StopCheck {
  constructor(private readonly member: MemberWith<"cluster" | "requests" | "state">) {}

  /** `wanted` is a member's name or its hexadecimal id. Refusal: `memberNotFound`. */
  async of(wanted: string): Promise<StopReport> {
    const member = this.member;
    const isCurrent = await this.#confirm();
    const members = member.state.cluster.members();
    const [found, namesake] = membersCalled(members, wanted);
    if (found === undefined) throw refuse("memberNotFound");
    const stopped = { id: hex16(found.ID), name: found.name || hex16(found.ID) };
    const known = { clusterId: hex16(member.clusterId), ...stopped };
    if (namesake !== undefined)
      return { ...known, ...unknownVerdict(wanted, "several members have this name; specify the member ID") };
    if (!isCurrent)
      return { ...known, ...unknownVerdict(stopped.name, "the responding member cannot reach a quorum") };

    const asked = { ...stopped, report: await this.#ask(found.ID) };
    const confirmed = { term: member.view.term, index: member.state.appliedIndex };
    const voters = members.filter(({ isLearner }) => !isLearner);
    const endMs = member.monotonicMs() + catchUpMs;
    for (;;) {
      const reporting = voters.map(async ({ ID, name }) => ({
        id: hex16(ID),
        name: name || hex16(ID),
        report: ID === found.ID ? undefined : await this.#ask(ID),
      }));
      const { isTransient, ...verdict } = judgeStop(asked, await Promise.all(reporting), confirmed);
      if (this.#votersNow() !== voters.map(({ ID }) => ID).join())
        return { ...known, ...unknownVerdict(stopped.name, "the membership has just changed; try again") };
      if (!isTransient || member.monotonicMs() >= endMs) return { ...known, ...verdict };
      await member.pause(retryMs);
    }
  }

  #votersNow(): string {
    return this.member.state.cluster
      .members()
      .flatMap(({ ID, isLearner }) => (isLearner ? [] : [ID]))
      .join();
  }

  async #confirm(): Promise<boolean> {
    const member = this.member;
    if (member.view.leader === noMember) return false;
    const confirmed = member.linearizable().then(() => true);
    return (await unlessExpected(Promise.race([confirmed, member.pause(confirmTimeoutMs)]))) === true;
  }

  async #ask(id: MemberId): Promise<VoterReport | undefined> {
    const member = this.member;
    const level = member.newestLevelOf(id);
    if (level === undefined) return undefined;
    return unlessExpected(
      member.calls.call(id, level >= digestLevel ? recheckMethod : statusMethod, undefined),
    );
  }
}

/** Resolves with undefined after a timeout or another expected error. */
async function unlessExpected<Value>(work: Promise<Value>): Promise<Value | undefined> {
  try {
    return await work;
  } catch (error) {
    if (error instanceof StoreError || error instanceof PeerCallError) return undefined;
    throw error;
  }
}

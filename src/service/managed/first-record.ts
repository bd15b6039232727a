/** A cluster that has just formed serves clients before its leader has created the record. It is managed already. */
import { noMember } from "../../base/ids";
import type { MemberWith } from "../../member/member";

const pollMs = 20;

export async function awaitFirstRecord(
  member: MemberWith<"cluster" | "membership" | "requests">,
): Promise<void> {
  if (member.options.managed?.formed === undefined) return;
  for (let waitedMs = 0; waitedMs < member.requestTimeoutMs; waitedMs += pollMs) {
    if (member.managed.record !== undefined || member.view.leader === noMember || member.stopping) return;
    await member.pause(pollMs);
  }
}

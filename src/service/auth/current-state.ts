/** Brings a member's users and roles up to date before it authorizes a change. */
import { isRefusal, refuse } from "../../base/errors";
import { noMember } from "../../base/ids";
import type { MemberWith } from "../../member/member";

type Host = MemberWith<"cluster" | "health" | "requests">;

const pollMs = 50;

/**
 * Resolves when the member has applied all that is committed. With `withoutQuorum`, also resolves if the member cannot
 * do that because it has no leader or its disk is full. A member that is merely behind never passes.
 */
export async function awaitCurrentState(member: Host, withoutQuorum: boolean): Promise<void> {
  const isExempt = () => withoutQuorum && (member.view.leader === noMember || member.isStuck);
  if (isExempt()) return;
  const confirmed = member.linearizable().then(
    () => true,
    (error: unknown) => {
      if (withoutQuorum && isRefusal(error, "noLeader")) return true;
      // The call has not begun, so its outcome is known.
      throw isRefusal(error, "timeout") ? refuse("timeout", true) : error;
    },
  );
  if (!withoutQuorum) return void (await confirmed);
  while (!(await Promise.race([confirmed, member.pause(pollMs).then(isExempt)])));
}

/** Decides whether a standby refuses a password login, because the password may have changed on the source. */
import { isLocalClient } from "../../member/requests/client-address";
import type { StatusMember } from "./status";

const lostAfterMs = 30_000;

export function isLoginSuspended(member: StatusMember, user: string, remote: string | undefined): boolean {
  const { standby, auth } = member.state;
  if (!standby.isPasswordSuspended(user)) return false;
  // If the source is lost, the suspension never ends, and an administrator must still be able to promote the standby.
  const isLocalAdministrator = isLocalClient(remote) && auth.refusalOfRoot({ user }) === undefined;
  return !isLocalAdministrator || !isSourceLost(member);
}

/** Lag does not prove that the source is down. A working source may reject the standby because root's password has changed. */
function isSourceLost(member: StatusMember): boolean {
  const { confirmed, divergence, sourceReport, rejectedAtMs = 0 } = member.state.standby.record!;
  if (divergence !== undefined) return true;
  const hadLeaderAtMs = sourceReport?.leader === undefined ? 0 : sourceReport.atMs;
  return member.logTimeMs() > Math.max(confirmed?.untilMs ?? 0, hadLeaderAtMs, rejectedAtMs) + lostAfterMs;
}

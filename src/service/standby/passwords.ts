/** Decides whether a standby refuses a password login, because the password may have changed on the source. */
import { isLocalClient } from "../../member/requests/client-address";
import { keepsUp, standbyStatusOf, type StatusMember } from "./status";

export function isLoginSuspended(member: StatusMember, user: string, remote: string | undefined): boolean {
  const { standby, auth } = member.state;
  if (!standby.isPasswordSuspended(user)) return false;
  // If the source is lost, the suspension never ends, and an administrator must still be able to promote the standby.
  const isLocalAdministrator = isLocalClient(remote) && auth.refusalOfRoot({ user }) === undefined;
  return !isLocalAdministrator || keepsUp(standbyStatusOf(member)!);
}

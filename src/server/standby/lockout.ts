/** A standby gets its users from the source, which may identify its administrators only by their certificates. */
import type { Logger } from "../../base/log";
import type { ServerOptions } from "../../config/server-options";
import type { MemberWith } from "../../member/member";

export function warnOfLockout(
  member: MemberWith<"onAuthChange" | "state">,
  options: ServerOptions,
  log: Pick<Logger, "warn">,
): void {
  const acceptsCertificates =
    options.clientTls?.needsClientCertificate === true || options.managed?.isSecure === true;
  if (acceptsCertificates || options.adminTokenFile !== undefined) return;
  let wasLockedOut = false;
  const check = (): void => {
    const { auth, standby } = member.state;
    const canLogIn = (user: string): boolean =>
      auth.user(user)!.password.length > 0 && auth.refusalOfRoot({ user }) === undefined;
    const isLockedOut = standby.active !== undefined && auth.enabled && !auth.userNames().some(canLogIn);
    if (isLockedOut && !wasLockedOut)
      log.warn("no administrator can log in to the standby, because none of the source's has a password", {
        fix: "add a user with a password and the root role on the source; or accept the source's client certificates, with --cert-file, --key-file, --trusted-ca-file and --client-cert-auth; or use --admin-token-file for the console and REST",
      });
    wasLockedOut = isLockedOut;
  };
  member.onAuthChange(check);
  check();
}

/** The caller for a client that logged in with a password: by a token, HTTP Basic or a console session. */
import type { Caller } from "../../api/caller";
import { compareBytes } from "../../base/bytes";
import type { AuthTable } from "../../state/auth/auth-table";

/**
 * Streams and jobs keep their caller for a long time. So `hasBadToken` is computed on each read: it becomes true, and
 * stays true, once the user's password changes or the user is deleted.
 *
 * `signedRevision` is the auth revision in a JWT. Other logins always have the current revision, so they stay valid
 * when roles or other users change.
 */
export function passwordLogin(
  state: { readonly auth: AuthTable },
  user: string,
  signedRevision?: bigint,
): Caller {
  const loginRevision = signedRevision ?? state.auth.revision;
  const hash = state.auth.user(user)?.password;
  let checkedRevision: bigint | undefined;
  let hasEnded = false;
  return {
    kind: "user",
    user,
    get authRevision() {
      return signedRevision ?? state.auth.revision;
    },
    get hasBadToken() {
      const { auth } = state;
      if (hasEnded || checkedRevision === auth.revision) return hasEnded;
      checkedRevision = auth.revision;
      // Below feature level 5 no password revisions are stored, so the hashes are compared too.
      const current = auth.user(user)?.password;
      const isSame = hash !== undefined && current !== undefined && compareBytes(hash, current) === 0;
      hasEnded = !isSame || loginRevision < auth.passwordRevisionOf(user);
      return hasEnded;
    },
  };
}

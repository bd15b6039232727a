/**
 * Authenticates HTTP requests. A client sends a user name and password (Basic), a token from the Authenticate RPC
 * or an identity provider (Bearer), or a client certificate.
 */
import { admin, type Caller, type ClientCertificate } from "../../api/caller";
import type { MemberWith } from "../../member/member";
import type { Access } from "./access";
import type { Issuers } from "./oidc/issuers";
import type { ReloadedSecret } from "./reloaded-secret";

type Host = MemberWith<"state">;

interface Basic {
  readonly user: string;
  readonly password: string;
}

export class HttpLogins {
  constructor(
    private readonly member: Host,
    private readonly access: Access,
    /** Whether the common name of a client certificate is used as the user name. */
    readonly namesUsers = false,
    readonly issuers?: Issuers,
    private readonly adminToken?: ReloadedSecret<string>,
  ) {}

  /** False while authentication is off. */
  get enabled(): boolean {
    return this.access.enabled;
  }

  /** The caller for requests with the admin token, which act as the user root if authentication is enabled. */
  get root(): Caller {
    const caller = this.enabled ? this.access.root : admin;
    return this.adminToken?.bind(caller) ?? caller;
  }

  /** Like {@link root}, for a connection that has sent the admin token. */
  adminOf(connection: object, remote: string | undefined): Caller {
    return this.access.auditOnce(connection, this.root, "Admin token", { remote });
  }

  /**
   * Checks the password of a console sign-in, and returns the user's password stamp ({@link stampOf}). Uses
   * only local state, so that operators can sign in while there is no leader. Throws etcd's errors.
   */
  async signIn(user: string, password: string, remote: string | undefined): Promise<string> {
    const stamp = this.stampOf(user);
    await this.access.checkPassword(user, password, remote, "Console sign-in");
    return stamp!;
  }

  /**
   * Returns the user's password hash and the revision at which it was set, or undefined for an unknown user. Sessions
   * compare it to detect a password change.
   */
  stampOf(user: string): string | undefined {
    const { auth } = this.member.state;
    const hash = auth.user(user)?.password;
    return hash && `${auth.passwordRevisionOf(user)} ${Buffer.from(hash).toString("latin1")}`;
  }

  /** The caller for a user whose password was verified. Undefined if the user does not exist. */
  loginOf(name: string): Caller | undefined {
    return this.member.state.auth.user(name) === undefined ? undefined : this.access.loginOf(name);
  }

  /** The caller for a client certificate. Undefined if the user does not exist. */
  userOf(certificate: ClientCertificate, remote: string | undefined): Caller | undefined {
    const { state } = this.member;
    return state.auth.user(certificate.commonName) === undefined
      ? undefined
      : this.access.identify({ token: undefined, certificate }, { remote });
  }

  /**
   * Returns the caller that an Authorization header identifies. Undefined if the credentials are not valid.
   * Call it only after {@link settle} has succeeded, which throttles guessing.
   */
  callerOf(authorization: string, remote: string | undefined): Caller | undefined {
    const token = bearerOf(authorization);
    if (token !== undefined) {
      // A token that was signed before users or roles changed is not valid any more.
      const caller = this.access.identify({ token }, { remote });
      return caller.authRevision === this.member.state.auth.revision ? caller : undefined;
    }
    const basic = basicOf(authorization);
    const isKnown = basic !== undefined && this.access.knowsPassword(basic.user, basic.password, remote);
    return isKnown ? this.access.loginOf(basic.user) : undefined;
  }

  /** Verifies an Authorization header. Await the result before {@link callerOf}. Rejects for a wrong password. */
  settle(authorization: string | undefined, remote: string | undefined): Promise<void> | undefined {
    if (!this.enabled) return undefined;
    const token = bearerOf(authorization);
    if (token !== undefined) return this.access.settle({ token });
    const basic = basicOf(authorization);
    if (basic === undefined || this.access.acceptsPasswordAtOnce(basic.user, basic.password, remote))
      return undefined;
    return this.access.checkPassword(basic.user, basic.password, remote, "HTTP Basic");
  }
}

export function bearerOf(authorization: string | undefined): string | undefined {
  return /^Bearer +([\x21-\x7e]+) *$/i.exec(authorization ?? "")?.[1];
}

function basicOf(authorization: string | undefined): Basic | undefined {
  const encoded = /^Basic +([\w+/=-]+) *$/i.exec(authorization ?? "")?.[1];
  if (encoded === undefined) return undefined;
  const text = Buffer.from(encoded, "base64").toString();
  const colon = text.indexOf(":");
  return colon === -1 ? undefined : { user: text.slice(0, colon), password: text.slice(colon + 1) };
}

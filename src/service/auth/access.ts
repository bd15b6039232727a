/** Authenticates callers, and checks the permissions that depend only on the method, not on the request. */
import { randomBytes } from "node:crypto";
import { type Audit, noAudit } from "../../api/audit";
import type { Call } from "../../api/call";
import { type Caller, type ClientCertificate, type Credentials, nobody } from "../../api/caller";
import type { Identification, MemberView } from "../../api/member-view";
import type { Permission } from "../../api/methods";
import { compareBytes } from "../../base/bytes";
import { refuse, type StoreError } from "../../base/errors";
import type { MemberWith } from "../../member/member";
import type { AuthTable } from "../../state/auth/auth-table";
import type { AuthResult } from "../../state/results";
import { Jwt, type JwtOptions } from "./jwt";
import { isProviderToken } from "./oidc/token-text";
import type { Issuers } from "./oidc/issuers";
import { LoginThrottle } from "./login-throttle";
import { systemClock } from "../../base/system";
import { type Trace, waitIn } from "../../base/trace";
import { loginDigest, StoredTokens } from "./stored-tokens";
import type { ReloadedSecret } from "./reloaded-secret";
import { SimpleTokens } from "./tokens";
import { isLoginSuspended } from "../standby/passwords";

type Host = MemberWith<"cluster" | "logTimeMs" | "onAuthChange" | "requests" | "state">;

export interface AccessOptions {
  /** How long a simple token lives after its last use. */
  readonly tokenTtlMs: number;
  /** Set to issue JWTs instead of simple tokens. */
  readonly jwt: ReloadedSecret<JwtOptions> | undefined;
  readonly audit?: Audit;
  /** Set by `--secure`: nothing is served while authentication is disabled, and tokens are durable. */
  readonly isRequired?: boolean;
  /** Verifies the tokens of identity providers. */
  readonly issuers?: Issuers;
  /** True on a standby that accepts no passwords, because its source may require a certificate too. */
  readonly isClosedStandby?: () => boolean;
}

const unknownToken: Caller = { ...nobody, hasBadToken: true };
const letters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
const tokenLetters = 16;

export class Access implements Identification, Pick<MemberView, "refusal"> {
  readonly isRequired: boolean;
  readonly #isClosedStandby: AccessOptions["isClosedStandby"];
  readonly #member: Host;
  readonly #simple: SimpleTokens;
  readonly #stored: StoredTokens;
  readonly #signingKey: AccessOptions["jwt"];
  #signer: Jwt | undefined;
  /** The login for each verified JWT, by the token's claims. */
  readonly #signedLogins = new WeakMap<Caller, Caller>();
  readonly #audit: Audit;
  readonly #audited = new WeakSet<object>();
  readonly #issuers: Issuers | undefined;
  readonly #throttle = new LoginThrottle(systemClock);
  /** The current auth table. When a snapshot installs a new table, `#replaced` compares the two. */
  #auth: AuthTable;

  constructor(member: Host, options: AccessOptions) {
    this.isRequired = options.isRequired ?? false;
    this.#isClosedStandby = options.isClosedStandby;
    this.#member = member;
    this.#audit = options.audit ?? noAudit;
    this.#issuers = options.issuers;
    this.#simple = new SimpleTokens(options.tokenTtlMs, () => member.monotonicMs());
    this.#stored = new StoredTokens(member, options.tokenTtlMs, (user) => this.loginOf(user));
    void this.#stored.maintain();
    this.#signingKey = options.jwt;
    this.#signer = this.#jwt;
    this.#auth = member.state.auth;
    member.onAuthChange((result) => this.#changed(result));
  }

  get #jwt(): Jwt | undefined {
    const key = this.#signingKey?.value;
    return key === this.#signer?.options ? this.#signer : (this.#signer = new Jwt(key!));
  }

  get enabled(): boolean {
    return this.#member.state.auth.enabled;
  }

  /** If a client sends both a token and a certificate, the token takes precedence. */
  identify({ token, certificate }: Credentials, from?: Pick<Call, "remote">): Caller {
    if (token === undefined)
      return certificate === undefined
        ? nobody
        : this.auditOnce(
            certificate,
            certificateLogin(this.#member.state, certificate),
            "Client certificate",
            from,
          );
    const caller =
      this.#issuers?.holderOf(token) ??
      (this.#jwt === undefined
        ? (this.#simple.holderOf(token) ?? this.#stored.holderOf(token))
        : this.#signedLogin(this.#jwt, token));
    if (caller === undefined || caller.hasBadToken === true) return unknownToken;
    return caller.subject === undefined
      ? caller
      : this.auditOnce(caller, caller, "Identity provider token", from);
  }

  /** Credentials that come with every request count as one login for each `use`: a connection, or a provider's token. */
  auditOnce(use: object, caller: Caller, action: string, from?: Pick<Call, "remote">): Caller {
    if (
      this.#audited.has(use) ||
      caller.hasBadToken === true ||
      this.#member.state.auth.user(caller.user) === undefined
    )
      return caller;
    this.#audited.add(use);
    this.#audit.record({ caller, remote: from?.remote }, { kind: "login", action });
    return caller;
  }

  #signedLogin(jwt: Jwt, token: string): Caller | undefined {
    const claims = jwt.holderOf(token);
    const { state } = this.#member;
    // A revision that the cluster has not reached would keep the token valid across changes of users and roles.
    if (claims === undefined || claims.authRevision! > state.auth.revision) return undefined;
    let login = this.#signedLogins.get(claims);
    if (login === undefined) {
      // A token that is bound to the user's password stays valid across unrelated changes to users and roles.
      const isBound = claims.login !== undefined && this.isRequired;
      if (isBound && claims.login !== loginDigest(state.auth, claims.user)) return undefined;
      login = this.#signingKey!.bind(
        passwordLogin(state, claims.user, isBound ? undefined : claims.authRevision),
      );
      this.#signedLogins.set(claims, login);
    }
    return login;
  }

  /**
   * If this member has not yet applied the log entry that issued the token, waits until the member has caught up.
   * Verifies an identity provider's token when it is first seen.
   */
  settle({ token }: Credentials): Promise<void> | undefined {
    if (token === undefined || this.#issuers?.holderOf(token)?.hasBadToken === false) return undefined;
    const { state } = this.#member;
    const signed = this.#jwt?.holderOf(token);
    if (signed === undefined && isProviderToken(token)) return this.#issuers?.verify(token);
    if (this.#jwt === undefined) return this.#simple.has(token) ? undefined : this.#stored.settle(token);
    return (signed?.authRevision ?? 0n) > state.auth.revision ? this.#member.linearizable() : undefined;
  }

  refusal(caller: Caller, permission: Permission): StoreError | undefined {
    const { auth } = this.#member.state;
    if (caller.kind === "member") return undefined;
    if (!auth.enabled) return this.isRequired && permission !== "open" ? refuse("noDataYet") : undefined;
    if (caller.hasRevokedCertificate === true && permission !== "open") return refuse("certificateRevoked");
    switch (permission) {
      case "root": {
        const refusal = auth.refusalOfRoot(caller);
        return refusal === undefined ? undefined : refuse(refusal);
      }
      case "user":
      case "alarm":
      case "lease-write":
      case "lease-read":
      case "leases-read":
        if (caller.hasBadToken === true) return refuse("invalidAuthToken");
        if (caller.authRevision === undefined) return refuse("userEmpty");
        // etcd serves these calls to any trusted certificate, even if it names no user.
        return this.isRequired && auth.user(caller.user) === undefined
          ? refuse("permissionDenied")
          : undefined;
      case "open":
        return undefined;
      // Permissions on keys, users and roles depend on the request, so each service checks them itself.
      case "read":
      case "write":
      case "txn":
      case "watch":
      case "inner":
      case "own-user":
      case "own-role":
      case "auth":
        // An empty transaction and a watch's progress request touch no key, so no service would refuse them.
        return this.isRequired && caller.authRevision === undefined && caller.hasBadToken !== true
          ? refuse("userEmpty")
          : undefined;
      default:
        permission satisfies never;
        return refuse("permissionDenied");
    }
  }

  /** Checks a password and returns a token. Throws etcd's refusals. */
  async logIn(
    name: string,
    password: string,
    call: Pick<Call, "canceled" | "remote" | "trace">,
  ): Promise<{ token: string; revision: number }> {
    const member = this.#member;
    const { remote, trace } = call;
    await waitIn("consensus", call, member.linearizable());
    for (;;) {
      const { auth } = member.state;
      const { revision } = auth;
      trace?.enter("queue");
      await this.checkPassword(name, password, remote, "Auth/Authenticate", trace);
      if (call.canceled) throw refuse("canceled");
      const login = await waitIn("consensus", call, this.#issue(name));
      // Retry if users or roles changed during the check, because the password may no longer be valid.
      if (member.state.auth.revision === revision) return login;
    }
  }

  /** Checks a password, and records the login in the audit log as `action`. Throws etcd's errors. */
  async checkPassword(
    name: string,
    password: string,
    remote: string | undefined,
    action: string,
    trace?: Trace,
  ): Promise<void> {
    const { auth } = this.#member.state;
    if (!auth.enabled) throw refuse("authNotEnabled");
    const user = auth.user(name);
    try {
      if (this.#isClosedStandby?.() === true) throw refuse("standbyClosed");
      if (isLoginSuspended(this.#member, name, remote)) throw refuse("standbyPasswords");
      if (!(await this.#throttle.check({ ...this.#attempt(name, password, remote), trace }))) {
        throw refuse(user?.options?.noPassword === true ? "noPasswordUser" : "authFailed");
      }
      // The suspension may have begun during the check.
      if (isLoginSuspended(this.#member, name, remote)) throw refuse("standbyPasswords");
    } catch (error) {
      // Do not log an unknown user name: it may be a password typed into the wrong field.
      const caller = { ...nobody, user: user === undefined ? "" : name };
      const detail = user === undefined ? "no such user" : undefined;
      this.#audit.record({ caller, remote }, { kind: "login", action, detail, error });
      throw error;
    }
    this.#audit.record({ caller: this.loginOf(name), remote }, { kind: "login", action });
  }

  /** A shortcut for {@link checkPassword}, which must follow if this returns false. */
  acceptsPasswordAtOnce(name: string, password: string, remote: string | undefined): boolean {
    if (isLoginSuspended(this.#member, name, remote)) return false;
    return this.#throttle.acceptsAtOnce(this.#attempt(name, password, remote));
  }

  /** Rechecks a password that was already accepted. It bypasses the throttle, so never call it for a new attempt. */
  knowsPassword(name: string, password: string, remote: string | undefined): boolean {
    if (isLoginSuspended(this.#member, name, remote)) return false;
    return this.#throttle.knows(this.#attempt(name, password, remote));
  }

  #attempt(name: string, password: string, remote: string | undefined) {
    const user = this.#member.state.auth.user(name);
    return {
      remote,
      user: name,
      password,
      hash: user?.options?.noPassword === true ? undefined : user?.password,
    };
  }

  async #issue(name: string): Promise<{ token: string; revision: number }> {
    const { auth, revision } = this.#member.state;
    if (this.#jwt !== undefined) {
      const login = this.isRequired ? loginDigest(auth, name) : undefined;
      return { token: this.#jwt.sign(name, auth.revision, login), revision };
    }
    if (this.isRequired) return this.#stored.issue(name, randomLetters());
    const change = {
      case: "login" as const,
      value: { $typeName: "keelson.Login" as const, name, tokenPrefix: randomLetters() },
    };
    return this.#member.write({ case: "auth", value: { $typeName: "keelson.AuthChange", change } }, "login");
  }

  /** Returns the `Caller` for a user whose password was verified. It is valid until that password changes. */
  loginOf(user: string): Caller {
    return passwordLogin(this.#member.state, user);
  }

  /** The `Caller` for requests with the admin token. Such requests run as the user root. */
  get root(): Caller {
    const { state } = this.#member;
    return {
      kind: "admin",
      user: "root",
      get authRevision() {
        return state.auth.revision;
      },
    };
  }

  #changed(result: AuthResult | undefined): void {
    if (result === undefined) return this.#replaced();
    if (result.kind === "login")
      return result.token === "" ? undefined : this.#simple.add(result.token, this.loginOf(result.user));
    const { change } = result;
    if (change.case === "disable") this.#simple.clear();
    else if (change.case === "userDelete" || change.case === "userChangePassword") {
      this.#simple.forget(change.value.name);
    }
  }

  /**
   * Called after a snapshot has replaced the auth table. Drops the tokens of users who were deleted or whose password
   * changed. Applying log entries normally does that, but this member skipped the entries that the snapshot covers.
   */
  #replaced(): void {
    const before = this.#auth;
    const { auth } = this.#member.state;
    this.#auth = auth;
    if (!auth.enabled) return this.#simple.clear();
    for (const name of before.userNames()) {
      const password = auth.user(name)?.password;
      if (password === undefined || compareBytes(password, before.user(name)!.password) !== 0) {
        this.#simple.forget(name);
      }
    }
  }
}

function randomLetters(): string {
  let text = "";
  while (text.length < tokenLetters) {
    // Skip byte values of 208 (4 × 52 letters) and above, to avoid modulo bias.
    for (const byte of randomBytes(tokenLetters)) {
      if (byte < 4 * letters.length && text.length < tokenLetters) text += letters[byte % letters.length];
    }
  }
  return text;
}

/**
 * The caller for a client that logged in with a password: by a token, HTTP Basic or a console session.
 *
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
  const setAt = state.auth.passwordRevisionOf(user);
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
      // The hashes are compared too, which ends the login of a deleted user.
      const current = auth.user(user)?.password;
      const isSame = hash !== undefined && current !== undefined && compareBytes(hash, current) === 0;
      // A migration can lower the auth revision, so a later revocation need not exceed that of the login.
      hasEnded = !isSame || loginRevision < setAt || setAt !== auth.passwordRevisionOf(user);
      return hasEnded;
    },
  };
}

/**
 * The caller for a verified certificate. Unlike a JWT, it stays valid when users or roles change. Streams keep their
 * caller, so `hasBadToken` is computed on each read.
 */
function certificateLogin(state: { readonly auth: AuthTable }, certificate: ClientCertificate): Caller {
  const { commonName: user, generation } = certificate;
  if (state.auth.isRevoked(certificate))
    return { ...nobody, user, hasBadToken: true, hasRevokedCertificate: true };
  const generationAtLogin = state.auth.generationOf(user);
  return {
    kind: "user",
    user,
    get authRevision() {
      return state.auth.revision;
    },
    get hasBadToken() {
      const { auth } = state;
      if (generation !== undefined) return auth.isRevoked(certificate);
      // A certificate from another CA stays valid, but a revocation closes its open streams.
      // A deleted user is excluded here, and gets "permission denied" as in etcd.
      return auth.generationOf(user) > generationAtLogin && auth.user(user) !== undefined;
    },
  };
}

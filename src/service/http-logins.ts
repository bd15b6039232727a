/** Logins over HTTP: by user and password (Basic), a token of Authenticate (Bearer), or a client certificate. */
import type { Caller } from "../api/caller";
import type { Member } from "../member/member";
import type { Access } from "./access";

interface Basic {
  readonly user: string;
  readonly password: string;
}

export class HttpLogins {
  readonly #member: Member;
  readonly #access: Access;

  constructor(
    member: Member,
    access: Access,
    /** Whether the common name of a client certificate stands for a user. */
    readonly namesUsers = false,
  ) {
    this.#member = member;
    this.#access = access;
  }

  /** False while authentication is off. */
  get enabled(): boolean {
    return this.#access.enabled;
  }

  /** The root user, as which the holder of the admin token acts. */
  get root(): Caller {
    return this.#access.root;
  }

  /**
   * Checks a password for a session of the console, and returns its {@link stampOf}. Needs no leader, because
   * operators sign in when the cluster is in trouble. Throws etcd's refusals.
   */
  async signIn(user: string, password: string, remote: string | undefined): Promise<string> {
    const stamp = this.stampOf(user);
    await this.#access.checkPassword(user, password, remote, "Console sign-in");
    return stamp!;
  }

  /** A text that changes whenever the user's password is set. Undefined if there is no such user. */
  stampOf(user: string): string | undefined {
    const hash = this.#member.state.auth.user(user)?.password;
    return hash === undefined ? undefined : Buffer.from(hash).toString("latin1");
  }

  /** The caller for a user who is already authenticated. Undefined if the user does not exist. */
  userOf(name: string): Caller | undefined {
    return this.#member.state.auth.user(name) === undefined ? undefined : this.#access.userOf(name);
  }

  /** Who sends this header. Undefined if nobody may log in with it. */
  callerOf(authorization: string, remote: string | undefined): Caller | undefined {
    const token = bearerOf(authorization);
    if (token !== undefined) {
      // A token that was signed before users or roles changed is not valid any more.
      const caller = this.#access.identify({ token });
      return caller.authRevision === this.#member.state.auth.revision ? caller : undefined;
    }
    const basic = basicOf(authorization);
    const isKnown = basic !== undefined && this.#access.knowsPassword(basic.user, basic.password, remote);
    return isKnown ? this.#access.userOf(basic.user) : undefined;
  }

  /** Verifies an Authorization header. Await the result before {@link callerOf}. Rejects for a wrong password. */
  settle(authorization: string | undefined, remote: string | undefined): Promise<void> | undefined {
    if (!this.enabled) return undefined;
    const token = bearerOf(authorization);
    if (token !== undefined) return this.#access.settle({ token });
    const basic = basicOf(authorization);
    if (basic === undefined || this.#access.knowsPassword(basic.user, basic.password, remote))
      return undefined;
    return this.#access.checkPassword(basic.user, basic.password, remote, "HTTP Basic");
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

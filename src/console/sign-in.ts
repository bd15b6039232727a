/** Finds out who uses the console, and signs them in. */
import type { Audit } from "../api/audit";
import { admin, type Caller, nobody } from "../api/caller";
import { isRefusal } from "../base/errors";
import { type AdminAccess, visitorOf } from "../transport/http/admin-access";
import type { NodeRequest } from "../transport/http/node-request";
import { Problem } from "../transport/http/problem";
import { originOf, type Session, type Sessions } from "./session";

export class SignIn {
  constructor(
    private readonly access: AdminAccess,
    private readonly sessions: Sessions,
    private readonly audit: Audit,
  ) {}

  /** Identifies the caller by session, or else by the credentials that REST accepts. Throws a Problem if both fail. */
  async callerOf(session: Session, node: NodeRequest): Promise<Caller> {
    return this.sessions.callerOf(session) ?? (await this.access.settledCallerOf(visitorOf(node)));
  }

  /** Starts a session, or returns the error for the login form. Without a user, `secret` is the admin token. */
  async attempt(user: string, secret: string, node: NodeRequest): Promise<Session | Problem> {
    const { access, sessions } = this;
    if (user === "" || !access.needsUser) return this.#withToken(secret.trim(), node);
    try {
      const stamp = await access.logins!.signIn(user, secret, node.remote);
      return sessions.ofUser(originOf(node), user, stamp);
    } catch (error) {
      if (isRefusal(error, "authFailed", "noPasswordUser"))
        return new Problem("unauthorized", "User and password do not match.");
      if (!isRefusal(error, "tooManyLogins")) throw error;
      return new Problem(
        "too-many-requests",
        "Too many failed sign-ins from this address. Try again in a minute.",
      );
    }
  }

  #withToken(token: string, node: NodeRequest): Session | Problem {
    const { access, sessions, audit } = this;
    const event = { kind: "login", action: "Console sign-in" } as const;
    if (!access.isToken(token)) {
      const error = new Problem(
        "unauthorized",
        access.needsToken ? "This is not the token." : "Name a user.",
      );
      audit.record({ caller: nobody, remote: node.remote }, { ...event, error });
      return error;
    }
    audit.record({ caller: access.needsUser ? access.logins!.root : admin, remote: node.remote }, event);
    return sessions.ofToken(originOf(node));
  }
}

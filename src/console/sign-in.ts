/** Finds out who uses the console, and signs them in and out. */
import type { Audit } from "../api/audit";
import { admin, nobody } from "../api/caller";
import { PlainCall } from "../api/plain-call";
import { loginRefusals } from "../base/domain/login-refusal";
import { isRefusal } from "../base/errors";
import { type AdminAccess, wrongPasswordProblemOf } from "../transport/http/access/admin-access";
import type { Answer } from "../api/http/answer";
import { Problem } from "../api/http/problem";
import { loginPage, loginPath } from "./login";
import type { PostRequest } from "./page";
import { address } from "./query";
import type { Renderer } from "./renderer";
import type { Session, Sessions, SessionSharing } from "./session";
import { consolePath, isInPlaceSubmission, localTarget, redirect, type Visit } from "./visit";

export class SignIn {
  constructor(
    private readonly access: AdminAccess,
    private readonly sessions: Sessions,
    private readonly shared: Pick<SessionSharing, "catchUp">,
    private readonly audit: Audit,
    private readonly renderer: Renderer,
  ) {}

  /**
   * Sets the caller of the visit, from its session or else from the credentials that REST accepts. Throws a `Problem`
   * if there is no caller. The sign-in page needs no caller.
   */
  async authenticate(visit: Visit): Promise<void> {
    if (visit.path === loginPath) return;
    const signedIn = visit.forwarded === undefined ? this.sessions.callerOf(visit.session) : undefined;
    const caller = signedIn ?? (await visit.identify());
    visit.call = new PlainCall(caller, undefined, visit.node);
    visit.isAuthenticated = true;
  }

  async logIn(visit: Visit, request: PostRequest): Promise<Answer> {
    const { form } = request;
    const to = localTarget(form.text("to"));
    const user = form.text("user") ?? "";
    const result = await this.#attempt(user, form.text("token") ?? "", visit);
    if (!(result instanceof Problem)) return redirect(to, result.cookie);
    return this.renderer.standalone(visit, request, loginPage(request, to, { user, problem: result }));
  }

  async logOut({ session, origin, call }: Visit): Promise<Answer> {
    const [{ cookie, isPending }] = await Promise.all([
      this.sessions.end(session, origin),
      this.renderer.clicks.collect(session.id, true),
    ]);
    this.audit.record(call, { kind: "login", action: "Console sign-out" });
    return redirect(address(consolePath + loginPath, { pending: isPending }), cookie);
  }

  /** Starts a session, or returns the error for the login form. Without a user, `secret` is the admin token. */
  async #attempt(user: string, secret: string, visit: Visit): Promise<Session | Problem> {
    const { access, sessions } = this;
    if (user === "" || !access.needsUser) return this.#withToken(secret.trim(), visit);
    // The password may just have been set through another member.
    await this.shared.catchUp();
    try {
      const stamp = await access.logins!.signIn(user, secret, visit.node.remote);
      return await sessions.ofUser(visit.origin, user, stamp);
    } catch (error) {
      const problem = formProblemOf(error);
      if (problem === undefined) throw error;
      return problem;
    }
  }

  async #withToken(token: string, { node, origin }: Visit): Promise<Session | Problem> {
    const { access, sessions, audit } = this;
    const event = { kind: "login", action: "Console sign-in" } as const;
    if (!access.isToken(token)) {
      const error = new Problem(
        "unauthorized",
        access.needsToken ? "Invalid admin token." : "Enter a user name.",
      );
      audit.record({ caller: nobody, remote: node.remote }, { ...event, error });
      return error;
    }
    audit.record({ caller: access.needsUser ? access.logins!.root : admin, remote: node.remote }, event);
    return sessions.ofToken(origin);
  }
}

/** Whether to redirect to the sign-in page. Scripts and requests with an Authorization header get a 401 instead. */
export function needsSignIn(visit: Visit, { kind }: Problem): boolean {
  const isScript = visit.isBackground && !isInPlaceSubmission(visit);
  const hasCredentials = visit.node.header("authorization") !== undefined;
  return kind === "unauthorized" && !visit.isAuthenticated && !isScript && !hasCredentials;
}

/** What the login form shows for a refused password. It shows only the message, so that includes any advice. */
function formProblemOf(error: unknown): Problem | undefined {
  if (isRefusal(error, "noPasswordUser"))
    return new Problem("unauthorized", `This user has no password. ${loginRefusals["no-password"].fix}`);
  if (isRefusal(error, "standbyPasswords"))
    return new Problem(
      "unavailable",
      `Password logins are suspended on this standby. ${loginRefusals["passwords-suspended"].fix} If it is not, sign in as root over loopback.`,
    );
  if (isRefusal(error, "standbyClosed"))
    return new Problem(
      "unauthorized",
      "This standby accepts no passwords, because its source may also require a client certificate. Leave the user empty, and enter the admin token.",
    );
  if (isRefusal(error, "tooManyLogins"))
    return new Problem(
      "too-many-requests",
      "Too many failed sign-in attempts from this address. Try again in a minute.",
    );
  return wrongPasswordProblemOf(error);
}

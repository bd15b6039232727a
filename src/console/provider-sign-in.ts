/** "Sign in with NAME": sends the browser to an identity provider, and starts a session when it returns. */
import { randomBytes } from "node:crypto";
import { nobody } from "../api/caller";
import type { Answer } from "../api/http/answer";
import { Problem } from "../api/http/problem";
import { isRefusal, messageOf } from "../base/errors";
import { hasUnverifiedEmail, type Presented, subjectOf } from "../service/auth/oidc/identity";
import { Mismatch } from "../service/auth/oidc/mismatch";
import type { Provider } from "../service/auth/oidc/provider";
import { ProviderError } from "../service/auth/oidc/provider-client";
import { Rejection, ScopesRefused } from "../service/auth/oidc/token-text";
import { pageHeaders } from "./headers";
import { escapeText } from "./html";
import { loginPage, loginPath } from "./login";
import type { Renderer } from "./renderer";
import { cookiesOf, type Sessions } from "./session";
import { type ConsoleOptions, consolePath, localTarget, redirect, type Visit } from "./visit";

const pathPattern = /^\/login\/([\w.-]+)(\/callback)?$/;
const cookieName = "keelson-sign-in";
const flowSeconds = 600;
const targetCharactersMax = 2_000;
/** Anyone can make a member ask a provider to redeem a code. */
const callbacksMax = 16;
const auditEvent = { kind: "login", action: "Console sign-in" } as const;

const codeFlow = () => import("../service/auth/oidc/code-flow");

export class ProviderSignIn {
  readonly #callbacks = new Map<string, number>();

  constructor(
    private readonly options: ConsoleOptions,
    private readonly sessions: Sessions,
    private readonly renderer: Renderer,
  ) {}

  /** Undefined if the request is not part of such a sign-in. */
  answer(visit: Visit): Promise<Answer> | undefined {
    const [, name, callback] = pathPattern.exec(visit.path) ?? [];
    if (name === undefined || visit.node.method !== "GET" || !this.options.access.needsUser) return undefined;
    return this.#answer(visit, name, callback !== undefined);
  }

  async #answer(visit: Visit, name: string, isCallback: boolean): Promise<Answer> {
    const { services, sharedSessions } = this.options;
    const query = new URLSearchParams(visit.target.query);
    const [seed = "", kept = "", count = ""] =
      cookiesOf(visit.node.header("cookie")).get(cookieName)?.split(".") ?? [];
    const to = localTarget(
      isCallback ? Buffer.from(kept, "base64url").toString() : (query.get("to") ?? undefined),
    );
    // The issuer may just have been changed through another member.
    await sharedSessions.catchUp();
    const provider = services.issuers.providerOf(name);
    const issuer = services.issuers.named(name);
    if (provider === undefined || issuer?.clientId === undefined)
      return this.#failed(visit, to, new Problem("not-found", `There is no sign-in with ${name}.`));
    // Each issuer has its own address, so that one cannot pass off a code of another (RFC 9700, section 4.4).
    const redirectUri = `${publicOriginOf(visit)}${consolePath}${loginPath}/${name}/callback`;
    const refusals = /^\d$/.test(count) ? Number(count) : 0;
    let presented: Presented | undefined;
    try {
      if (!isCallback) return await begin(provider, redirectUri, to, 0);
      if (seed === "") throw new Rejection("the sign-in was not started in this browser, or took too long");
      const { finishFlow } = await codeFlow();
      presented = await this.#limited(name, () =>
        finishFlow(provider, issuer, { seed, redirectUri, refusals }, query),
      );
      const user = await services.issuers.userFor(presented);
      const session = await this.sessions.ofIdentity(visit.origin, user, presented.identity);
      const caller = this.sessions.callerOf(session);
      if (caller === undefined) throw new Rejection("no rule matches");
      services.audit.record({ caller, remote: visit.node.remote }, auditEvent);
      return forward(to, session.cookie!);
    } catch (error) {
      if (error instanceof ScopesRefused) {
        services.issuers.report("retrying a sign-in with fewer scopes", name, error);
        return begin(provider, redirectUri, to, refusals + 1);
      }
      const problem = this.#problemOf(error, name, presented);
      const detail = error instanceof Mismatch ? error.summary : presented && messageOf(error);
      const caller = { ...nobody, ...(presented && { subject: subjectOf(presented.identity) }) };
      services.audit.record({ caller, remote: visit.node.remote }, { ...auditEvent, detail, error: problem });
      return this.#failed(visit, to, problem);
    }
  }

  async #limited<Result>(name: string, work: () => Promise<Result>): Promise<Result> {
    const running = this.#callbacks.get(name) ?? 0;
    if (running >= callbacksMax)
      throw new Problem("too-many-requests", "Too many sign-ins at once. Try again.");
    this.#callbacks.set(name, running + 1);
    return work().finally(() => this.#callbacks.set(name, this.#callbacks.get(name)! - 1));
  }

  /** Logs the cause. The page shows no address, path or rule, because anyone can see it. */
  #problemOf(error: unknown, name: string, presented: Presented | undefined): Problem {
    const { issuers } = this.options.services;
    if (error instanceof Problem) return error;
    if (error instanceof Rejection) {
      issuers.report("rejected a sign-in", name, error);
      if (presented === undefined)
        return new Problem("unauthorized", `Sign-in with ${name} failed: ${error.message}.`);
      const note = hasUnverifiedEmail(presented) ? ` Your email address is not verified by ${name}.` : "";
      return new Problem(
        "forbidden",
        `${subjectOf(presented.identity)} has no access to this cluster.${note} An administrator can find the reason in the audit log.`,
      );
    }
    if (!(error instanceof ProviderError) && !isRefusal(error, "issuerUnreachable")) throw error;
    const cause = new Rejection("a request to the identity provider failed", { error: error.message });
    issuers.report("rejected a sign-in", name, cause);
    return new Problem(
      "unavailable",
      `Sign-in with ${name} failed: ${cause.message}. The member's log has the cause.`,
    );
  }

  #failed(visit: Visit, to: string, problem: Problem): Answer {
    const request = this.renderer.request({ ...visit, target: { ...visit.target, query: "" } }, {});
    const content = loginPage(request, to, { providerProblem: problem });
    return this.renderer.standalone(visit, request, content);
  }
}

async function begin(provider: Provider, redirectUri: string, to: string, refusals: number): Promise<Answer> {
  const seed = randomBytes(32).toString("base64url");
  const url = await (await codeFlow()).authorizationUrl(provider, { seed, redirectUri, refusals });
  const value = `${seed}.${Buffer.from(to.length > targetCharactersMax ? "" : to).toString("base64url")}.${refusals}`;
  // Not SameSite=Strict: the browser must send it when it returns from the provider's site.
  const attributes = `Path=${consolePath}${loginPath}/${provider.issuer.name}; Max-Age=${flowSeconds}; HttpOnly; SameSite=Lax`;
  return redirect(
    url,
    `${cookieName}=${value}; ${attributes}${redirectUri.startsWith("https:") ? "; Secure" : ""}`,
  );
}

/**
 * The origin that the browser uses in front of a proxy. A client that forges these headers gains nothing, because the
 * provider accepts only registered redirect URIs.
 */
function publicOriginOf({ node, origin }: Visit): string {
  const first = (name: string): string | undefined => node.header(name)?.split(",")[0]!.trim();
  const [scheme, host] = origin.split("://");
  const forwarded = first("x-forwarded-proto") ?? /\bproto="?(\w+)/i.exec(first("forwarded") ?? "")?.[1];
  return `${forwarded === "https" ? "https" : scheme}://${first("x-forwarded-host") ?? host}`;
}

/** A redirect would continue the navigation from the provider's site, in which the browser omits the session cookie. */
function forward(to: string, cookie: string): Answer {
  const url = escapeText(to);
  return {
    status: 200,
    headers: { ...pageHeaders, "referrer-policy": "no-referrer", "set-cookie": cookie },
    body: `<!doctype html><html lang="en"><meta name="color-scheme" content="light dark"><meta http-equiv="refresh" content="0; url=${url}"><title>Signed in</title><a href="${url}">Continue</a></html>`,
  };
}

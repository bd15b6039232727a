/**
 * The console at /ui/. Authenticates each request and passes it to a page, an action or the live updates. GET requests
 * never write.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import { nobody } from "../api/caller";
import { pacedStart } from "../api/paced-starts";
import { PlainCall } from "../api/plain-call";
import { InvariantError } from "../base/assert";
import { StoreError } from "../base/errors";
import { visitorOf } from "../transport/http/access/admin-access";
import type { Answer } from "../api/http/answer";
import { deniesAccess, requestEvent } from "../transport/http/access/audit-event";
import type { PathHandler } from "../transport/http/path-handler";
import { NodeRequest, send } from "../transport/http/node-request";
import { holdUntilSent, reserveMemory } from "../transport/http/request-memory";
import { Problem, problemOf } from "../api/http/problem";
import { rawTarget } from "../api/http/raw-target";
import { assetAnswer, assetsPath } from "./assets";
import { auditedRoute } from "./audit-titles";
import { sessionApiAnswer, sessionApiPath } from "./explorer/session-api";
import { ActionRunner } from "./forms/action-runner";
import { Posts } from "./forms/posts";
import { type Arrival, Forwarder } from "./forwarder";
import { livePath } from "./live";
import { LivePages } from "./live-pages";
import { loginHref, loginPath } from "./login";
import { pageMemoryBytes } from "./memory";
import type { Section } from "./page";
import { Permissions } from "./permissions";
import { ProviderSignIn } from "./provider-sign-in";
import { Query } from "./query";
import { FieldProblem } from "./refusal";
import { Renderer } from "./renderer";
import { findPage, pageBefore } from "./routes";
import { cookiesOf, originOf, Sessions } from "./session";
import { needsSignIn, SignIn } from "./sign-in";
import { themeCookie, themeOf } from "./theme";
import { inZone, zoneCookie, zoneOfCookie } from "./time-zone";
import { type ConsoleOptions, consolePath, redirect, stripAgeMsMax, type Visit } from "./visit";

/**
 * Pages in these console sections need the cluster status only for the status bar. So they accept a cached status that
 * is up to `stripAgeMsMax` old.
 */
const statusBarOnly: ReadonlySet<Section> = new Set([
  "keys",
  "watch",
  "leases",
  "locks",
  "txn",
  "protected",
  "rollbacks",
  "help",
]);

/**
 * Logged at startup if neither an admin token nor a login is required. Requests through a proxy on this machine look
 * local, so all clients of that proxy would get access.
 */
const unguardedText =
  "the REST API and the console accept local connections without authentication; " +
  "set --admin-token-file if a reverse proxy runs on this machine";

const signOutCheckMs = 1_000;

export class Console implements PathHandler {
  readonly #sessions: Sessions;
  readonly #permissions: Permissions;
  readonly #renderer: Renderer;
  readonly #signIn: SignIn;
  readonly #providerSignIn: ProviderSignIn;
  readonly #forwarder: Forwarder;
  readonly #posts: Posts;
  readonly #live: LivePages;
  #requests = 0;

  constructor(private readonly options: ConsoleOptions) {
    const { access, admission, services, sharedSessions } = options;
    this.#sessions = new Sessions(access, services.status.clusterId, options.wallMs, sharedSessions);
    this.#permissions = new Permissions(admission, services.rights);
    this.#renderer = new Renderer(options, this.#sessions, this.#permissions);
    this.#signIn = new SignIn(access, this.#sessions, sharedSessions, services.audit, this.#renderer);
    this.#providerSignIn = new ProviderSignIn(options, this.#sessions, this.#renderer);
    this.#forwarder = new Forwarder({
      relay: services.relay,
      access,
      isSignedIn: (visit) => this.#renderer.isSignedIn(visit),
      answer: (arrival) => this.#dispatch(this.#visitOf(arrival)),
      cells: (target, call, origin) => this.#live.cellsFor(target, call, origin),
    });
    const runner = new ActionRunner(options, this.#sessions, this.#signIn, this.#permissions, this.#renderer);
    this.#posts = new Posts(this.#permissions, this.#renderer, this.#forwarder, runner, options.wallMs);
    this.#live = new LivePages(options, this.#signIn, this.#permissions, this.#renderer, this.#forwarder);
    if (!access.needsToken && !access.needsUser) options.log.info(unguardedText);
  }

  owns(target: string): boolean {
    const path = rawTarget(target)?.path;
    return path === consolePath || path?.startsWith(`${consolePath}/`) === true;
  }

  async handle(message: IncomingMessage, response: ServerResponse): Promise<void> {
    const node = new NodeRequest(message, response);
    try {
      await send(message, response, await this.#answer(node, response));
    } catch (error) {
      // The error only affects this request, so the process continues.
      this.options.log.error("failed to send a console response", { error });
      response.destroy();
    }
  }

  /** Ends the streams of open pages. The pages reconnect automatically. */
  stop(): void {
    this.#live.stop();
  }

  async #answer(node: NodeRequest, response: ServerResponse): Promise<Answer> {
    const target = rawTarget(node.target)!;
    if (target.path.startsWith(assetsPath) && (node.method === "GET" || node.method === "HEAD")) {
      const asset = await assetAnswer(target.path, node.header("accept-encoding"));
      if (asset !== undefined) return asset;
    }
    const cookies = cookiesOf(node.header("cookie"));
    const origin = originOf(node);
    await this.#sessions.settle(cookies, origin);
    const session = this.#sessions.of(cookies, origin);
    const identify = () => this.options.access.settledCallerOf(visitorOf(node));
    const zone = zoneOfCookie(cookies.get(zoneCookie));
    const visit = this.#visitOf({ node, origin, session, identify, zone, theme: cookies.get(themeCookie) });
    // Typing into a form counts as activity. Polling does not.
    const renewed = !visit.isBackground || node.method === "POST" ? this.#sessions.touch(session) : undefined;
    // Downloads and calls of the API explorer can stay open. Live updates end by themselves, and forms must be answered.
    const mayStayOpen =
      visit.path.startsWith(sessionApiPath) || (node.method === "GET" && visit.path !== livePath);
    const hasSignedOut = mayStayOpen ? this.#sessions.signOutCheck(session) : undefined;
    if (hasSignedOut !== undefined) resetOnSignOut(response, hasSignedOut);
    const rendered = await this.#dispatch(visit);
    const refusal = this.options.waiting.refusalOf(node, rendered);
    const answer = inZone(
      refusal ? this.#renderer.error(visit, refusal) : rendered,
      zone,
      this.options.wallMs,
    );
    if (visit.path !== livePath) this.#count(node, visit, answer);
    const headers: Record<string, string> = { ...answer.headers, "x-request-id": visit.requestId };
    const cookie = session.cookie ?? renewed;
    if (cookie !== undefined) headers["set-cookie"] ??= cookie;
    return { ...answer, headers };
  }

  #visitOf(arrival: Arrival): Visit {
    const { node, theme } = arrival;
    const target = rawTarget(node.target)!;
    const path = target.path === consolePath ? "/" : target.path.slice(consolePath.length);
    return {
      ...arrival,
      target,
      path,
      theme: themeOf(theme),
      requestId: `${this.options.bootId}-ui${(++this.#requests).toString(36)}`,
      isBackground: path === livePath || node.header("hx-request") !== undefined,
      call: new PlainCall(nobody, undefined, node),
      isAuthenticated: false,
    };
  }

  #count(node: NodeRequest, { call: { caller } }: Visit, { body, status }: Answer): void {
    const { remote, userAgent, trace } = node;
    const answerBytes = typeof body === "function" ? 0 : (body?.length ?? 0);
    const request = { caller, remote, userAgent, trace, requestBytes: 0, answerBytes };
    this.options.answered?.("Console", request, performance.now() - trace.startedAtMs, status);
  }

  async #dispatch(visit: Visit): Promise<Answer> {
    let answer: Answer | undefined;
    try {
      return (answer = await this.#route(visit));
    } finally {
      holdUntilSent(visit.call.memory, visit.node, answer);
    }
  }

  async #route(visit: Visit): Promise<Answer> {
    const { node, path, target, session } = visit;
    if (target.path === consolePath) return redirect(`${consolePath}/`);
    if (path.startsWith(sessionApiPath))
      return sessionApiAnswer(this.options.askRest, node, session, this.#sessions.callerOf(session));
    try {
      // Before authentication: the error page of an authenticated visit shows the cluster's status.
      this.options.admission.checkData();
      const { needsToken, needsUser } = this.options.access;
      if (path === loginPath && !needsToken && !needsUser) return redirect(`${consolePath}/`);
      const ofProvider = this.#providerSignIn.answer(visit);
      if (ofProvider !== undefined) return await ofProvider;
      await this.#signIn.authenticate(visit);
      if (node.method === "POST") return await this.#posts.answer(visit);
      if (node.method !== "GET" && node.method !== "HEAD") {
        throw new Problem("method-not-allowed", `The console does not support ${node.method} requests.`, {
          headers: { allow: "GET, HEAD, POST" },
        });
      }
      return await (path === livePath ? this.#live.answer(visit) : this.#page(visit));
    } catch (error) {
      return this.#failure(visit, this.#problemOf(error, visit));
    }
  }

  async #failure(visit: Visit, problem: Problem): Promise<Answer> {
    const { node, path } = visit;
    const { audit, status } = this.options.services;
    const isPosted = node.method === "POST";
    const earlier = isPosted && deniesAccess(problem) ? await this.#posts.earlierAnswer(visit) : undefined;
    if (earlier !== undefined) return earlier;
    if (needsSignIn(visit, problem)) {
      if (isPosted) return this.#posts.signInFirst(visit);
      const from = pageBefore(node);
      return redirect(
        loginHref(node.target, from !== undefined && !from.startsWith(consolePath + loginPath)),
      );
    }
    const isTypingError = problem instanceof FieldProblem && problem.refused === undefined;
    if ((isPosted && !isTypingError) || deniesAccess(problem))
      audit.record(visit.call, requestEvent(node, auditedRoute(node.method, path), problem));
    const refused = isPosted ? await this.#posts.refuse(visit, problem) : undefined;
    if (refused !== undefined) return refused;
    if (visit.isAuthenticated) await status.refresh(stripAgeMsMax);
    return this.#renderer.error(visit, problem);
  }

  async #page(visit: Visit): Promise<Answer> {
    const { status, audit } = this.options.services;
    const found = findPage(visit.path);
    if (found === undefined)
      throw new Problem("not-found", "Page not found.", {
        fix: "Check the URL, or select a page from the menu.",
      });
    const { route: page, parameters } = found;
    this.#permissions.check(visit.call, page, visit.node.target);
    this.#permissions.checkWritable(visit.call, page, visit.node.target);
    visit.node.onClose(() => visit.call.cancel());
    const query = new Query(visit.target.query);
    const keptBytes = this.#renderer.results.bytesOf(query, this.options.wallMs());
    const memoryBytes = pageMemoryBytes(page, query, keptBytes);
    visit.call.memory = await reserveMemory(visit.node, visit.call, memoryBytes);
    const forwarded = await this.#forwarder.page(visit);
    if (forwarded !== undefined) return forwarded;
    using _polls = status.keepFresh();
    // Refresh the status of the other members. This does not wait for members that failed to answer last time.
    await status.refresh(statusBarOnly.has(page.section) ? stripAgeMsMax : undefined);
    await pacedStart(visit.call);
    // Permissions may have changed during these waits.
    this.#permissions.check(visit.call, page, visit.node.target);
    const request = this.#renderer.request(visit, parameters);
    const result = visit.isAuthenticated ? this.#renderer.results.of(request) : {};
    const content = result.step?.content ?? (await page.render(request));
    // Rendering may have blocked the event loop and delayed the status polls. The status bar needs a recent status.
    await status.refresh(stripAgeMsMax);
    if (page.audited === true && !("title" in content))
      audit.record(visit.call, requestEvent(visit.node, auditedRoute("GET", visit.path)));
    return this.#renderer.page(visit, request, page, content, result);
  }

  #problemOf(error: unknown, { target, requestId }: Visit): Problem {
    if (error instanceof Problem) return error;
    if (error instanceof StoreError) return problemOf(error);
    const unexpected = error instanceof Error ? error : new Error(String(error));
    this.options.log.error("failed to render a console page", {
      path: target.path,
      requestId,
      error: unexpected,
    });
    if (unexpected instanceof InvariantError) this.options.onFatal?.(unexpected);
    return new Problem("internal", "Internal server error.");
  }
}

function resetOnSignOut(response: ServerResponse, hasSignedOut: () => boolean): void {
  if (response.destroyed) return;
  const timer = setInterval(() => {
    if (hasSignedOut()) response.destroy();
    if (response.destroyed || response.writableFinished) clearInterval(timer);
  }, signOutCheckMs).unref();
}

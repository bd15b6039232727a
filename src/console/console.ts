/**
 * The console at /ui/. Finds the page or action for a request, checks the session, and answers with an HTML
 * document. GET requests never write. POST requests are only accepted from a form of the same session.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Admission } from "../api/admission";
import type { Call } from "../api/call";
import { nobody } from "../api/caller";
import { Gate } from "../api/gate";
import { Cancelable } from "../api/cancelable";
import { ownCall, PlainCall } from "../api/plain-call";
import type { HttpObserver } from "../api/observer";
import { InvariantError } from "../base/assert";
import { refuse, StoreError } from "../base/errors";
import type { Logger } from "../base/log";
import type { RestHandler } from "../transport/http/client-server";
import type { AdminAccess } from "../transport/http/admin-access";
import type { Answer } from "../transport/http/answer";
import { NodeRequest, send } from "../transport/http/node-request";
import { Problem, problemOf } from "../transport/http/problem";
import { type RawTarget, rawTarget } from "../transport/http/raw-target";
import { whileLoggedIn } from "../transport/http/while-logged-in";
import { assetAnswer, assetsPath } from "./assets";
import { Form } from "./form";
import { pageHeaders } from "./headers";
import { type Html, join, type LiveCell } from "./html";
import { LiveRooms, liveAnswer, livePath } from "./live";
import { loginPath, loginPage } from "./login";
import { Notices } from "./notices";
import type {
  Action,
  ConsoleServices,
  Outcome,
  Page,
  PageContent,
  PageRequest,
  PostRequest,
  Section,
  Theme,
} from "./page";
import { actions, pages } from "./pages";
import { address, Query } from "./query";
import { cookiesOf, isFormOf, originOf, type Session, Sessions } from "./session";
import { document, Strip, stripTarget, type SecurityWarning } from "./shell";
import { themeCookie } from "./theme";
import { deniesAccess, requestEvent } from "../transport/http/audit-event";
import { Clicks, ClicksBySession } from "./clicks";
import { errorPage } from "./error-page";
import { type AskRest, sessionApiAnswer, sessionApiPath } from "./explorer/session-api";
import { type Use, withoutForbidden } from "./permitted-links";
import { SignIn } from "./sign-in";

const consolePath = "/ui";
const bodyBytesMaxDefault = 512 * 1024;
/** The size limit for forms that need no login. */
const openBodyBytesMax = 64 * 1024;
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
  "help",
  "kit",
]);
/** The pages that show a warning when other machines can reach this member without authentication or TLS. */
const warningPaths: ReadonlySet<string> = new Set(["/", "/members", "/users"]);
const stripAgeMsMax = 2_000;
const stripSharedMs = 100;

interface ConsoleOptions {
  readonly services: ConsoleServices;
  readonly admission: Admission;
  readonly access: AdminAccess;
  readonly askRest: AskRest;
  /** Returns the security problems of this member, such as ports that are open to other machines. */
  readonly warnings: () => readonly SecurityWarning[];
  readonly log: Logger;
  readonly wallMs: () => number;
  /** Identifies this run of the process. It is part of request ids, and open pages use it to detect a restart. */
  readonly bootId: string;
  /** Called after each request for a page or an action. Not called for live updates of pages open in a browser. */
  readonly answered?: HttpObserver;
  /** Called after a broken invariant. The process must end. */
  readonly onFatal?: (error: Error) => void;
}

/** A page or action, with its path split into segments. */
interface Route<Row> {
  readonly segments: readonly string[];
  readonly row: Row;
}

function routesOf<Row extends { readonly path: string }>(rows: readonly Row[]): readonly Route<Row>[] {
  return rows.map((row) => ({ segments: row.path.split("/").slice(1), row }));
}

/** Finds the page or action for a path below /ui. Also returns the parameters in the path. */
function find<Row>(
  routes: readonly Route<Row>[],
  path: string,
): { readonly row: Row; readonly parameters: Record<string, string> } | undefined {
  const given = path.split("/").slice(1);
  search: for (const { segments, row } of routes) {
    if (segments.length !== given.length) continue;
    const parameters: Record<string, string> = {};
    for (let at = 0; at < segments.length; at++) {
      const wanted = segments[at]!;
      if (!wanted.startsWith(":")) {
        if (wanted !== given[at]) continue search;
        continue;
      }
      try {
        parameters[wanted.slice(1)] = decodeURIComponent(given[at]!);
      } catch {
        continue search;
      }
    }
    return { row, parameters };
  }
  return undefined;
}

/** A request and what is known about it. */
interface Visit {
  readonly node: NodeRequest;
  readonly target: RawTarget;
  readonly path: string;
  readonly session: Session;
  readonly theme: Theme;
  readonly requestId: string;
  /** Anonymous until the caller has been identified. */
  call: Call;
  isAdmitted: boolean;
}

/**
 * Logged at startup if neither an admin token nor a login is required. Requests through a proxy on this machine look
 * local, so all clients of that proxy would get access.
 */
const unguardedText =
  "REST and console answer every caller on this machine, and so whoever a proxy on it lets through: " +
  "behind nginx or HAProxy, set --admin-token-file";

export class Console implements RestHandler {
  readonly #options: ConsoleOptions;
  readonly #sessions: Sessions;
  readonly #signIn: SignIn;
  readonly #clicks = new ClicksBySession();
  readonly #notices = new Notices();
  readonly #rooms: LiveRooms;
  readonly #pages = routesOf(pages);
  readonly #actions = routesOf(actions);
  readonly #budget = { heldBytes: 0 };
  /** Limits how many large forms are in memory, from their first byte until their action has ended. */
  readonly #largeForms = new Gate(2, 32);
  #requests = 0;
  #strip: { readonly html: Html; readonly atMs: number } | undefined;

  constructor(options: ConsoleOptions) {
    this.#options = options;
    this.#sessions = new Sessions(options.access, options.services.status.clusterId, options.wallMs);
    this.#signIn = new SignIn(options.access, this.#sessions, options.services.audit);
    this.#rooms = new LiveRooms({
      bootId: options.bootId,
      render: (target, call) => this.#renderLive(target, call),
      keepAsking: () => options.services.status.keepAsking(ownCall),
    });
    if (!options.access.needsToken && !options.access.needsUser) options.log.info(unguardedText);
  }

  owns(target: string): boolean {
    const path = rawTarget(target)?.path;
    return path === consolePath || path?.startsWith(`${consolePath}/`) === true;
  }

  async handle(message: IncomingMessage, response: ServerResponse): Promise<void> {
    const node = new NodeRequest(message, response, this.#budget);
    try {
      await send(message, response, await this.#answer(node));
    } catch (error) {
      // The error only affects this request, so the process goes on.
      this.#options.log.error("the console could not answer", { error });
      response.destroy();
    }
  }

  /** Ends the streams of open pages. The pages reconnect by themselves. */
  stop(): void {
    this.#rooms.stop();
  }

  async #answer(node: NodeRequest): Promise<Answer> {
    const target = rawTarget(node.target)!;
    if (target.path.startsWith(assetsPath) && (node.method === "GET" || node.method === "HEAD")) {
      const asset = await assetAnswer(target.path, node.header("accept-encoding"));
      if (asset !== undefined) return asset;
    }
    const cookies = cookiesOf(node.header("cookie"));
    const given = cookies.get(themeCookie);
    const visit: Visit = {
      node,
      target,
      path: target.path === consolePath ? "/" : target.path.slice(consolePath.length),
      session: this.#sessions.of(cookies, originOf(node)),
      theme: given === "light" || given === "dark" ? given : "system",
      requestId: `${this.#options.bootId}-ui${(++this.#requests).toString(36)}`,
      call: new PlainCall(nobody, undefined, node),
      isAdmitted: false,
    };
    const answer = await this.#visited(visit);
    if (visit.path !== livePath) this.#count(visit, answer);
    const headers: Record<string, string> = { ...answer.headers, "x-request-id": visit.requestId };
    if (visit.session.cookie !== undefined) headers["set-cookie"] ??= visit.session.cookie;
    return { ...answer, headers };
  }

  #count({ node, call: { caller } }: Visit, { body, status }: Answer): void {
    const { remote, userAgent, trace } = node;
    const answerBytes = typeof body === "function" ? 0 : (body?.length ?? 0);
    const request = { caller, remote, userAgent, trace, requestBytes: 0, answerBytes };
    this.#options.answered?.("Console", request, performance.now() - trace.startedAtMs, status);
  }

  async #visited(visit: Visit): Promise<Answer> {
    const { node, path, target } = visit;
    if (target.path === consolePath) return redirect(`${consolePath}/`);
    if (path !== livePath && node.header("hx-request") === undefined) this.#sessions.touch(visit.session);
    if (path.startsWith(sessionApiPath)) {
      return sessionApiAnswer(
        this.#options.askRest,
        node,
        visit.session,
        this.#sessions.callerOf(visit.session),
      );
    }
    try {
      const denied = await this.#admit(visit);
      if (denied !== undefined) return denied;
      if (node.method === "POST") return await this.#act(visit);
      if (node.method !== "GET" && node.method !== "HEAD") {
        throw new Problem("method-not-allowed", `${node.method} is not what pages take.`, {
          headers: { allow: "GET, HEAD, POST" },
        });
      }
      if (path === livePath) {
        const query = new Query(target.query);
        const shown = this.#livePage(query.text("page") ?? "");
        const permitted = (): Call => {
          if (shown !== undefined) this.#checkPermission(visit.call, shown.row, query.text("page"));
          return visit.call;
        };
        return await liveAnswer(this.#rooms, query, {
          call: permitted(),
          admitAgain: () => this.#admit(visit).then(permitted),
          onClose: (listener) => node.onClose(listener),
        });
      }
      const found = find(this.#pages, path);
      if (found === undefined) {
        throw new Problem("not-found", "There is no such page.", { fix: "Choose one from the menu." });
      }
      this.#checkPermission(visit.call, found.row, node.target);
      const request = this.#request(visit, found.parameters);
      // Refresh the status of the other members. This does not wait for members that failed to answer last time.
      const { status } = this.#options.services;
      await status.refresh(request.call, statusBarOnly.has(found.row.section) ? stripAgeMsMax : undefined);
      const content = await found.row.render(request);
      if (found.row.audited === true) this.#options.services.audit.record(visit.call, requestEvent(node));
      return this.#page(visit, request, found.row, content);
    } catch (error) {
      return this.#failed(visit, error);
    }
  }

  /**
   * Authenticates the caller. Returns undefined if the request may proceed. Otherwise returns a redirect, for example
   * to the login page, or throws a `Problem`.
   */
  async #admit(visit: Visit): Promise<Answer | undefined> {
    const { node, path, session } = visit;
    const { access } = this.#options;
    if (path === loginPath) {
      return access.needsToken || access.needsUser ? undefined : redirect(`${consolePath}/`);
    }
    try {
      visit.call = new PlainCall(await this.#signIn.callerOf(session, node), undefined, node);
      visit.isAdmitted = true;
      return undefined;
    } catch (error) {
      const mayLogIn = error instanceof Problem && error.kind === "unauthorized";
      if (!mayLogIn || node.header("authorization") !== undefined) throw error;
      if (path === livePath || node.header("hx-request") !== undefined) throw error;
      const to = node.method === "POST" ? `${consolePath}/` : node.target;
      return redirect(address(consolePath + loginPath, { to }));
    }
  }

  /**
   * Throws if the caller lacks permission for this page or action. If `url` is given, its query parameters are checked
   * too, by `Page.allows`. A learner serves console requests, although it refuses most RPCs.
   */
  #checkPermission(call: Call, row: Pick<Page, "permission" | "allows">, url?: string): void {
    const { permission } = row;
    this.#options.admission.admit({ permission, learner: "serve" }, call.caller);
    const may = this.#options.services.rights.of(call);
    if (may.root) return;
    const writesNothing = permission === "write" && may.ranges("write").length === 0;
    const isAllowed =
      url === undefined || row.allows?.(may, new Query(rawTarget(url)?.query ?? "")) !== false;
    if (writesNothing || !isAllowed) throw refuse("permissionDenied");
  }

  /**
   * Whether the caller has permission for the page or action at `url`. Undefined if there is no such page or action.
   */
  #mayUse(use: Use, url: string, call: Call): boolean | undefined {
    if (!url.startsWith(`${consolePath}/`)) return undefined;
    const path = url.slice(consolePath.length).split(/[?#]/)[0]!;
    const found = use === "action" ? find(this.#actions, path) : find(this.#pages, path);
    if (found === undefined) return undefined;
    try {
      this.#checkPermission(call, found.row, use === "link" ? url.split("#")[0] : undefined);
      return true;
    } catch (error) {
      if (error instanceof StoreError || error instanceof Problem) return false;
      throw error;
    }
  }

  #permitted(markup: string, { may, call }: PageRequest): string {
    if (may.root || !markup.includes(`"${consolePath}/`)) return markup;
    return withoutForbidden(markup, (use, url) => this.#mayUse(use, url, call) !== false);
  }

  async #act(visit: Visit): Promise<Answer> {
    const { node } = visit;
    const found = find(this.#actions, visit.path);
    if (found === undefined) throw new Problem("not-found", "There is no such action.");
    const { row, parameters } = found;
    this.#checkPermission(visit.call, row);
    const fields = row.streamed === true ? node.header("keelson-form") : undefined;
    if (fields !== undefined) {
      const form = await Form.read("application/x-www-form-urlencoded", Buffer.from(fields, "latin1"));
      return this.#run(visit, row, parameters, { form, pieces: node.pieces() });
    }
    const bytesMax = row.permission === "open" ? openBodyBytesMax : (row.bodyBytesMax ?? bodyBytesMaxDefault);
    const readAndRun = async (): Promise<Answer> => {
      const form = await Form.read(node.header("content-type"), await node.readBody(bytesMax));
      return this.#run(visit, row, parameters, { form });
    };
    const expectedBytes = Math.min(bytesMax, Number(node.header("content-length") ?? bytesMax));
    if (expectedBytes <= bodyBytesMaxDefault) return readAndRun();
    return this.#largeForms.pass(() => {
      // The body of a request that was closed while it waited would never end.
      if (node.message.destroyed) throw refuse("canceled");
      return readAndRun();
    });
  }

  async #run(
    visit: Visit,
    action: Action,
    parameters: Record<string, string>,
    posted: Pick<PostRequest, "form" | "pieces">,
  ): Promise<Answer> {
    const { node, path, session } = visit;
    if (!isFormOf(session, posted.form.text("form-token"))) {
      throw new Problem("forbidden", "This form was not made for this browser's session.", {
        fix: "Reload the page and send the form again. Cookies have to be on.",
      });
    }
    const request = { ...this.#request(visit, parameters), ...posted };
    if (path === loginPath) return await this.#logIn(visit, request);
    if (path === "/logout") {
      this.#clicks.forget(session.id);
      return redirect(consolePath + loginPath, [this.#sessions.end(session, originOf(node))]);
    }
    return this.#finished(visit, request, action, await action.run(request));
  }

  async #logIn(visit: Visit, request: PageRequest & { readonly form: Form }): Promise<Answer> {
    const { form } = request;
    const to = localTarget(form.text("to"));
    const user = form.text("user") ?? "";
    const result = await this.#signIn.attempt(user, form.text("token") ?? "", visit.node);
    if (!(result instanceof Problem)) return redirect(to, [result.cookie!]);
    return this.#document(visit, request, loginPage(request, to, user, result), { known: false });
  }

  #finished(visit: Visit, request: PageRequest, action: Action, outcome: Outcome): Answer {
    if (outcome.kind === "page")
      return this.#document(visit, request, outcome.content, { section: action.section });
    const to = localTarget(outcome.to);
    const { signIn, notice, command } = outcome;
    const session = signIn === undefined ? visit.session : this.#sessions.ofUser(request.origin, signIn);
    const cookies = signIn === undefined ? outcome.cookies : [session.cookie!];
    if (action.personal !== true) {
      this.#options.services.audit.record(visit.call, { ...requestEvent(visit.node), detail: notice?.text });
    }
    // `clicks` records the session's changes as a shell script. Actions that return neither a notice nor a command,
    // such as opening a preview, are not recorded.
    if (action.personal !== true && (notice ?? command) !== undefined) {
      request.clicks.add({ atMs: request.nowMs, text: notice?.text ?? visit.target.path, command });
      this.#clicks.forget(visit.session.id);
      this.#clicks.keep(session.id, request.clicks);
    }
    if (notice === undefined) return redirect(to, cookies);
    const id = this.#notices.keep(notice, outcome.signIn ?? request.call.caller.user, this.#options.wallMs());
    const [path, query = ""] = to.split("?");
    return redirect(`${path}?${query === "" ? "" : `${query}&`}done=${id}`, cookies);
  }

  #request(
    { node, target, session, theme, requestId, call }: Visit,
    path: Record<string, string>,
  ): PageRequest {
    return {
      path,
      query: new Query(target.query),
      target: target.query === "" ? target.path : `${target.path}?${target.query}`,
      ...this.#reader(call),
      formToken: session.formToken,
      exchange() {
        const exchange = new Cancelable();
        node.onClose(() => exchange.cancel());
        return exchange;
      },
      theme,
      origin: originOf(node),
      clicks: this.#clicks.of(session.id),
      nowMs: this.#options.wallMs(),
      partial: node.header("hx-request-type") === "partial",
      requestId,
      header: (name) => node.header(name),
    };
  }

  /** The fields of a page request that describe the caller and their permissions. */
  #reader(call: Call) {
    const { services, access } = this.#options;
    return {
      services,
      call,
      needsUser: access.needsUser,
      hasAdminToken: access.needsToken,
      may: services.rights.of(call),
      mayOpen: (href: string) => this.#mayUse("link", href, call) === true,
    };
  }

  #page(visit: Visit, request: PageRequest, page: Page, content: PageContent | Answer): Answer {
    if (!("title" in content)) {
      const { body } = content;
      const answer = { ...content, headers: { ...pageHeaders, ...content.headers } };
      if (typeof body !== "function") return answer;
      return { ...answer, body: (writer) => body(whileLoggedIn(writer, visit.call.caller)) };
    }
    return this.#document(visit, request, content, {
      section: page.section,
      live: page.live === true,
      // The login page shows nothing about the cluster.
      known: visit.path !== loginPath,
    });
  }

  /** Wraps a page's content in a full HTML document. A partial request from htmx gets only the content. */
  #document(
    visit: Visit,
    request: PageRequest,
    content: PageContent,
    { section, live = false, known = true }: { section?: Section; live?: boolean; known?: boolean } = {},
  ): Answer {
    const body = request.partial
      ? content.body
      : document({
          request,
          content,
          section,
          live,
          notice: known
            ? this.#notices.find(request.query.text("done"), request.call.caller.user, request.nowMs)
            : undefined,
          mayLogOut: this.#sessions.callerOf(visit.session) !== undefined,
          warnings: known && request.may.root && warningPaths.has(visit.path) ? this.#options.warnings() : [],
          view: known ? this.#options.services.status.view(request.call) : undefined,
          bootId: this.#options.bootId,
          posted: visit.node.method === "POST",
        });
    return {
      status: content.status ?? 200,
      headers: { ...pageHeaders, vary: "HX-Request-Type, Cookie", ...content.headers },
      body: known ? this.#permitted(body.text, request) : body.text,
    };
  }

  /** The page at this URL, if it is updated while open (`live: true`). */
  #livePage(target: string) {
    const path = rawTarget(target)?.path;
    if (path?.startsWith(`${consolePath}/`) !== true) return undefined;
    const found = find(this.#pages, path.slice(consolePath.length));
    return found?.row.live === true ? found : undefined;
  }

  /** Renders the status bar. It is cached briefly, because all open pages are updated at the same time. */
  #liveStrip(): Html {
    const nowMs = this.#options.wallMs();
    if (this.#strip === undefined || Math.abs(nowMs - this.#strip.atMs) >= stripSharedMs) {
      this.#strip = {
        html: Strip({ view: this.#options.services.status.view(ownCall), nowMs }),
        atMs: nowMs,
      };
    }
    return this.#strip.html;
  }

  /** Renders the `<Live>` elements of a page with this caller's permissions. Undefined if the page is not live. */
  async #renderLive(target: string, call: Call): Promise<readonly LiveCell[] | undefined> {
    const strip = this.#liveStrip();
    if (target === stripTarget) return strip.cells;
    const found = this.#livePage(target);
    if (found === undefined) return undefined;
    const request: PageRequest = {
      path: found.parameters,
      query: new Query(rawTarget(target)!.query),
      target,
      ...this.#reader(call),
      formToken: "",
      exchange: () => call,
      theme: "system",
      origin: "",
      clicks: new Clicks(),
      nowMs: this.#options.wallMs(),
      partial: false,
      requestId: "",
      header: () => undefined,
    };
    const content = await found.row.render(request);
    if (!("title" in content)) return undefined;
    return join([strip, content.actions, content.body]).cells.map((cell) => ({
      ...cell,
      text: this.#permitted(cell.text, request),
    }));
  }

  #failed(visit: Visit, error: unknown): Answer {
    const problem = this.#problemOf(error, visit);
    const request = this.#request({ ...visit, target: { ...visit.target, query: "" } }, {});
    const posted = visit.node.method === "POST";
    if (posted || deniesAccess(problem))
      request.services.audit.record(visit.call, requestEvent(visit.node, problem));
    const content = errorPage(problem, request, posted);
    // Callers without access see nothing about the cluster.
    const known = visit.isAdmitted && problem.kind !== "forbidden" && problem.kind !== "unauthorized";
    const headers = problem.details.headers ?? {};
    return this.#document(visit, request, { ...content, headers }, { known });
  }

  #problemOf(error: unknown, { target, requestId }: Visit): Problem {
    if (error instanceof Problem) return error;
    if (error instanceof StoreError) return problemOf(error);
    const unexpected = error instanceof Error ? error : new Error(String(error));
    this.#options.log.error("a page failed unexpectedly", {
      path: target.path,
      requestId,
      error: unexpected,
    });
    if (unexpected instanceof InvariantError) this.#options.onFatal?.(unexpected);
    return new Problem("internal", "The server met a fault of its own.");
  }
}

/** Prevents open redirects: returns `to` if it is a console URL, and otherwise the console's home page. */
function localTarget(to: string | undefined): string {
  return to !== undefined && /^\/ui\/[\x21-\x7e]*$/.test(to) && !to.includes("\\") ? to : `${consolePath}/`;
}

function redirect(to: string, cookies: readonly string[] = []): Answer {
  const headers: Record<string, string> = { ...pageHeaders, location: to };
  if (cookies[0] !== undefined) headers["set-cookie"] = cookies[0];
  return { status: 303, headers, body: "" };
}

/** Builds the request that a page sees, and turns the page's content or an error into an HTTP response. */
import type { Call } from "../api/call";
import type { Answer } from "../api/http/answer";
import { adviceHeaders, type Problem } from "../api/http/problem";
import { whileLoggedIn } from "../transport/http/access/while-logged-in";
import { ClicksBySession } from "./clicks";
import { errorPage } from "./error-page";
import { pageHeaders } from "./headers";
import { loginPath } from "./login";
import { Notices } from "./notices";
import type { Page, PageContent, PageRequest, Section } from "./page";
import type { Permissions } from "./permissions";
import { Query } from "./query";
import type { Sessions } from "./session";
import { document, fragment } from "./shell";
import type { ConsoleOptions, Visit } from "./visit";

/** The pages that show a warning when other machines can reach this member without authentication or TLS. */
const warningPaths: ReadonlySet<string> = new Set(["/", "/members", "/users"]);

interface DocumentOptions {
  readonly section?: Section;
  readonly live?: boolean;
  /** Whether the caller may see the menu, the status bar and notices. Default true. */
  readonly showsCluster?: boolean;
}

export class Renderer {
  /** Actions add to these two, and pages show them. */
  readonly clicks: ClicksBySession;
  readonly notices: Notices;

  constructor(
    private readonly options: ConsoleOptions,
    private readonly sessions: Sessions,
    private readonly permissions: Permissions,
  ) {
    const { relay } = options.services;
    this.clicks = new ClicksBySession(relay);
    this.notices = new Notices(relay.ownPrefix);
  }

  request(
    { node, origin, target, session, theme, zone, requestId, call }: Visit,
    path: Record<string, string>,
  ): PageRequest {
    return {
      path,
      query: new Query(target.query),
      target: target.query === "" ? target.path : `${target.path}?${target.query}`,
      ...this.callerFields(call),
      formToken: session.formToken,
      theme,
      zone,
      origin,
      clicks: (clears) => this.clicks.collect(session.id, clears),
      nowMs: this.options.wallMs(),
      partial: node.header("hx-request-type") === "partial",
      requestId,
      header: (name) => node.header(name),
    };
  }

  /** The fields of a page request that describe the caller and their permissions. */
  callerFields(
    call: Call,
  ): Pick<
    PageRequest,
    "services" | "call" | "needsUser" | "hasAdminToken" | "may" | "mayOpen" | "maySubmit"
  > {
    const { services, access } = this.options;
    return {
      services,
      call,
      needsUser: access.needsUser,
      hasAdminToken: access.needsToken,
      may: services.rights.of(call),
      mayOpen: (href) => this.permissions.mayUse("link", href, call) === true,
      maySubmit: (href) => this.permissions.mayUse("action", href, call) !== false,
    };
  }

  isSignedIn({ forwarded, session }: Visit): boolean {
    return forwarded?.isSignedIn ?? this.sessions.callerOf(session) !== undefined;
  }

  page(visit: Visit, request: PageRequest, page: Page, content: PageContent | Answer): Answer {
    if (!("title" in content)) {
      const { body } = content;
      const answer = { ...content, headers: { ...pageHeaders, ...content.headers } };
      if (typeof body !== "function") return answer;
      const check = () => this.options.admission.checkAgain(page, visit.call.caller);
      return { ...answer, body: (writer) => body(whileLoggedIn(writer, check)) };
    }
    return this.document(visit, request, content, {
      section: page.section,
      live: page.live === true,
      showsCluster: visit.path !== loginPath,
    });
  }

  error(visit: Visit, problem: Problem): Answer {
    const request = this.request({ ...visit, target: { ...visit.target, query: "" } }, {});
    const content = errorPage(problem, request, visit.node.method === "POST");
    const showsCluster =
      visit.isAuthenticated && problem.kind !== "forbidden" && problem.kind !== "unauthorized";
    const headers = adviceHeaders(problem);
    return this.document(visit, request, { ...content, headers }, { showsCluster });
  }

  /** Wraps a page's content in a full HTML document. A partial request from htmx gets only the content. */
  document(
    visit: Visit,
    request: PageRequest,
    content: PageContent,
    { section, live = false, showsCluster = true }: DocumentOptions,
  ): Answer {
    const { warnings, services, bootId } = this.options;
    const body = request.partial
      ? fragment(content)
      : document({
          request,
          content,
          section,
          live,
          notice: showsCluster
            ? this.notices.find(request.query.text("done"), request.call.caller.user, request.nowMs)
            : undefined,
          mayLogOut: this.isSignedIn(visit),
          warnings: showsCluster && request.may.root && warningPaths.has(visit.path) ? warnings() : [],
          view: showsCluster ? services.status.view(request.call) : undefined,
          bootId,
          posted: visit.node.method === "POST",
        });
    return {
      status: content.status ?? 200,
      headers: { ...pageHeaders, vary: "HX-Request-Type, Cookie", ...content.headers },
      body: showsCluster ? this.permissions.filter(body.text, request) : body.text,
    };
  }
}

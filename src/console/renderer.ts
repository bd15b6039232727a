/** Builds the request that a page sees, and turns the page's content or an error into an HTTP response. */
import type { Call } from "../api/call";
import type { Answer } from "../api/http/answer";
import { adviceHeaders, type Problem } from "../api/http/problem";
import { whileLoggedIn } from "../transport/http/access/while-logged-in";
import { ClicksBySession } from "./clicks";
import { errorPage } from "./error-page";
import { refilled } from "./forms/refill";
import { type Result, Results } from "./forms/results";
import { SentForms } from "./forms/sent-forms";
import { pageHeaders } from "./headers";
import { loginPath } from "./login";
import type { Notice } from "./notices";
import type { Page, PageContent, PageRequest, Section } from "./page";
import type { Permissions } from "./permissions";
import { Query } from "./query";
import { pageBefore } from "./routes";
import type { Sessions } from "./session";
import { document, fragment } from "./shell";
import { type ConsoleOptions, consolePath, isInPlaceSubmission, type Visit } from "./visit";

/** The pages that show a warning when other machines can reach this member without authentication or TLS. */
const warningPaths: ReadonlySet<string> = new Set(["/", "/members", "/users"]);

/** Tells htmx to update the page's content. Morphing preserves the focus and the scroll position. */
const updateMain = {
  "hx-retarget": "#main",
  "hx-reselect": "#main",
  "hx-reswap": "outerMorph ignoreTitle:true",
};

interface DocumentOptions {
  readonly notice?: Notice | undefined;
  readonly isError?: boolean;
  readonly section?: Section;
  readonly live?: boolean;
  /** Whether the caller may see the menu and the status bar. Default true. */
  readonly showsCluster?: boolean;
}

export class Renderer {
  /** State that actions write and pages read. */
  readonly clicks: ClicksBySession;
  readonly results: Results;
  readonly sentForms: SentForms;

  constructor(
    private readonly options: ConsoleOptions,
    private readonly sessions: Sessions,
    private readonly permissions: Permissions,
  ) {
    const { relay } = options.services;
    this.clicks = new ClicksBySession(relay);
    this.results = new Results(relay.ownPrefix);
    this.sentForms = new SentForms(relay.ownPrefix);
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
      newFormId: () => this.sentForms.newId(),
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

  page(
    visit: Visit,
    request: PageRequest,
    page: Page,
    content: PageContent | Answer,
    { notice, refusal, step }: Result,
  ): Answer {
    if (!("title" in content)) {
      const { body } = content;
      const answer = { ...content, headers: { ...pageHeaders, ...content.headers } };
      if (typeof body !== "function") return answer;
      const check = () => this.options.admission.checkAgain(page, visit.call.caller);
      return { ...answer, body: (writer) => body(whileLoggedIn(writer, check)) };
    }
    return this.document(visit, request, refusal ? refilled(content, refusal) : content, {
      section: step?.section ?? page.section,
      live: page.live === true && step === undefined,
      showsCluster: visit.path !== loginPath,
      notice,
    });
  }

  /** A page without the menu and status bar, such as the sign-in page or a removed member's last page. */
  standalone(visit: Visit, request: PageRequest, content: PageContent): Answer {
    return this.document(visit, request, content, { showsCluster: false });
  }

  error(visit: Visit, problem: Problem): Answer {
    const request = this.request({ ...visit, target: { ...visit.target, query: "" } }, {});
    const showsCluster =
      visit.isAuthenticated && problem.kind !== "forbidden" && problem.kind !== "unauthorized";
    const doneId = /(?:^|&)done=([\w-]+)/.exec(visit.target.query)?.[1];
    // The page that contains a rejected form may also fail. The error page must still show the form's result.
    const result = showsCluster ? this.results.done(doneId, request) : {};
    const content = errorPage(problem, request, visit.node.method === "POST", result.refusal?.problem);
    const headers = adviceHeaders(problem);
    const options = { showsCluster, notice: result.notice, isError: true };
    return this.document(visit, request, { ...content, headers }, options);
  }

  /** Wraps a page's content in a full HTML document. A partial request from htmx gets only the content. */
  document(
    visit: Visit,
    request: PageRequest,
    content: PageContent,
    { section, notice, isError = false, live = false, showsCluster = true }: DocumentOptions,
  ): Answer {
    const { warnings, services, bootId } = this.options;
    const body = request.partial
      ? fragment(content)
      : document({
          request,
          content,
          section,
          live,
          notice,
          mayLogOut: this.isSignedIn(visit),
          warnings: showsCluster && request.may.root && warningPaths.has(visit.path) ? warnings() : [],
          view: showsCluster ? services.status.view(request.call) : undefined,
          bootId,
          postedFrom:
            visit.node.method === "POST" ? (pageBefore(visit.node) ?? `${consolePath}/`) : undefined,
        });
    return {
      status: content.status ?? 200,
      headers: {
        ...pageHeaders,
        vary: "HX-Request-Type, Cookie",
        ...(isInPlaceSubmission(visit) && !isError && updateMain),
        ...content.headers,
      },
      body: showsCluster ? this.permissions.filter(body.text, request) : body.text,
    };
  }
}

/** Answers POST requests: reads the form, checks its CSRF token, runs the action and records what it did. */
import type { Answer } from "../api/http/answer";
import { pacedStart } from "../api/paced-starts";
import { requestEvent } from "../transport/http/access/audit-event";
import { announcedBodyBytes, reserveMemory } from "../transport/http/request-memory";
import { Problem } from "../api/http/problem";
import { auditedRoute } from "./audit-titles";
import { Form } from "./form";
import type { Forwarder } from "./forwarder";
import { loginPath } from "./login";
import { actionMemoryBytes } from "./memory";
import type { Action, Outcome, PageRequest, PostRequest } from "./page";
import type { Permissions } from "./permissions";
import type { Renderer } from "./renderer";
import { findAction, type Match } from "./routes";
import { isFormOf, type Sessions } from "./session";
import type { SignIn } from "./sign-in";
import { type ConsoleOptions, stripAgeMsMax, localTarget, redirect, type Visit } from "./visit";

const bodyBytesMaxDefault = 512 * 1024;
/** The size limit for forms that need no login. */
const openBodyBytesMax = 64 * 1024;

/** Tells htmx to update the page's content. Morphing preserves the focus and the scroll position. */
const updateMain = {
  "hx-retarget": "#main",
  "hx-reselect": "#main",
  "hx-reswap": "outerMorph ignoreTitle:true",
};

/** Whether htmx has submitted a form (`<Form inPlace>`). */
function isInPlaceSubmission({ node }: Visit): boolean {
  return /^form(?:#|$)/.test(node.header("hx-source") ?? "");
}

/** htmx would follow an ordinary redirect in the background. This one makes the browser open the page. */
function htmxRedirect(to: string, cookie?: string): Answer {
  const { location: _location, ...headers } = redirect(to, cookie).headers ?? {};
  return { status: 200, headers: { ...headers, "hx-redirect": to }, body: "" };
}

export class ActionRunner {
  constructor(
    private readonly options: ConsoleOptions,
    private readonly sessions: Sessions,
    private readonly signIn: SignIn,
    private readonly permissions: Permissions,
    private readonly renderer: Renderer,
    private readonly forwarder: Forwarder,
  ) {}

  async answer(visit: Visit): Promise<Answer> {
    const { node } = visit;
    const found = findAction(visit.path);
    if (found === undefined) throw new Problem("not-found", "Action not found.");
    const { route: action } = found;
    this.permissions.check(visit.call, action);
    const fields = action.streamed === true ? node.header("keelson-form") : undefined;
    const bytesMax =
      action.permission === "open" ? openBodyBytesMax : (action.bodyBytesMax ?? bodyBytesMaxDefault);
    const formBytes = fields?.length ?? Math.min(announcedBodyBytes(node), bytesMax);
    visit.call.memory = await reserveMemory(node, visit.call, actionMemoryBytes(action, formBytes));
    // Permissions may have changed during the wait.
    this.permissions.check(visit.call, action);
    if (fields !== undefined) {
      const form = await Form.read("application/x-www-form-urlencoded", Buffer.from(fields, "latin1"));
      return this.#run(visit, found, { form, ...(node.pieces && { pieces: node.pieces() }) });
    }
    const body = await node.readBody(bytesMax);
    await pacedStart(visit.call);
    const form = await Form.read(node.header("content-type"), body);
    return (await this.forwarder.action(visit, form, body)) ?? this.#run(visit, found, { form });
  }

  async #run(
    visit: Visit,
    { route: action, parameters }: Match<Action>,
    posted: Pick<PostRequest, "form" | "pieces">,
  ): Promise<Answer> {
    if (!isFormOf(visit.session, posted.form.text("form-token"))) {
      throw new Problem("forbidden", "The form does not belong to the current session.", {
        fix: "Reload the page and submit the form again. Cookies must be enabled.",
      });
    }
    await this.permissions.confirm(visit.call, action);
    const request = { ...this.renderer.request(visit, parameters), ...posted };
    if (visit.path === loginPath) return this.signIn.logIn(visit, request);
    if (visit.path === "/logout") return this.signIn.logOut(visit);
    return this.#finish(visit, request, action, await action.run(request));
  }

  async #finish(visit: Visit, request: PageRequest, action: Action, outcome: Outcome): Promise<Answer> {
    const { renderer, options } = this;
    const isInPlace = isInPlaceSubmission(visit);
    if (outcome.kind === "page") {
      await options.services.status.refresh(stripAgeMsMax);
      const answer = renderer.document(visit, request, outcome.content, { section: action.section });
      return isInPlace ? { ...answer, headers: { ...answer.headers, ...updateMain } } : answer;
    }
    const open = isInPlace ? htmxRedirect : redirect;
    const to = localTarget(outcome.to);
    const { signIn, notice, command, summary = notice?.text } = outcome;
    const session = signIn === undefined ? visit.session : await this.sessions.ofUser(request.origin, signIn);
    const cookie = signIn === undefined ? outcome.cookies?.[0] : session.cookie;
    const route = auditedRoute("POST", visit.path)!;
    if (action.personal !== true)
      options.services.audit.record(visit.call, { ...requestEvent(visit.node, route), detail: summary });
    // `clicks` records the session's changes as a shell script. Actions that return neither a notice nor a command,
    // such as opening a preview, are not recorded.
    if (action.personal !== true && (summary ?? command) !== undefined) {
      if (session !== visit.session) await renderer.clicks.move(visit.session.id, session.id);
      renderer.clicks.add(session.id, { atMs: request.nowMs, text: summary ?? route.title, command });
    }
    if (notice === undefined) return open(to, cookie);
    const id = renderer.notices.keep(notice, signIn ?? request.call.caller.user, options.wallMs());
    const [path, query = ""] = to.split("?");
    return open(`${path}?${query === "" ? "" : `${query}&`}done=${id}`, cookie);
  }
}

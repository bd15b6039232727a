/**
 * Runs the action of a posted form: checks the CSRF token, runs the action once, records the change, and redirects to
 * the next page.
 */
import type { Answer } from "../../api/http/answer";
import { Problem } from "../../api/http/problem";
import { requestEvent } from "../../transport/http/access/audit-event";
import { ProblemBox } from "../advice";
import { auditedRoute } from "../audit-titles";
import { namesItem } from "../forwarder";
import { join } from "../html";
import { lastContent, loginPath } from "../login";
import type { Notice } from "../notices";
import type { Action, Outcome, PageContent, PageRequest, PostRequest } from "../page";
import type { Permissions } from "../permissions";
import { UnknownForm } from "../refusal";
import type { Renderer } from "../renderer";
import { type Match, pageBefore } from "../routes";
import { isFormOf, type Sessions } from "../session";
import type { SignIn } from "../sign-in";
import { type ConsoleOptions, localTarget, openPage, redirect, stripAgeMsMax, type Visit } from "../visit";
import type { Response } from "./sent-forms";

export type Posted = Pick<PostRequest, "form" | "pieces">;
type Done = Extract<Outcome, { kind: "done" }>;

/**
 * Identifies a form and its input. The key covers the CSRF token, so only the original session can repeat the form.
 */
export function runKeyOf({ path }: Visit, { form }: Posted): Promise<string> {
  return form.digest().then((digest) => `${path} ${digest}`);
}

export class ActionRunner {
  constructor(
    private readonly options: ConsoleOptions,
    private readonly sessions: Sessions,
    private readonly signIn: SignIn,
    private readonly permissions: Permissions,
    private readonly renderer: Renderer,
  ) {}

  async answer(visit: Visit, found: Match<Action>, posted: Posted): Promise<Answer> {
    const { route: action } = found;
    // Signing in starts a new session, so after Back the sign-in form still has the previous session's CSRF token.
    const repeatsSignIn = visit.path === loginPath && this.renderer.isSignedIn(visit);
    if (!repeatsSignIn && !isFormOf(visit.session, posted.form.text("form-token"))) {
      throw new Problem("forbidden", "The form does not belong to the current session.", {
        fix: "Submit the form again. Cookies must be enabled.",
      });
    }
    const id = posted.form.text("form-id");
    const mayRepeat = action.readOnly === true || action.permission === "open" || posted.pieces !== undefined;
    if (id === undefined || mayRepeat) return (await this.#run(visit, found, posted)).answer;
    const { sentForms } = this.renderer;
    const key = await runKeyOf(visit, posted);
    const earlier = sentForms.find(key);
    if (earlier !== undefined) return (await earlier).answer;
    // Jobs, previews and plans do not survive a restart, so a form that refers to one cannot run twice: its action
    // rejects the unknown ID.
    const needsItem = namesItem(visit.target.path) || posted.form.has("plan");
    if (!sentForms.knows(id) && !needsItem) return this.#askAgain(visit, found, posted);
    return (await sentForms.track(id, key, this.#run(visit, found, posted))).answer;
  }

  async #askAgain(
    visit: Visit,
    { route: action, parameters }: Match<Action>,
    posted: Posted,
  ): Promise<Answer> {
    const problem = new UnknownForm();
    const isFromStep = /[?&]step=/.test(pageBefore(visit.node) ?? "");
    if (action.review === undefined || !isFromStep) throw problem;
    const request = { ...this.renderer.request(visit, parameters), ...posted };
    const content = await action.review(request);
    const body = join([ProblemBox({ of: problem, posted: true }), content.body]);
    return this.#showStep(visit, request, action, { ...content, body });
  }

  async #run(visit: Visit, { route: action, parameters }: Match<Action>, posted: Posted): Promise<Response> {
    await this.permissions.confirm(visit.call, action);
    const request = { ...this.renderer.request(visit, parameters), ...posted };
    if (visit.path === loginPath) return { answer: await this.signIn.logIn(visit, request), isDone: true };
    if (visit.path === "/logout") return { answer: await this.signIn.logOut(visit), isDone: true };
    const wasSignedIn = this.renderer.isSignedIn(visit);
    const outcome = await action.run(request);
    if (outcome.kind === "page")
      return { answer: await this.#showStep(visit, request, action, outcome.content), isDone: false };
    const ending = this.#withLastPage(visit, outcome, wasSignedIn);
    return { answer: await this.#finish(visit, request, action, ending), isDone: true };
  }

  async #showStep(visit: Visit, request: PageRequest, action: Action, content: PageContent): Promise<Answer> {
    const { section } = action;
    // htmx requests create no history entry, so they need no redirect.
    const from = visit.isBackground ? undefined : pageBefore(visit.node);
    const step = { content, section, formToken: request.formToken };
    const to = from && this.renderer.results.keep({ step }, from, request.call.caller.user, request.nowMs);
    if (to !== undefined) return redirect(to);
    await this.options.services.status.refresh(stripAgeMsMax);
    return this.renderer.document(visit, request, content, { section });
  }

  /** If an action ended its own session, shows its notice in the response, since a redirect would lead to sign-in. */
  #withLastPage(visit: Visit, outcome: Done, wasSignedIn: boolean): Done {
    const { needsUser, needsToken } = this.options.access;
    const isSignedOut =
      visit.call.caller.hasBadToken === true || (wasSignedIn && !this.renderer.isSignedIn(visit));
    const mustSignIn = isSignedOut && (needsUser || needsToken) && outcome.signIn === undefined;
    return mustSignIn && outcome.notice !== undefined
      ? { lastPage: lastContent(outcome.notice), ...outcome }
      : outcome;
  }

  async #finish(visit: Visit, request: PageRequest, action: Action, outcome: Done): Promise<Answer> {
    const { renderer, options } = this;
    const { signIn, notice, command, lastPage, summary = notice?.text } = outcome;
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
    if (lastPage !== undefined) return renderer.standalone(visit, request, lastPage);
    const to = localTarget(outcome.to);
    const user = signIn ?? request.call.caller.user;
    const keep = (kept: Notice) => renderer.results.keep({ notice: kept }, to, user, options.wallMs());
    const withNotice = notice && (keep(notice) ?? keep({ tone: notice.tone, text: notice.text }));
    return openPage(visit, withNotice ?? to, cookie);
  }
}

/** Handles POST requests: reads the form and runs its action. If that fails, the browser returns to the form. */
import type { Answer } from "../../api/http/answer";
import { Problem } from "../../api/http/problem";
import { pacedStart } from "../../api/paced-starts";
import { withoutIdentity } from "../../base/crypto/age/keys";
import { StoreError } from "../../base/errors";
import { announcedBodyBytes, reserveMemory } from "../../transport/http/request-memory";
import { Form } from "../form";
import type { Forwarder } from "../forwarder";
import { loginHref } from "../login";
import { actionMemoryBytes } from "../memory";
import type { Action } from "../page";
import type { Permissions } from "../permissions";
import { EndedSession, secretFields } from "../refusal";
import type { Renderer } from "../renderer";
import { findAction, pageBefore } from "../routes";
import { consolePath, isInPlaceSubmission, openPage, redirect, type Visit } from "../visit";
import { type ActionRunner, type Posted, runKeyOf } from "./action-runner";

const bodyBytesMaxDefault = 512 * 1024;
/** The maximum form size for callers that have not passed a permission check. */
const openBodyBytesMax = 64 * 1024;

type FormLimits = Pick<Action, "permission" | "memory" | "bodyBytesMax" | "streamed">;

export class Posts {
  /** Caches each request's form, because a body can be read only once. Undefined if reading it has failed. */
  readonly #forms = new WeakMap<Visit, Form | undefined>();

  constructor(
    private readonly permissions: Permissions,
    private readonly renderer: Renderer,
    private readonly forwarder: Forwarder,
    private readonly runner: ActionRunner,
    private readonly wallMs: () => number,
  ) {}

  async answer(visit: Visit): Promise<Answer> {
    const found = findAction(visit.path);
    if (found === undefined) throw new Problem("not-found", "Action not found.");
    const { route: action } = found;
    this.permissions.check(visit.call, action);
    const { body, ...posted } = await this.#read(visit, action);
    // Permissions may have changed while the request was waiting and its body was being read.
    this.permissions.check(visit.call, action);
    const forwarded = body && (await this.forwarder.action(visit, action, posted.form, body));
    return forwarded ?? this.runner.answer(visit, found, posted);
  }

  /**
   * Returns the original response for a resubmitted form. The first submission may have ended the session, for example
   * by changing the user's own password, in which case the resubmission is not authenticated.
   */
  async earlierAnswer(visit: Visit): Promise<Answer | undefined> {
    const form = await this.#formOf(visit);
    const earlier = form && this.renderer.sentForms.find(await runKeyOf(visit, { form }));
    return earlier?.then(
      ({ answer }) => answer,
      () => undefined,
    );
  }

  /** Redirects to the page with the form. Undefined if that page is unknown, or a script has sent the request. */
  async refuse(visit: Visit, problem: Problem): Promise<Answer | undefined> {
    if (!visit.isAuthenticated || (visit.isBackground && !isInPlaceSubmission(visit))) return undefined;
    const to = await this.#keepRefusal(visit, problem, visit.call.caller.user);
    return to === undefined ? undefined : redirect(to);
  }

  /** Redirects to the sign-in page, which then returns to the form. */
  async signInFirst(visit: Visit): Promise<Answer> {
    const isChange = findAction(visit.path)?.route.permission !== "open";
    const refused = isChange ? await this.#keepRefusal(visit, new EndedSession(), undefined) : undefined;
    const to = refused ?? pageBefore(visit.node) ?? `${consolePath}/`;
    return openPage(visit, loginHref(to, visit.path !== "/logout"));
  }

  async #keepRefusal(visit: Visit, problem: Problem, user: string | undefined): Promise<string | undefined> {
    const from = pageBefore(visit.node);
    if (from === undefined) return undefined;
    const form = await this.#formOf(visit);
    const action = form?.text("form-action") ?? visit.target.path;
    // The client supplies this value, and it is used in a CSS selector.
    if (!/^[\w/.%:@+-]{1,512}$/.test(action)) return undefined;
    const fields = form?.entries() ?? [];
    const entries = fields
      .filter(([name]) => !secretFields.has(name) && !name.startsWith("form-"))
      .map(([name, value]) => [name, name === "recipients" ? withoutIdentity(value) : value] as const);
    const refusal = { problem, action, entries, formId: this.renderer.sentForms.newId() };
    return this.renderer.results.keep({ refusal }, from, user, this.wallMs());
  }

  /** The form of a failed request. A body that has not been read yet is read only if it is small. */
  async #formOf(visit: Visit): Promise<Form | undefined> {
    const isSmall = announcedBodyBytes(visit.node) <= openBodyBytesMax;
    if (!this.#forms.has(visit) && isSmall) {
      try {
        await this.#read(visit, { permission: "open", memory: "small" });
      } catch (error) {
        // Report the request's original error instead.
        if (!(error instanceof Problem || error instanceof StoreError)) throw error;
      }
    }
    return this.#forms.get(visit);
  }

  /** `body` is absent if the request body is a streamed file. */
  async #read(visit: Visit, action: FormLimits): Promise<Posted & { readonly body?: Uint8Array }> {
    const { node } = visit;
    this.#forms.set(visit, undefined);
    const fields = action.streamed === true ? node.header("keelson-form") : undefined;
    const bytesMax =
      action.permission === "open" ? openBodyBytesMax : (action.bodyBytesMax ?? bodyBytesMaxDefault);
    const formBytes = fields?.length ?? Math.min(announcedBodyBytes(node), bytesMax);
    visit.call.memory = await reserveMemory(node, visit.call, actionMemoryBytes(action, formBytes));
    if (fields !== undefined) {
      const form = await Form.read("application/x-www-form-urlencoded", Buffer.from(fields, "latin1"));
      this.#forms.set(visit, form);
      return { form, ...(node.pieces && { pieces: node.pieces() }) };
    }
    const body = await node.readBody(bytesMax);
    await pacedStart(visit.call);
    const form = await Form.read(node.header("content-type"), body);
    this.#forms.set(visit, form);
    return { form, body };
  }
}

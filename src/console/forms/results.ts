/**
 * Stores an action's result for the page that the browser is redirected to (POST/redirect/GET), so that Back and
 * reload never resubmit a form. The query parameter `done` identifies a notice or a rejected form, and `step`
 * identifies a `Step`.
 */
import { storedPageBytesMax } from "../../base/limits";
import { Html } from "../html";
import { KeptItems } from "../kept-items";
import type { Notice } from "../notices";
import type { PageContent, PageRequest, Section } from "../page";
import type { Query } from "../query";
import type { Refusal } from "../refusal";

/** A page that an action has rendered, such as the preview of a posted value. */
interface Step {
  readonly content: PageContent;
  readonly section: Section;
  /** The CSRF token embedded in the step's forms. */
  readonly formToken: string;
}

export interface Result {
  readonly notice?: Notice;
  readonly refusal?: Refusal;
  readonly step?: Step;
}

/** A step must outlive an idle session, so that its draft is still available after the user signs in again. */
const keptMs = 8 * 3_600_000;

const elsewhere: Notice = {
  tone: "warn",
  text: "The result of the last action is not available: the member that performed it is unreachable",
};

const lostStep: Notice = {
  tone: "warn",
  text: "The preview has expired, or the member has restarted. Start again from this page",
};

export class Results {
  readonly #kept: KeptItems<Result>;

  constructor(private readonly ownPrefix: string) {
    this.#kept = new KeptItems(ownPrefix, { itemsMax: 1_024, bytesMax: storedPageBytesMax, keptMs });
  }

  /** Returns the URL `page` with the result's id. Undefined if the result is too large to keep. */
  keep(result: Result, page: string, user: string | undefined, nowMs: number): string | undefined {
    const id = this.#kept.keep(result, bytesOf(result), user, nowMs);
    if (id === undefined) return undefined;
    const name = result.step === undefined ? "done" : "step";
    const [url = "", fragment] = page.split("#");
    const base = withoutParameter(withoutParameter(url, "done"), name);
    return `${base}${base.includes("?") ? "&" : "?"}${name}=${id}${fragment === undefined ? "" : `#${fragment}`}`;
  }

  /** The size of the stored results that the query refers to. */
  bytesOf(query: Query, nowMs: number): number {
    const [step, done] = ["step", "done"].map((name) => this.#kept.find(query.text(name), nowMs)?.bytes ?? 0);
    return step! + done!;
  }

  /** The stored results that the URL refers to, limited to what this user may see. */
  of(request: PageRequest): Result {
    const done = this.done(request.query.text("done"), request);
    if (!request.query.has("step")) return done;
    const step = this.#step(request);
    if (step !== undefined) return { ...done, step };
    return done.refusal === undefined ? { notice: lostStep, ...done } : done;
  }

  /** The notice or refusal with this id. */
  done(id: string | undefined, { call, nowMs }: PageRequest): Result {
    if (id === undefined) return {};
    if (/^[\da-f]{8}-[\w-]{16}$/.test(id) && !id.startsWith(this.ownPrefix)) return { notice: elsewhere };
    const kept = this.#kept.find(id, nowMs);
    if (kept === undefined) return {};
    // A form submitted after its session ended has no user, so its result is shown to the user who then signs in.
    if (kept.user === undefined || kept.user === call.caller.user) return kept.item;
    // Other users get only the summary: the details may contain stored values, and the link may have been shared.
    const { notice } = kept.item;
    return notice === undefined ? {} : { notice: { tone: notice.tone, text: notice.text } };
  }

  #step({ query, call, nowMs, formToken }: PageRequest): Step | undefined {
    const kept = this.#kept.find(query.text("step"), nowMs);
    const step = kept?.user === call.caller.user ? kept.item.step : undefined;
    if (step === undefined) return undefined;
    // Update the CSRF token, because the user may have signed in again since the step was rendered.
    const body = new Html(step.content.body.text.replaceAll(step.formToken, formToken));
    return { ...step, content: { ...step.content, body } };
  }
}

function bytesOf({ notice, refusal, step }: Result): number {
  const texts = [notice?.body?.text, step?.content.body.text, ...(refusal?.entries.flat() ?? [])];
  return texts.reduce((sum, text = "") => sum + Buffer.byteLength(text), 0);
}

export function withoutParameter(url: string, name: string): string {
  return url.replace(new RegExp(`([?&])${name}=[^&]*&?`), "$1").replace(/[?&]$/, "");
}

/** Decides which pages and actions a caller may use. */
import type { Admission } from "../api/admission";
import type { Call } from "../api/call";
import { type RefusalName, refuse, StoreError } from "../base/errors";
import type { Rights, RightsService } from "../service/auth/rights";
import type { Changed } from "../service/read-only";
import { Problem } from "../api/http/problem";
import { rawTarget } from "../api/http/raw-target";
import type { Action, Page, PageRequest } from "./page";
import { Query } from "./query";
import { findAction, findPage } from "./routes";
import { consolePath } from "./visit";

type Route = Pick<Page, "permission" | "allows" | "changes">;

export class Permissions {
  constructor(
    private readonly admission: Admission,
    private readonly rights: RightsService,
  ) {}

  /**
   * Throws if the caller lacks permission for this page or action. If `url` is given, its query parameters are checked
   * too, by `Page.allows`. A learner serves console requests, although it refuses most RPCs.
   */
  check(call: Call, route: Route, url?: string): void {
    const { permission } = route;
    this.admission.admit({ permission, learner: "serve" }, call.caller);
    const may = this.rights.of(call);
    if (may.root) return;
    const writesNothing = permission === "write" && may.ranges("write").length === 0;
    const isAllowed =
      url === undefined || route.allows?.(may, new Query(rawTarget(url)?.query ?? "")) !== false;
    if (writesNothing || !isAllowed) throw refuse("permissionDenied");
  }

  /** Throws if the page or action is for a change that the cluster refuses at present, as a standby does. */
  checkWritable(call: Call, route: Route, url: string | undefined): void {
    const refusal = this.#isReadOnly ? this.#readOnlyRefusalOf(call, route, url) : undefined;
    if (refusal !== undefined) throw refuse(refusal);
  }

  get #isReadOnly(): boolean {
    return this.rights.readOnlyRefusalOf("keys") !== undefined;
  }

  #readOnlyRefusalOf(call: Call, route: Route, url: string | undefined): RefusalName | undefined {
    const query = url === undefined ? undefined : new Query(rawTarget(url)?.query ?? "");
    const changed = changedBy(route, this.rights.of(call), query);
    return changed && this.rights.readOnlyRefusalOf(changed);
  }

  /** Checks an action again, on current users and roles. Await it right before the action runs. */
  confirm(call: Call, { permission, worksWithoutQuorum }: Action): Promise<void> | undefined {
    return this.admission.confirm({ permission, learner: "serve" }, call, worksWithoutQuorum);
  }

  /** Whether the caller can use the page or action at `url`. Undefined if there is none at that URL. */
  mayUse(use: Use, url: string, call: Call): boolean | undefined {
    if (!url.startsWith(`${consolePath}/`)) return undefined;
    const path = url.slice(consolePath.length).split(/[?#]/)[0]!;
    const found = use === "action" ? findAction(path) : findPage(path);
    if (found === undefined) return undefined;
    try {
      const withParameters = use === "link" ? url.split("#")[0] : undefined;
      this.check(call, found.route, withParameters);
      this.checkWritable(call, found.route, withParameters);
      return true;
    } catch (error) {
      if (error instanceof StoreError || error instanceof Problem) return false;
      throw error;
    }
  }

  /** Removes the links and forms that the caller may not use. */
  filter(markup: string, { may, call }: PageRequest): string {
    if ((may.root && !this.#isReadOnly) || !markup.includes(`"${consolePath}/`)) return markup;
    return withoutForbidden(markup, (use, url) => this.mayUse(use, url, call) !== false);
  }
}

/** A route changes keys if it says so, or if the caller could not use it without write access. */
function changedBy(
  { changes, permission, allows }: Route,
  may: Rights,
  query: Query | undefined,
): Changed | undefined {
  if (changes !== undefined) return changes;
  if (permission === "write" || permission === "lease-write") return "keys";
  if (query === undefined) return undefined;
  const reader: Rights = {
    ...may,
    write: () => false,
    ranges: (access) => (access === "read" ? may.ranges(access) : []),
  };
  return allows?.(may, query) === true && !allows(reader, query) ? "keys" : undefined;
}

/** How a URL is used. "query" is a GET form, whose parameters are unknown until it is submitted. */
type Use = "link" | "query" | "action";

/** Whether the user may use this URL. */
type Permits = (use: Use, url: string) => boolean;

/**
 * Removes the buttons and forms that the user may not use. Ordinary links to forbidden pages become plain text. This is
 * only a convenience: permissions are still checked on every request.
 */
function withoutForbidden(markup: string, permits: Permits): string {
  const forbids = (use: Use, url: string | null): boolean =>
    url !== null && !permits(use, url.replaceAll("&#39;", "'").replaceAll("&amp;", "&"));
  return new HTMLRewriter()
    .on("a[href]", {
      element(link) {
        if (!forbids("link", link.getAttribute("href"))) return;
        if (/\bbutton\b/.test(link.getAttribute("class") ?? "")) link.remove();
        else link.removeAttribute("href").tagName = "span";
      },
    })
    .on("[data-href]", {
      element(row) {
        if (forbids("link", row.getAttribute("data-href"))) row.removeAttribute("data-href");
      },
    })
    .on("form[action]", {
      element(form) {
        const use = form.getAttribute("method") === "post" ? "action" : "query";
        if (forbids(use, form.getAttribute("action"))) form.remove();
      },
    })
    .on("button[formaction]", {
      element(button) {
        if (forbids("action", button.getAttribute("formaction"))) button.remove();
      },
    })
    .transform(markup);
}

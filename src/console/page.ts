/** The types of pages and actions. `README.md` in this folder shows how to write one. */
import type { Call } from "../api/call";
import type { MemoryNeed } from "../api/memory-needs";
import type { Permission } from "../api/methods";
import type { ApiServices } from "../service/services";
import type { Answer } from "../api/http/answer";
import type { Html } from "./html";
import type { ClusterStatus } from "../service/status/cluster-status";
import type { Form } from "./form";
import type { Query } from "./query";
import type { Notice } from "./notices";
import type { Section } from "./navigation";
import type { Rights } from "../service/auth/rights";
import type { Changed } from "../service/read-only";
import type { Clicks } from "./clicks";

export type { Section };

export type Theme = "light" | "dark" | "system";

/** The services that pages use. */
export interface ConsoleServices extends ApiServices {
  readonly status: ClusterStatus;
}

/** What console code needs in order to call services on behalf of a user. */
export interface StoreAccess {
  readonly services: ConsoleServices;
  /** Pass this to service methods. It identifies the session's user. A page's call is canceled when the browser leaves. */
  readonly call: Call;
}

export interface PageRequest extends StoreAccess {
  /** The parameters in the path, percent-decoded. */
  readonly path: Readonly<Record<string, string>>;
  readonly query: Query;
  /** Path and query as received, such as "/ui/keys?prefix=a". */
  readonly target: string;
  /** Whether visitors sign in with user and password. */
  readonly needsUser: boolean;
  /** Whether this member has an admin token. */
  readonly hasAdminToken: boolean;
  /** The user's permissions. Forbidden links and forms are removed from pages automatically. */
  readonly may: Rights;
  /** The changes that this session has made through any member. With `clears`, they are forgotten. */
  clicks(clears?: boolean): Promise<Clicks>;
  /** The CSRF token that every form must contain. The Form component adds it. */
  readonly formToken: string;
  /** Returns a new form id, which is used to detect repeated submissions. The Form component adds it. */
  newFormId(): string;
  readonly theme: Theme;
  /** The time zone of times that the user enters without one. Render times in UTC; `time-zone.ts` converts them. */
  readonly zone: string;
  /** The origin that the browser uses, such as http://127.0.0.1:2379. Example commands use it as their endpoint. */
  readonly origin: string;
  /** Milliseconds since 1970. */
  readonly nowMs: number;
  /** Whether the browser's JavaScript asks for only the page's content, without the surrounding document. */
  readonly partial: boolean;
  readonly requestId: string;
  /** A request header. The name must be in lower case. */
  header(name: string): string | undefined;
  /** Whether a page exists at this URL, such as "/ui/users", and the user has permission to open it. */
  mayOpen(href: string): boolean;
  /** False if an action exists at this URL and the user lacks permission for it. */
  maySubmit(href: string): boolean;
}

export interface PostRequest extends PageRequest {
  readonly form: Form;
  /** The uploaded file of a `streamed` action, if the browser's JavaScript sent it as the body. */
  readonly pieces?: AsyncIterable<Uint8Array>;
}

export interface PageContent {
  /** The h1 heading and the title of the document. */
  readonly title: string;
  /** The main action of the page, shown next to the h1 heading. */
  readonly actions?: Html;
  /** Breadcrumbs: links to the parent pages, shown above the heading. */
  readonly trail?: readonly { readonly text: string; readonly href: string }[];
  readonly body: Html;
  /** HTTP status code. Default 200. */
  readonly status?: number;
  /** Whether the page uses the full width of the window. */
  readonly wide?: boolean;
  /** The URL of a cheaper page that supplies the live updates, if this page is too costly to render every second. */
  readonly liveFrom?: string | undefined;
  readonly headers?: Readonly<Record<string, string>>;
}

export interface Page {
  /** Path below /ui, such as "/members/:id". "/" is the home page. */
  readonly path: string;
  readonly section: Section;
  readonly permission: Permission;
  /** The memory that a request reserves before the page is rendered. */
  readonly memory: MemoryNeed<Query>;
  /** Whether a user without the role root may open the page with these parameters. Default true. */
  allows?(may: Rights, query: Query): boolean;
  /** What the page exists to change, so that a standby does not offer it. Not needed if `allows` requires write access. */
  readonly changes?: Changed;
  /** Whether the page's `<Live>` elements are updated once per second while it is open. Default false. */
  readonly live?: boolean;
  /** Whether each download is written to the audit log. Set for pages that export the store's data. */
  readonly audited?: boolean;
  /** Must not write anything. May throw Problems and StoreErrors, which are shown on an error page. */
  render(request: PageRequest): PageContent | Answer | Promise<PageContent | Answer>;
}

/** The result of an action. */
export type Outcome =
  /** The action succeeded. The browser is sent to a page below /ui, which shows the notice. */
  | {
      readonly kind: "done";
      readonly to: string;
      readonly notice?: Notice;
      /** Replaces the notice in the audit log and the command history, if the next page reports the result itself. */
      readonly summary?: string;
      /** Equivalent shell commands, recorded for the page "Command history". They must not contain secrets. */
      readonly command?: string;
      /** The user to sign in after the action. Set only if the form contained that user's password. */
      readonly signIn?: string | undefined;
      readonly cookies?: readonly string[];
      /** Rendered in the response instead of redirecting to `to`, for example when the member is about to exit. */
      readonly lastPage?: PageContent;
    }
  /** Nothing was changed, and the next step is shown, such as a preview or a conflict. */
  | { readonly kind: "page"; readonly content: PageContent };

export interface Action {
  /** Path below /ui. It accepts only POST requests that carry the session's CSRF token. */
  readonly path: string;
  readonly section: Section;
  readonly permission: Permission;
  /** The memory that a request reserves before its form is read. A function gets the size of the form. */
  readonly memory: MemoryNeed<number>;
  /** What the action changes, so that a standby does not offer it. Not needed if `permission` requires write access. */
  readonly changes?: Changed;
  /** True if the action changes nothing, as a preview does. It then runs again each time that its form is sent. */
  readonly readOnly?: true;
  /**
   * True if the action changes only the session. Such an action appears neither in the audit log nor on the page
   * "Command history".
   */
  readonly personal?: boolean;
  /**
   * An action that requires root is authorized on current state, so it needs a quorum. Set this if the action changes
   * only this member. A member that has no leader then uses the state that it has.
   */
  readonly worksWithoutQuorum?: true;
  /**
   * The maximum size of the posted form, in bytes. Default 512 KiB. Raise it only together with the permission "write"
   * or "root", which is checked before the body is read.
   */
  readonly bodyBytesMax?: number;
  /**
   * Whether the browser's JavaScript may stream a file of any size as the request body. The form fields are then sent
   * in the Keelson-Form header.
   */
  readonly streamed?: boolean;
  /** May throw Problems and StoreErrors. The browser then returns to the form (`refusal.ts`). */
  run(request: PostRequest): Outcome | Promise<Outcome>;
  /** Rebuilds the step that contained this form from the posted fields. Needed if a restart would lose the input. */
  review?(request: PostRequest): Promise<PageContent>;
}

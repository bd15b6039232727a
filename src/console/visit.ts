/** What the parts of the console share: their options, the request in progress, and redirects. */
import type { Admission } from "../api/admission";
import type { Call } from "../api/call";
import type { Caller } from "../api/caller";
import type { PlainCall } from "../api/plain-call";
import type { HttpObserver } from "../api/observer";
import type { Logger } from "../base/log";
import type { AdminAccess } from "../transport/http/access/admin-access";
import type { WaitingAnswers } from "../transport/http/connection/waiting-answers";
import type { Answer } from "../api/http/answer";
import type { PlainRequest } from "../transport/http/plain-request";
import type { RawTarget } from "../api/http/raw-target";
import type { AskRest } from "./explorer/session-api";
import { pageHeaders } from "./headers";
import type { ConsoleServices, Theme } from "./page";
import type { Session, SessionSharing } from "./session";
import type { SecurityWarning } from "./shell";

export const consolePath = "/ui";

export interface ConsoleOptions {
  readonly services: ConsoleServices;
  readonly admission: Admission;
  readonly access: AdminAccess;
  readonly askRest: AskRest;
  readonly waiting: WaitingAnswers;
  readonly sharedSessions: SessionSharing;
  /** Returns the security problems of this member, such as ports that are open to other machines. */
  readonly warnings: () => readonly SecurityWarning[];
  readonly log: Logger;
  readonly wallMs: () => number;
  /** Identifies this run of the process. It is part of request ids, and open pages use it to detect a restart. */
  readonly bootId: string;
  /** Called after each request for a page or an action. Not called for live updates of pages open in a browser. */
  readonly answered?: HttpObserver;
  /** Called after a broken invariant. The process must exit. */
  readonly onFatal?: (error: Error) => void;
}

/** A request from a socket, or one that another member has forwarded. */
export interface ConsoleRequest extends PlainRequest, Pick<Call, "userAgent" | "trace"> {
  readonly remote: string;
}

/** A request and what is known about it. */
export interface Visit {
  readonly node: ConsoleRequest;
  /** The origin that the browser uses, such as http://127.0.0.1:2379. */
  readonly origin: string;
  /** Identifies a caller who has no session. Rejects with a `Problem`. */
  readonly identify: () => Promise<Caller>;
  /** Present if another member has authenticated and forwarded the request. */
  readonly forwarded?: { readonly isSignedIn: boolean };
  readonly target: RawTarget;
  /** The path below /ui. */
  readonly path: string;
  readonly session: Session;
  readonly theme: Theme;
  readonly zone: string;
  readonly requestId: string;
  /** Whether a script of an open page sent the request, rather than the user by navigating. */
  readonly isBackground: boolean;
  /** Anonymous until the caller has been authenticated. */
  call: PlainCall;
  isAuthenticated: boolean;
}

/** Prevents open redirects: returns `to` if it is a console URL, and otherwise the console's home page. */
export function localTarget(to: string | undefined): string {
  return to !== undefined && /^\/ui\/[\x21-\x7e]*$/.test(to) && !to.includes("\\") ? to : `${consolePath}/`;
}

export function redirect(to: string, cookie?: string): Answer {
  const headers: Record<string, string> = { ...pageHeaders, location: to };
  if (cookie !== undefined) headers["set-cookie"] = cookie;
  return { status: 303, headers, body: "" };
}

/** Whether the request is an htmx form submission (`<Form inPlace>`), or follows a redirect from one. */
export function isInPlaceSubmission({ node }: Visit): boolean {
  return /^form(?:#|$)/.test(node.header("hx-source") ?? "");
}

/** Makes the browser open a page. htmx would follow an ordinary redirect in the background. */
export function openPage(visit: Visit, to: string, cookie?: string): Answer {
  if (!isInPlaceSubmission(visit)) return redirect(to, cookie);
  const { location: _location, ...headers } = redirect(to, cookie).headers ?? {};
  return { status: 200, headers: { ...headers, "hx-redirect": to }, body: "" };
}

/** The maximum age of the other members' status in the status bar. */
export const stripAgeMsMax = 2_000;

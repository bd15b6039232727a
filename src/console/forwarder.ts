/**
 * Forwards a request to the member that has the job, preview, form or result that it names. The first member
 * authenticates the caller; the second checks the permissions and the form token, and writes the audit log.
 */
import { type Static, Type } from "@sinclair/typebox";
import type { Call } from "../api/call";
import { admin, type Caller, unauthenticated } from "../api/caller";
import { PlainCall } from "../api/plain-call";
import { refuse, StoreError } from "../base/errors";
import { GrantShape, ProviderLogin } from "../service/auth/oidc/provider-login";
import { json, type OtherMember, peerMethod, type Relay } from "../service/relay";
import type { AdminAccess } from "../transport/http/access/admin-access";
import type { Answer } from "../api/http/answer";
import { rawTarget } from "../api/http/raw-target";
import type { Form } from "./form";
import type { LiveCell } from "./html";
import type { Action } from "./page";
import { Query } from "./query";
import type { Visit } from "./visit";

const actionTimeoutMs = 30_000;
/** Only imports have larger forms, and any member can build an import preview. */
const forwardedFormBytesMax = 8 * 1024 ** 2;
/** The headers that pages and actions read. Cookies and credentials stay with the first member. */
const headerNames = [
  "content-type",
  "host",
  "referer",
  "user-agent",
  "hx-request",
  "hx-request-type",
  "hx-source",
];

const Headers = Type.Record(Type.String(), Type.String());
const CallerShape = Type.Object({
  kind: Type.String(),
  user: Type.String(),
  grant: Type.Optional(GrantShape),
});

const RequestShape = Type.Object({
  method: Type.String(),
  target: Type.String(),
  headers: Headers,
  /** In base64, as is the body of the response. */
  body: Type.String(),
  remote: Type.String(),
  origin: Type.String(),
  theme: Type.String(),
  zone: Type.String(),
  caller: CallerShape,
  sessionId: Type.String(),
  formToken: Type.String(),
  isSignedIn: Type.Boolean(),
});
type ForwardedRequest = Static<typeof RequestShape>;
const ResponseShape = Type.Object({ status: Type.Integer(), headers: Headers, body: Type.String() });
export const requestMethod = peerMethod("console-request", json(RequestShape), json(ResponseShape), 10_000);

const CellsShape = Type.Array(Type.Object({ id: Type.String(), text: Type.String() }));
export const cellsMethod = peerMethod(
  "console-cells",
  json(Type.Object({ target: Type.String(), caller: CallerShape, origin: Type.String() })),
  json(Type.Object({ cells: Type.Optional(CellsShape) })),
  3_000,
);

/** What the console knows about a request before it is routed. */
export type Arrival = Pick<Visit, "node" | "origin" | "identify" | "forwarded" | "session" | "zone"> & {
  readonly theme: string | undefined;
};

interface ForwarderParts {
  readonly relay: Relay;
  readonly access: AdminAccess;
  readonly isSignedIn: (visit: Visit) => boolean;
  /** These two serve what other members forward. */
  readonly answer: (arrival: Arrival) => Promise<Answer>;
  readonly cells: (target: string, call: Call, origin: string) => Promise<readonly LiveCell[] | undefined>;
}

export class Forwarder {
  constructor(private readonly parts: ForwarderParts) {
    parts.relay.answer(requestMethod, (request) => this.#serve(request));
    parts.relay.answer(cellsMethod, async ({ target, caller, origin }) => {
      const cells = await parts.cells(target, new PlainCall(this.#callerOf(caller)), origin);
      return cells === undefined ? {} : { cells: [...cells] };
    });
  }

  /** The other member that has the job or preview of the page at this URL. */
  ownerOfPage(url: string): OtherMember | undefined {
    const { path = "", query = "" } = rawTarget(url) ?? {};
    return this.parts.relay.ownerOf(itemIn(path) ?? new Query(query).text("job"));
  }

  /** Resolves with undefined if this member must render the page itself. */
  async page(visit: Visit): Promise<Answer | undefined> {
    if (!mayForward(visit)) return undefined;
    const owner = this.ownerOfPage(visit.node.target);
    if (owner !== undefined) return this.#forward(owner, visit, new Uint8Array(0));
    if (itemIn(visit.target.path) !== undefined) return undefined;
    const query = new Query(visit.target.query);
    const actor = this.parts.relay.ownerOf(query.text("done") ?? query.text("step"));
    try {
      return actor && (await this.#forward(actor, visit, new Uint8Array(0)));
    } catch (error) {
      // Render the page locally. Only the action's result is lost, and the page reports that.
      if (error instanceof StoreError) return undefined;
      throw error;
    }
  }

  /**
   * Resolves with undefined if this member must handle the request itself. A form is forwarded to the member that
   * rendered it, because that member has the form's plan and can detect a resubmission.
   */
  async action(visit: Visit, action: Action, form: Form, body: Uint8Array): Promise<Answer | undefined> {
    if (!mayForward(visit) || action.permission === "open") return undefined;
    const item = itemIn(visit.target.path);
    const owner = this.parts.relay.ownerOf(item ?? form.text("form-id"));
    const isLargePreview = action.readOnly === true && body.length > forwardedFormBytesMax;
    if (owner === undefined || isLargePreview) return undefined;
    try {
      return await this.#forward(owner, visit, body, actionTimeoutMs);
    } catch (error) {
      const hadNoEffect = error instanceof StoreError && (error.definite || action.readOnly === true);
      if (hadNoEffect && item === undefined) return undefined;
      throw error;
    }
  }

  async cells(
    owner: OtherMember,
    target: string,
    { caller }: Call,
    origin: string,
  ): Promise<readonly LiveCell[] | undefined> {
    const request = { target, origin, caller: described(caller) };
    return (await this.parts.relay.ask(owner, cellsMethod, request)).cells;
  }

  async #forward(owner: OtherMember, visit: Visit, body: Uint8Array, timeoutMs?: number): Promise<Answer> {
    const { node, origin, theme, zone, session, call } = visit;
    const headers: Record<string, string> = {};
    for (const name of headerNames) {
      const value = node.header(name);
      if (value !== undefined) headers[name] = value;
    }
    const request: ForwardedRequest = {
      method: node.method,
      target: node.target,
      headers,
      body: body.toBase64(),
      remote: node.remote,
      origin,
      theme,
      zone,
      caller: described(call.caller),
      sessionId: session.id,
      formToken: session.formToken,
      isSignedIn: this.parts.isSignedIn(visit),
    };
    const response = await this.parts.relay.ask(owner, requestMethod, request, timeoutMs);
    return { ...response, body: Uint8Array.fromBase64(response.body) };
  }

  async #serve(request: ForwardedRequest): Promise<Static<typeof ResponseShape>> {
    const { method, target, remote, origin, theme, zone, formToken, isSignedIn } = request;
    const sent = Uint8Array.fromBase64(request.body);
    const given: Record<string, string> = { ...request.headers, "content-length": String(sent.length) };
    const closing: (() => void)[] = [];
    try {
      const {
        status,
        headers,
        body = "",
      } = await this.parts.answer({
        node: {
          method,
          target,
          remote,
          userAgent: given["user-agent"],
          header: (name) => given[name],
          readBody: () => sent,
          onClose: (listener) => void closing.push(listener),
        },
        origin,
        theme,
        zone,
        session: { id: request.sessionId, formToken },
        identify: async () => this.#callerOf(request.caller),
        forwarded: { isSignedIn },
      });
      // Streamed responses cannot be forwarded. Job and preview pages are never streamed. If a page with an action's
      // result is streamed, the forwarding member renders that page itself.
      if (typeof body === "function") throw refuse("responseTooLarge");
      return { status, headers, body: Buffer.from(body).toBase64() };
    } finally {
      for (const listener of closing) listener();
    }
  }

  #callerOf({ kind, user, grant }: Static<typeof CallerShape>): Caller {
    const { logins } = this.parts.access;
    if (kind === "admin") return logins?.root ?? admin;
    if (kind !== "user") return unauthenticated(kind === "certificate" ? user : undefined);
    const caller = grant === undefined ? logins?.loginOf(user) : logins?.issuers?.loginOf(user, grant);
    if (caller === undefined) throw refuse("invalidAuthToken");
    return caller;
  }
}

function described(caller: Caller): Static<typeof CallerShape> {
  return {
    kind: caller.kind,
    user: caller.user,
    ...(caller instanceof ProviderLogin && { grant: caller.grant }),
  };
}

function mayForward({ isAuthenticated, forwarded }: Visit): boolean {
  return isAuthenticated && forwarded === undefined;
}

export function namesItem(path: string): boolean {
  return itemIn(path) !== undefined;
}

/** The id of the job or preview in a path. */
function itemIn(path: string): string | undefined {
  return /^\/ui\/(?:jobs|restore)\/([\da-f]{16}[\w-]*)/.exec(path)?.[1];
}

/**
 * Lets the API explorer call REST as whoever has signed in to the console. The session's cookie only reaches paths
 * below /ui, so the calls go to /ui/api/v1.
 */
import type { Caller } from "../../api/caller";
import { type Answer, jsonHeaders } from "../../api/http/answer";
import type { PlainRequest } from "../../transport/http/plain-request";
import { Problem } from "../../api/http/problem";
import { securityHeaders } from "../headers";
import { isFormOf, type Session } from "../session";

/** The path prefix, relative to /ui, of REST calls that authenticate with the console's session. */
export const sessionApiPath = "/api/";

/** Passes a request to the REST API and returns the response. `callerOf` may throw a Problem. */
export type AskRest = (request: PlainRequest, callerOf: () => Caller) => Promise<Answer>;

/** Answers /ui/api/session, and forwards other requests to the REST API. `caller` is undefined if not signed in. */
export function sessionApiAnswer(
  ask: AskRest,
  request: PlainRequest,
  session: Session,
  caller: Caller | undefined,
): Promise<Answer> | Answer {
  const target = request.target.slice(request.target.indexOf(sessionApiPath));
  if (target === `${sessionApiPath}session`) {
    const body = JSON.stringify(
      caller === undefined ? {} : { formToken: session.formToken, kind: caller.kind, user: caller.user },
    );
    return {
      status: 200,
      headers: { ...securityHeaders, ...jsonHeaders, "cache-control": "no-store" },
      body,
    };
  }
  const forwarded: PlainRequest = {
    method: request.method,
    target,
    remote: request.remote ?? "",
    connection: request.connection,
    header: (name) => request.header(name),
    readBody: (bytesMax) => request.readBody(bytesMax),
    onClose: (listener) => request.onClose(listener),
  };
  return ask(forwarded, () => {
    // CSRF check: the browser sends the cookie automatically, so the form token is required too.
    if (caller !== undefined && isFormOf(session, request.header("x-form-token"))) return caller;
    throw new Problem("unauthorized", "The request has no valid console session.", {
      fix: "Sign in at /ui/, then reload this page.",
    });
  });
}

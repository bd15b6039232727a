/** Builds audit events for REST and console requests. */
import { type AuditEvent, isDenial } from "../../../api/audit";
import type { PlainRequest } from "../plain-request";
import { Problem, problemKinds } from "../../../api/http/problem";

export function requestEvent({ method, target }: PlainRequest, problem?: Problem): AuditEvent {
  const [path, query] = target.split("?", 2);
  const kind = problem !== undefined && deniesAccess(problem) ? "refusal" : "change";
  // The error for an invalid body may quote a part of it, such as a password without quotes.
  const error =
    problem?.kind === "bad-body"
      ? new Problem(problem.kind, problemKinds[problem.kind].title, problem.details)
      : problem;
  return { kind, action: `${method} ${path}`, detail: query?.split("&").map(redacted).join("&"), error };
}

/** Hides secrets and values that a client may have put into the query by mistake, and URLs with credentials. */
function redacted(parameter: string): string {
  const name = parameter.slice(0, parameter.indexOf("=") + 1);
  const hasCredentials = /(?::|%3a)(?:\/|%2f){2}/i.test(parameter) && /@|%40/.test(parameter);
  return hasCredentials || /token|password|secret|value/i.test(name) ? `${name}(hidden)` : parameter;
}

/**
 * Whether a Problem is an authentication or permission failure. A wrong password does not count, because the
 * password check writes its own audit event.
 */
export function deniesAccess({ kind, details: { cause } }: Problem): boolean {
  if (cause !== undefined) return isDenial(cause);
  return kind === "unauthorized" || kind === "forbidden" || kind === "permission-denied";
}

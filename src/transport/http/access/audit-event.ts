/** Builds audit events for REST and console requests. */
import { type AuditEvent, isDenial } from "../../../api/audit";
import type { PlainRequest } from "../plain-request";
import { Problem, problemKinds } from "../../../api/http/problem";

export interface TitledRoute {
  /** The whole path, with placeholders for its parameters. */
  readonly path: string;
  readonly title: string;
}

export function requestEvent(
  { method, target }: PlainRequest,
  route: TitledRoute | undefined,
  problem?: Problem,
): AuditEvent {
  const [path = "", query] = target.split("?", 2);
  const kind = problem !== undefined && deniesAccess(problem) ? "refusal" : "change";
  // The error for an invalid body may quote a part of it, such as a password without quotes.
  const error =
    problem?.kind === "bad-body"
      ? new Problem(problem.kind, problemKinds[problem.kind].title, problem.details)
      : problem;
  return {
    kind,
    action: `${method} ${path}`,
    ...(route && { title: titleOf(route, path) }),
    detail: query?.split("&").map(redacted).join("&"),
    error,
  };
}

/** The title stands in for the path, so it includes the path's parameters. */
function titleOf(route: TitledRoute, path: string): string {
  const pattern = route.path.split("/");
  const parameters = path.split("/").filter((_, at) => /^[:{]/.test(pattern[at] ?? ":"));
  return parameters.length === 0 ? route.title : `${route.title}: ${parameters.join("/")}`;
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

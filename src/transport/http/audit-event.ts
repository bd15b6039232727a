/** Builds audit events for REST and console requests. */
import { type AuditEvent, isDenial } from "../../api/audit";
import type { PlainRequest } from "./plain-request";
import type { Problem } from "./problem";

export function requestEvent({ method, target }: PlainRequest, problem?: Problem): AuditEvent {
  const [path, query] = target.split("?", 2);
  const kind = problem !== undefined && deniesAccess(problem) ? "refusal" : "change";
  // Redact secrets and values that a client may have put into the query by mistake.
  const detail = query?.replace(/((?:token|password|secret|value)[^=&]*=)[^&]*/gi, "$1(hidden)");
  return { kind, action: `${method} ${path}`, detail, error: problem };
}

/**
 * Whether a Problem is an authentication or permission failure. A wrong password does not count, because the
 * password check writes its own audit event.
 */
export function deniesAccess({ kind, details: { cause } }: Problem): boolean {
  if (cause !== undefined) return isDenial(cause);
  return kind === "unauthorized" || kind === "forbidden" || kind === "permission-denied";
}

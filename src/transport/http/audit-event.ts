/** What the audit log gets of requests to REST and the console. */
import { type AuditEvent, isDenial } from "../../api/audit";
import type { PlainRequest } from "./plain-request";
import type { Problem } from "./problem";

export function requestEvent({ method, target }: PlainRequest, problem?: Problem): AuditEvent {
  const [path, query] = target.split("?", 2);
  const kind = problem !== undefined && deniesAccess(problem) ? "refusal" : "change";
  // A client that is refused may have put a password or a value where none belongs.
  const detail = query?.replace(/((?:token|password|secret|value)[^=&]*=)[^&]*/gi, "$1(hidden)");
  return { kind, action: `${method} ${path}`, detail, error: problem };
}

/** Whether a request was refused because of who made it. Wrong passwords are reported where they are checked. */
export function deniesAccess({ kind, details: { cause } }: Problem): boolean {
  if (cause !== undefined) return isDenial(cause);
  return kind === "unauthorized" || kind === "forbidden" || kind === "permission-denied";
}

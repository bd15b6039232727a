/** What the APIs report to the audit log. */
import { isRefusal } from "../errors";
import type { Call } from "./call";

export interface AuditEvent {
  /** What was asked for, such as "Auth/UserAdd" or "DELETE /api/v1/members/1f". */
  readonly action: string;
  /** What it was done to. Never a password, a token or a value. */
  readonly detail?: string | undefined;
  /** What was thrown. Absent if the action succeeded. */
  readonly error?: unknown;
  /** Default: "refusal" if {@link isDenial} says so of the error, otherwise "change". */
  readonly kind?: "change" | "login" | "refusal";
}

export interface Audit {
  /** Never throws. */
  record(call: Pick<Call, "caller" | "remote">, event: AuditEvent): void;
}

export const noAudit: Audit = { record() {} };

/** Whether a call was refused because of who made it. */
export function isDenial(error: unknown): boolean {
  return isRefusal(error, "permissionDenied", "userEmpty", "invalidAuthToken", "authOldRevision");
}

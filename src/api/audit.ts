/** What the APIs report to the audit log. */
import { isRefusal } from "../base/errors";
import type { Call } from "./call";

export interface AuditEvent {
  /** What was asked for, such as "Auth/UserAdd" or "DELETE /api/v1/members/1f". */
  readonly action: string;
  /** For an HTTP request, the action in words, such as "Remove a member: 1f". */
  readonly title?: string;
  /** The target of the action. Never contains a password, a token or a value. */
  readonly detail?: string | undefined;
  /** What was thrown. Absent if the action succeeded. */
  readonly error?: unknown;
  /** Defaults to "refusal" if the error satisfies {@link isDenial}, otherwise to "change". */
  readonly kind?: "change" | "login" | "refusal";
  /** The ID of the job that this entry belongs to. */
  readonly job?: string;
  /** For a job: the result to log, instead of the one derived from `error`. */
  readonly result?: "started" | "failed" | "canceled";
}

export interface Audit {
  /** Never throws. */
  record(call: Pick<Call, "caller" | "remote" | "trace">, event: AuditEvent): void;
}

export const noAudit: Audit = { record() {} };

/** Whether an error is an authentication or permission failure. */
export function isDenial(error: unknown): boolean {
  return isRefusal(
    error,
    "permissionDenied",
    "userEmpty",
    "invalidAuthToken",
    "authOldRevision",
    "certificateRevoked",
  );
}

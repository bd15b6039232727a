/** The causes by which errors of all APIs are counted, and whom each one blames. */
import { GrpcCode, type RefusalName } from "../../../base/errors";

/**
 * - "login" and "access": the client was rejected. Anyone who reaches the port can cause these.
 * - "server": the member failed a valid request.
 * - "state": the cluster is in a state that has its own verdict.
 * - "request": the request was wrong, or above a quota.
 */
type Blame = "login" | "access" | "server" | "state" | "request";

interface CauseFacts {
  readonly blame: Blame;
  readonly text: string;
  readonly fix?: string;
}

const facts = {
  "no-credentials": {
    blame: "access",
    text: "no credentials",
    fix: "Configure the client with a user name and password, a client certificate or the admin token.",
  },
  "bad-credentials": {
    blame: "login",
    text: "invalid password or token",
    fix: "Check the client's credentials. The audit log lists the failed logins.",
  },
  "rate-limited": {
    blame: "login",
    text: "rate limit exceeded",
    fix: "The client has exceeded the REST rate limit or has too many failed logins.",
  },
  "permission-denied": {
    blame: "access",
    text: "permission denied",
    fix: "Grant the user a role that covers these keys. The audit log lists the denied requests.",
  },
  tls: {
    blame: "access",
    text: "TLS handshake failed",
    fix: 'For the reason, search the log for "rejected connection on client endpoint".',
  },
  learner: {
    blame: "access",
    text: "sent to a learner",
    fix: "Remove the learner from the client's endpoints, or promote it.",
  },
  "connection-limit": {
    blame: "server",
    text: "connection limit reached",
    fix: "Raise the open file limit (ulimit -n), or find the client that leaks connections.",
  },
  timeout: {
    blame: "server",
    text: "timeout",
    fix: "Run keelson top --list slow to see where the time is spent.",
  },
  overloaded: { blame: "server", text: "overloaded", fix: "Run keelson top to find the busiest clients." },
  internal: { blame: "server", text: "internal error", fix: "Check the member's log." },
  unavailable: { blame: "state", text: "no leader or shutting down" },
  "no-space": { blame: "state", text: "no space" },
  migration: { blame: "state", text: "migration in progress, or standby cluster" },
  "corrupt-alarm": { blame: "state", text: "CORRUPT alarm or migration freeze" },
  "auth-disabled": { blame: "request", text: "login while authentication is disabled" },
  quota: { blame: "request", text: "quota exceeded" },
  compacted: { blame: "request", text: "revision compacted" },
  other: { blame: "request", text: "invalid or canceled request" },
} as const satisfies Record<string, CauseFacts>;

export type ErrorCause = keyof typeof facts;
export const errorCauses = Object.keys(facts) as ErrorCause[];

/** `cause` may come from a member of a newer release, so it may be unknown. */
export function factsOf(cause: string): CauseFacts {
  return Object.hasOwn(facts, cause) ? facts[cause as ErrorCause] : { blame: "request", text: cause };
}

const byRefusal: Partial<Record<RefusalName, ErrorCause>> = {
  userEmpty: "no-credentials",
  authFailed: "bad-credentials",
  noPasswordUser: "bad-credentials",
  invalidAuthToken: "bad-credentials",
  authOldRevision: "bad-credentials",
  tooManyLogins: "bad-credentials",
  authNotEnabled: "auth-disabled",
  permissionDenied: "permission-denied",
  notSupportedForLearner: "learner",
  timeout: "timeout",
  timeoutDueToLeaderFail: "timeout",
  timeoutDueToConnectionLost: "timeout",
  timeoutWaitAppliedIndex: "timeout",
  overloaded: "overloaded",
  requestTooManyRequests: "overloaded",
  tooManyIdempotencyKeys: "overloaded",
  noLeader: "unavailable",
  noDataYet: "unavailable",
  fenced: "unavailable",
  leaderChanged: "unavailable",
  stopped: "unavailable",
  noSpace: "no-space",
  movingIn: "migration",
  standby: "migration",
  standbyCopying: "migration",
  standbyPasswords: "migration",
  standbyClosed: "migration",
  standbyWouldOpen: "migration",
  standbyUsers: "migration",
  corrupt: "corrupt-alarm",
  compacted: "compacted",
  quotaExceeded: "quota",
};

/** A client that gives up sooner than this has too short a deadline. That says nothing about the member. */
const timeoutMsMin = 500;

/** `waitedMs` is how long the request was processed. Undefined if that depends on clients, as for a lock or a stream. */
export function causeOfRpc(
  code: GrpcCode,
  refusal: RefusalName | undefined,
  waitedMs: number | undefined,
): ErrorCause {
  const known = refusal && byRefusal[refusal];
  if (known !== undefined) return known;
  if (waitedMs === undefined) return "other";
  if (code === GrpcCode.canceled || code === GrpcCode.deadlineExceeded)
    return waitedMs >= timeoutMsMin ? "timeout" : "other";
  return code === GrpcCode.internal || (code === GrpcCode.unknown && refusal === undefined)
    ? "internal"
    : "other";
}

/** For errors of the REST API that do not come from the store. */
export function causeOfStatus(status: number, hasCredentials: boolean): ErrorCause {
  if (status === 401 || status === 403) return hasCredentials ? "bad-credentials" : "no-credentials";
  if (status === 429) return "rate-limited";
  if (status === 410) return "compacted";
  return status === 500 ? "internal" : "other";
}

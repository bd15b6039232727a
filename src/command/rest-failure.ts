/** Classifies a failed REST request to one member: the error message to show, and whether to fail over. */
import { commandFixOf } from "../base/domain/login-refusal";
import { joinSentences } from "../base/text/sentences";
import type { Problem, RestResponse, RestUnreachable } from "../client/rest-client";

export interface FailedAttempt {
  readonly reason: string;
  /** Absent if no complete response arrived. */
  readonly status?: number;
  /** The endpoint lacks the operation. It may be etcd, or a member that has not been upgraded yet. */
  readonly isUnsupported?: boolean;
  /** True if the member may have applied the request. Irrelevant for read-only requests. */
  readonly hasUnknownOutcome: boolean;
  readonly isTimeout: boolean;
  /** The same member may serve the request later. */
  readonly isTemporary: boolean;
  /** All other members would respond in the same way. */
  readonly isFinal: boolean;
}

/** Advice that only an HTTP client can follow. */
const httpAdvice = /\b(?:GET|PUT|POST|DELETE) \/|header|\/docs/;

export function unansweredAttempt(error: RestUnreachable, timeoutText: string): FailedAttempt {
  const isDownOrBusy = /^(?:ECONNREFUSED|ETIMEDOUT)$/.test(Object(error.cause).code);
  return {
    reason: error.wasAborted ? timeoutText : error.reason,
    hasUnknownOutcome: error.mayHaveArrived,
    isTimeout: error.wasAborted,
    isTemporary: error.wasAborted || isDownOrBusy,
    isFinal: false,
  };
}

export function refusedAttempt(response: RestResponse<unknown>, showsFix: boolean): FailedAttempt {
  const { status, problem } = response;
  const isUnsupported = lacksOperation(response);
  return {
    reason: isUnsupported
      ? `the endpoint does not support this operation (HTTP ${status}); it may be etcd or an older Keelson release`
      : reasonOf(response, showsFix),
    status,
    isUnsupported,
    hasUnknownOutcome: problem?.outcome === "unknown" || status < 300 || isGatewayError(response),
    isTimeout: status === 504,
    isTemporary: status === 503 || status === 504,
    // Other 4xx responses are not retried, because each wrong password counts towards the login throttle.
    isFinal: status < 500 && !isUnsupported,
  };
}

/** Also true for a 2xx status, because the caller has already found that the body does not come from Keelson. */
export function lacksOperation({ status, problem }: RestResponse<unknown>): boolean {
  // An unknown API path and a missing resource have the same problem type, so compare the detail.
  if (status === 404) return !problem?.type || problem.detail === "API path not found.";
  return status === 405 || status < 300;
}

/** A proxy that has lost its connection to the member cannot know whether the request was applied. */
function isGatewayError({ status, problem }: RestResponse<unknown>): boolean {
  return status >= 500 && !String(problem?.type).startsWith("urn:keelson:");
}

function reasonOf(response: RestResponse<unknown>, showsFix: boolean): string {
  const { status, text, problem } = response;
  if (text.startsWith("Client sent an HTTP request to an HTTPS"))
    return "the server requires TLS; use an https:// endpoint and pass --cluster-secret-file, --certs-dir or --cacert";
  if (typeof problem?.detail !== "string" || isGatewayError(response))
    return `HTTP ${status}, probably from a proxy or load balancer`;
  return joinSentences(problem.detail, adviceOf(problem, showsFix && status < 500));
}

function adviceOf({ type, reason, fix }: Problem, showsFix: boolean): string | undefined {
  const loginAdvice = commandFixOf(reason);
  if (loginAdvice !== undefined) return loginAdvice;
  if (type === "urn:keelson:problem:permission-denied")
    return "Run the command as a user with the required role.";
  if (typeof fix !== "string") return undefined;
  // Other credentials would not help. The user needs another listener or a change on the member.
  if (type === "urn:keelson:problem:forbidden") return fix;
  return showsFix && !httpAdvice.test(fix) ? fix : undefined;
}

/**
 * Errors as problem documents (RFC 9457). They contain etcd's text and code, the id of the request and
 * advice. For a failed write they also tell whether it may have been applied.
 */
import { fromBinaryString, utf8Text } from "../../base/bytes";
import { GrpcCode, QuotaError, type RefusalName, StoreError } from "../../base/errors";
import { type LoginRefusal, loginRefusals } from "../../base/domain/login-refusal";
import type { QuotaBreach } from "../../base/domain/quota";

const kindOf = (status: number, title: string, fix: string) => ({ status, title, fix }) as const;

/** Every kind of problem with its status, its title and its default advice. */
export const problemKinds = {
  "bad-request": kindOf(400, "Malformed request", "See the API reference at /docs."),
  "bad-escape": kindOf(400, "Invalid percent-encoding", "Encode a percent sign as %25, or use /kv64."),
  "dot-segment": kindOf(400, "Dot segment in path", "Use /kv64 with the key in base64url."),
  "empty-key": kindOf(400, "Empty key", "Specify a key of at least one byte."),
  "bad-base64": kindOf(400, "Invalid base64url", "Use - and _ instead of + and /. Padding is optional."),
  "bad-parameter": kindOf(400, "Invalid parameter", "See the operation's parameters at /docs."),
  "bad-body": kindOf(400, "Invalid request body", "See the operation's request schema at /docs."),
  unauthorized: kindOf(
    401,
    "Authentication required",
    "Send the header Authorization: Bearer <admin token>.",
  ),
  forbidden: kindOf(
    403,
    "Access denied",
    "Connect from the member's host, or start the member with --admin-token-file.",
  ),
  "permission-denied": kindOf(
    403,
    "Permission denied",
    "Use a different user, or ask an administrator to grant a role with the required permission.",
  ),
  "not-found": kindOf(404, "Not found", "See the list of operations at /docs."),
  "key-not-found": kindOf(404, "Key not found", "Check the key, or create it with PUT."),
  "lease-not-found": kindOf(
    404,
    "Lease not found",
    "The lease may have expired. Grant a new one with POST /leases.",
  ),
  "member-not-found": kindOf(404, "Member not found", "List members with GET /members."),
  "method-not-allowed": kindOf(
    405,
    "Method not allowed",
    "Use one of the methods listed in the Allow header.",
  ),
  "not-acceptable": kindOf(406, "Not acceptable", "Set the Accept header to a media type listed at /docs."),
  conflict: kindOf(409, "Conflict", "Check the current state before retrying."),
  protected: kindOf(
    409,
    "Protected prefix",
    "To confirm, resend the request with the Keelson-Confirm header shown in the error detail.",
  ),
  locked: kindOf(409, "Lock held by another client", "Increase waitSeconds, or retry later."),
  compacted: kindOf(410, "Revision compacted", "Retry with the oldest available revision or a later one."),
  "precondition-failed": kindOf(
    412,
    "Precondition failed",
    "Read the current version of the key before retrying.",
  ),
  "too-large": kindOf(413, "Request too large", "Reduce the request size, or increase --max-request-bytes."),
  "unsupported-media-type": kindOf(415, "Expected JSON", "Send the header Content-Type: application/json."),
  "unsupported-encoding": kindOf(
    415,
    "Unsupported content encoding",
    "Send the body uncompressed, or compressed with gzip, deflate or br.",
  ),
  "range-not-satisfiable": kindOf(416, "Range not satisfiable", "Request a byte range within the file size."),
  misdirected: kindOf(421, "Unknown host", "Add the host name to --host-whitelist."),
  unprocessable: kindOf(422, "Unprocessable request", "Reduce the scope of the request."),
  "idempotency-key-reused": kindOf(
    422,
    "Idempotency key reused",
    "Use a new idempotency key for each request. Reuse a key only to retry the same request.",
  ),
  "too-many-requests": kindOf(429, "Too many requests", "Retry after the delay in the Retry-After header."),
  "quota-exceeded": kindOf(
    429,
    "Quota exceeded",
    "Retry after the delay in the Retry-After header. If there is no such header, delete data or ask an administrator to increase the quota.",
  ),
  internal: kindOf(
    500,
    "Internal server error",
    "Check the server log for details, and include the request ID when you report this error.",
  ),
  corrupt: kindOf(
    500,
    "Data corruption detected",
    "Compare the members' hashes with POST /maintenance/hashes.",
  ),
  "not-implemented": kindOf(501, "Not implemented", "See the list of operations at /docs."),
  unavailable: kindOf(503, "Service unavailable", "Retry, or send the request to another member."),
  "idempotency-full": kindOf(
    503,
    "Too many idempotency keys",
    "Retry later. Idempotency keys are retained for 15 minutes and are never evicted early.",
  ),
  timeout: kindOf(
    504,
    "Request timed out",
    "If the request was a write, check whether it was applied before retrying.",
  ),
  "no-space": kindOf(
    507,
    "Out of space",
    "If the database quota is reached, delete keys and compact (POST /maintenance/compact); the alarm then clears automatically. " +
      "If the disk is full, free up space; writes then resume automatically.",
  ),
} as const;

export type ProblemKind = keyof typeof problemKinds;

/** The metadata of a key whose condition did not hold. */
interface CurrentKey {
  readonly key?: string;
  readonly key64?: string;
  readonly createRevision: bigint;
  readonly modRevision: bigint;
  readonly version: bigint;
  readonly lease?: string;
}

/** Optional parts of a problem. */
interface ProblemDetails {
  readonly fix?: string;
  /** Why a login was refused. It determines the advice, unless `fix` is set. */
  readonly reason?: LoginRefusal | undefined;
  /** Further fields of the document, besides the standard ones. */
  readonly more?: { readonly current?: CurrentKey | null; readonly oldestRevision?: bigint | string };
  readonly headers?: Readonly<Record<string, string>>;
  /** The store's error that caused the problem. */
  readonly cause?: StoreError;
}

/** An expected error of an HTTP request. The client receives it as a problem document. */
export class Problem extends Error {
  override readonly name = "Problem";

  constructor(
    readonly kind: ProblemKind,
    detail: string,
    readonly details: ProblemDetails = {},
  ) {
    super(detail);
  }

  get status(): number {
    return problemKinds[this.kind].status;
  }

  /** The advice that replaces the default of the problem's kind, if any. */
  get ownFix(): string | undefined {
    const { fix, reason } = this.details;
    return fix ?? (reason && loginRefusals[reason].fix);
  }

  /** True if the request certainly had no effect. False if a write may have been applied despite the error. */
  get definite(): boolean {
    return this.details.cause?.definite ?? this.kind !== "internal";
  }
}

/** The problem document that the client gets. Only failed writes have `outcome`. */
export function problemDocument(problem: Problem, requestId: string, write: boolean) {
  const { status, title, fix } = problemKinds[problem.kind];
  const { cause, reason } = problem.details;
  return {
    type: `urn:keelson:problem:${problem.kind}`,
    title,
    status,
    detail: problem.message,
    fix: problem.ownFix ?? fix,
    ...(reason === undefined ? {} : { reason }),
    requestId,
    ...(cause === undefined ? {} : { etcd: { code: cause.code, message: cause.message } }),
    ...(write ? { outcome: problem.definite ? ("not-applied" as const) : ("unknown" as const) } : {}),
    ...(cause instanceof QuotaError ? { quota: breachJson(cause.breach) } : {}),
    ...problem.details.more,
  };
}

function breachJson({ target: { kind, name }, limit, figures }: QuotaBreach) {
  if (kind === "user") return { user: name, limit, ...figures };
  const bytes = fromBinaryString(name);
  const prefix = utf8Text(bytes);
  const named = prefix === undefined ? { prefix64: Buffer.from(bytes).toString("base64url") } : { prefix };
  return { ...named, limit, ...figures };
}

/** The problem kind for specific store errors. All other store errors are mapped by gRPC code, with `kindByCode`. */
const kindOfRefusal: Partial<Record<RefusalName, ProblemKind>> = {
  emptyKey: "empty-key",
  compacted: "compacted",
  futureRev: "bad-parameter",
  protectedPrefix: "protected",
  noSpace: "no-space",
  leaseNotFound: "lease-not-found",
  leaseTTLTooLarge: "bad-parameter",
  keyNotFound: "key-not-found",
  requestTooLarge: "too-large",
  responseTooLarge: "too-large",
  responseExceedsMemory: "too-large",
  responseDropped: "too-large",
  scanTooLarge: "too-large",
  rangeTooLarge: "too-large",
  requestTooManyRequests: "too-many-requests",
  tooManyWatchers: "too-many-requests",
  overloaded: "too-many-requests",
  quotaExceeded: "quota-exceeded",
  memberNotFound: "member-not-found",
  memberNotEnoughStarted: "conflict",
  notSupportedForLearner: "unavailable",
  notLeader: "unavailable",
  corrupt: "corrupt",
  userEmpty: "unauthorized",
  authOldRevision: "unauthorized",
  // The next two are listed because the Lock and Election services report them with gRPC code Unknown.
  permissionDenied: "permission-denied",
  invalidAuthToken: "unauthorized",
  idempotencyKeyReused: "idempotency-key-reused",
  tooManyIdempotencyKeys: "idempotency-full",
  stopped: "unavailable",
  timeout: "timeout",
  timeoutDueToLeaderFail: "timeout",
  timeoutDueToConnectionLost: "timeout",
  timeoutWaitAppliedIndex: "timeout",
};

const kindByCode: Readonly<Record<GrpcCode, ProblemKind>> = {
  [GrpcCode.ok]: "internal",
  [GrpcCode.canceled]: "unavailable",
  [GrpcCode.unknown]: "internal",
  [GrpcCode.invalidArgument]: "bad-request",
  [GrpcCode.deadlineExceeded]: "timeout",
  [GrpcCode.notFound]: "not-found",
  [GrpcCode.alreadyExists]: "conflict",
  [GrpcCode.permissionDenied]: "permission-denied",
  [GrpcCode.resourceExhausted]: "too-many-requests",
  [GrpcCode.failedPrecondition]: "conflict",
  [GrpcCode.aborted]: "conflict",
  [GrpcCode.outOfRange]: "bad-request",
  [GrpcCode.unimplemented]: "not-implemented",
  [GrpcCode.internal]: "internal",
  [GrpcCode.unavailable]: "unavailable",
  [GrpcCode.dataLoss]: "corrupt",
  [GrpcCode.unauthenticated]: "unauthorized",
};

/** Advice for specific refusals. It overrides the default advice of their problem kind. */
const fixOfRefusal: Partial<Record<RefusalName, string>> = {
  movingIn:
    "Write to the source cluster until keelson migrate completes. If the migration cannot be completed, run keelson migrate --release.",
  standby: "Write to the source cluster, or promote this one with keelson migrate.",
  standbyUsers: "Make the change on the source cluster.",
  olderMembers:
    "Complete the upgrade, remove any --hold-feature-level, and start or remove any unreachable members.",
  wouldRejoin: "Use DELETE /managed/members/{name}, or for the pods of a StatefulSet, PUT /managed/size.",
  notManaged: "Restart the members with --peers, one at a time. Without managed mode, use /members.",
  responseTooLarge: "Split the request, set a limit on its reads, or do not request previous values.",
  responseExceedsMemory: "Split the request, set a limit on its reads, or do not request previous values.",
  responseDropped: "Read the keys to see the result of the request.",
  scanTooLarge: "Split the transaction, or use narrower ranges.",
  rangeTooLarge: "Read the keys in smaller pages.",
  momentExists: "Choose another name, or delete that moment first.",
  momentNotFound: "Check the list of moments. This moment may have expired.",
  momentLost:
    "Restore the keys from a snapshot. To reduce the space that a moment uses, limit it to one prefix.",
  rollbackNotFound: "Check the key's history to see whether the change was rolled back.",
};

const reasonOfRefusal: Partial<Record<RefusalName, LoginRefusal>> = {
  userEmpty: "no-credentials",
  authFailed: "wrong-password",
  noPasswordUser: "no-password",
  standbyPasswords: "passwords-suspended",
  tooManyLogins: "throttled",
  certificateRevoked: "revoked-certificate",
  invalidAuthToken: "invalid-token",
  authOldRevision: "invalid-token",
  tokenExpired: "provider-token",
};

/** Value of the Retry-After header, in seconds, for problems that may soon be over. */
const retryAfterSeconds: Partial<Record<ProblemKind, string>> = {
  "too-many-requests": "1",
  unavailable: "1",
  "idempotency-full": "60",
};

/** Converts an error of the store into a problem. */
export function problemOf(error: StoreError, more: ProblemDetails = {}): Problem {
  const kind = (error.refusal && kindOfRefusal[error.refusal]) ?? kindByCode[error.code];
  const fix = error.refusal && fixOfRefusal[error.refusal];
  const reason = error.refusal && reasonOfRefusal[error.refusal];
  return new Problem(kind, error.message, {
    ...(fix === undefined ? {} : { fix }),
    reason,
    ...more,
    cause: error,
  });
}

/** The headers of a problem's response that do not depend on its format. */
export function adviceHeaders(problem: Problem): Record<string, string> {
  const { cause } = problem.details;
  const waitMs = cause instanceof QuotaError ? cause.breach.retryAfterMs : undefined;
  const retryAfter =
    waitMs === undefined ? retryAfterSeconds[problem.kind] : String(Math.ceil(waitMs / 1_000));
  return { ...(retryAfter !== undefined && { "retry-after": retryAfter }), ...problem.details.headers };
}

/** Headers of a problem's answer. */
export function problemHeaders(problem: Problem): Record<string, string> {
  return {
    "content-type": "application/problem+json",
    "cache-control": "no-store",
    ...adviceHeaders(problem),
  };
}

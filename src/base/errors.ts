/**
 * Refusals: expected errors that are sent to clients. Each has a gRPC code and etcd's exact text, because
 * etcd's clients recognise errors by their text. Each API turns them into its own form in one place: a gRPC
 * status, a gateway body or a REST problem. Broken invariants are not refusals; see `assert.ts`.
 */
import { breachText, type QuotaBreach } from "./domain/quota";
import { PublicError, type PublicText, publicText } from "./text/public-text";

/** The standard gRPC status codes. */
export const GrpcCode = {
  ok: 0,
  canceled: 1,
  unknown: 2,
  invalidArgument: 3,
  deadlineExceeded: 4,
  notFound: 5,
  alreadyExists: 6,
  permissionDenied: 7,
  resourceExhausted: 8,
  failedPrecondition: 9,
  aborted: 10,
  outOfRange: 11,
  unimplemented: 12,
  internal: 13,
  unavailable: 14,
  dataLoss: 15,
  unauthenticated: 16,
} as const;
export type GrpcCode = (typeof GrpcCode)[keyof typeof GrpcCode];

/** The names of the codes as Go's gRPC prints them, by number. */
export const grpcCodeNames: readonly string[] = Object.entries(GrpcCode)
  .sort(([, left], [, right]) => left - right)
  .map(([name]) => (name === "ok" ? "OK" : name.charAt(0).toUpperCase() + name.slice(1)));

interface RefusalText {
  readonly code: GrpcCode;
  readonly text: string;
}

/** All refusals by name. Some have the code `unknown` on purpose, because etcd sends them with that code (E3). */
export const refusals = {
  emptyKey: { code: GrpcCode.invalidArgument, text: "etcdserver: key is not provided" },
  keyNotFound: { code: GrpcCode.invalidArgument, text: "etcdserver: key not found" },
  valueProvided: { code: GrpcCode.invalidArgument, text: "etcdserver: value is provided" },
  leaseProvided: { code: GrpcCode.invalidArgument, text: "etcdserver: lease is provided" },
  tooManyOps: { code: GrpcCode.invalidArgument, text: "etcdserver: too many operations in txn request" },
  duplicateKey: { code: GrpcCode.invalidArgument, text: "etcdserver: duplicate key given in txn request" },
  invalidClientAPIVersion: { code: GrpcCode.invalidArgument, text: "etcdserver: invalid client api version" },
  invalidSortOption: { code: GrpcCode.invalidArgument, text: "etcdserver: invalid sort option" },
  compacted: { code: GrpcCode.outOfRange, text: "etcdserver: mvcc: required revision has been compacted" },
  futureRev: { code: GrpcCode.outOfRange, text: "etcdserver: mvcc: required revision is a future revision" },
  noSpace: { code: GrpcCode.resourceExhausted, text: "etcdserver: mvcc: database space exceeded" },
  leaseNotFound: { code: GrpcCode.notFound, text: "etcdserver: requested lease not found" },
  leaseExist: { code: GrpcCode.failedPrecondition, text: "etcdserver: lease already exists" },
  leaseTTLTooLarge: { code: GrpcCode.outOfRange, text: "etcdserver: too large lease TTL" },
  watchCanceled: { code: GrpcCode.canceled, text: "etcdserver: watch canceled" },
  memberExist: { code: GrpcCode.failedPrecondition, text: "etcdserver: member ID already exist" },
  peerURLExist: { code: GrpcCode.failedPrecondition, text: "etcdserver: Peer URLs already exists" },
  memberNotEnoughStarted: {
    code: GrpcCode.unknown,
    text: "etcdserver: re-configuration failed due to not enough started members",
  },
  memberBadURLs: { code: GrpcCode.invalidArgument, text: "etcdserver: given member URLs are invalid" },
  memberNotFound: { code: GrpcCode.notFound, text: "etcdserver: member not found" },
  memberNotLearner: {
    code: GrpcCode.failedPrecondition,
    text: "etcdserver: can only promote a learner member",
  },
  learnerNotReady: {
    code: GrpcCode.failedPrecondition,
    text: "etcdserver: can only promote a learner member which is in sync with leader",
  },
  tooManyLearners: {
    code: GrpcCode.failedPrecondition,
    text: "etcdserver: too many learner members in cluster",
  },
  requestTooLarge: { code: GrpcCode.invalidArgument, text: "etcdserver: request is too large" },
  requestTooManyRequests: { code: GrpcCode.unknown, text: "etcdserver: too many requests" },
  rootUserNotExist: { code: GrpcCode.failedPrecondition, text: "etcdserver: root user does not exist" },
  rootRoleNotExist: {
    code: GrpcCode.failedPrecondition,
    text: "etcdserver: root user does not have root role",
  },
  userAlreadyExist: { code: GrpcCode.failedPrecondition, text: "etcdserver: user name already exists" },
  userEmpty: { code: GrpcCode.invalidArgument, text: "etcdserver: user name is empty" },
  userNotFound: { code: GrpcCode.failedPrecondition, text: "etcdserver: user name not found" },
  roleAlreadyExist: { code: GrpcCode.failedPrecondition, text: "etcdserver: role name already exists" },
  roleNotFound: { code: GrpcCode.failedPrecondition, text: "etcdserver: role name not found" },
  roleEmpty: { code: GrpcCode.invalidArgument, text: "etcdserver: role name is empty" },
  authFailed: {
    code: GrpcCode.invalidArgument,
    text: "etcdserver: authentication failed, invalid user ID or password",
  },
  /** etcd assigns no gRPC code to this error and the next two, so clients get `unknown`. */
  noPasswordUser: {
    code: GrpcCode.unknown,
    text: "auth: authentication failed, password was given for no password user",
  },
  passwordTooLong: { code: GrpcCode.unknown, text: "bcrypt: password length exceeds 72 bytes" },
  tokenVerifyOnly: {
    code: GrpcCode.unknown,
    text: "auth: token signing attempted with verify-only key",
  },
  roleNotGranted: {
    code: GrpcCode.failedPrecondition,
    text: "etcdserver: role is not granted to the user",
  },
  permissionNotGranted: {
    code: GrpcCode.failedPrecondition,
    text: "etcdserver: permission is not granted to the role",
  },
  invalidAuthToken: { code: GrpcCode.unauthenticated, text: "etcdserver: invalid auth token" },
  authOldRevision: { code: GrpcCode.invalidArgument, text: "etcdserver: revision of auth store is old" },
  permissionNotGiven: { code: GrpcCode.invalidArgument, text: "etcdserver: permission not given" },
  permissionDenied: { code: GrpcCode.permissionDenied, text: "etcdserver: permission denied" },
  authNotEnabled: { code: GrpcCode.failedPrecondition, text: "etcdserver: authentication is not enabled" },
  invalidAuthMgmt: { code: GrpcCode.invalidArgument, text: "etcdserver: invalid auth management" },
  noLeader: { code: GrpcCode.unavailable, text: "etcdserver: no leader" },
  notLeader: { code: GrpcCode.failedPrecondition, text: "etcdserver: not leader" },
  leaderChanged: { code: GrpcCode.unavailable, text: "etcdserver: leader changed" },
  notCapable: { code: GrpcCode.failedPrecondition, text: "etcdserver: not capable" },
  stopped: { code: GrpcCode.unavailable, text: "etcdserver: server stopped" },
  timeout: { code: GrpcCode.unavailable, text: "etcdserver: request timed out" },
  timeoutDueToLeaderFail: {
    code: GrpcCode.unavailable,
    text: "etcdserver: request timed out, possibly due to previous leader failure",
  },
  timeoutDueToConnectionLost: {
    code: GrpcCode.unavailable,
    text: "etcdserver: request timed out, possibly due to connection lost",
  },
  timeoutWaitAppliedIndex: {
    code: GrpcCode.unavailable,
    text: "etcdserver: request timed out, waiting for the applied index took too long",
  },
  unhealthy: { code: GrpcCode.unavailable, text: "etcdserver: unhealthy cluster" },
  corrupt: { code: GrpcCode.dataLoss, text: "etcdserver: corrupt cluster" },
  notSupportedForLearner: {
    code: GrpcCode.failedPrecondition,
    text: "etcdserver: rpc not supported for learner",
  },
  badLeaderTransferee: { code: GrpcCode.failedPrecondition, text: "etcdserver: bad leader transferee" },
  wrongDowngradeVersionFormat: {
    code: GrpcCode.invalidArgument,
    text: "etcdserver: wrong downgrade target version format",
  },
  invalidDowngradeTargetVersion: {
    code: GrpcCode.invalidArgument,
    text: "etcdserver: invalid downgrade target version",
  },
  canceled: { code: GrpcCode.canceled, text: "etcdserver: request canceled" },
  /**
   * A limit that only Keelson has was reached. The text is borrowed from etcd, so that clients recognise it. The gRPC
   * code tells them to retry later.
   */
  overloaded: { code: GrpcCode.resourceExhausted, text: "etcdserver: too many requests" },
  /** The next four errors exist only in Keelson. They limit the cost of one request; see `state/txn/txn-cost.ts`. */
  responseTooLarge: {
    code: GrpcCode.resourceExhausted,
    text:
      "keelson: response is too large (limit: 256 MiB, or 16 MiB with an idempotency key): " +
      "split the request, set a limit on its ranges, or omit prev_kv",
  },
  scanTooLarge: {
    code: GrpcCode.resourceExhausted,
    text: "keelson: transaction scans too much data (limit: 2 GiB): use fewer or narrower ranges and comparisons",
  },
  responseDropped: {
    code: GrpcCode.resourceExhausted,
    text: "keelson: the request was applied, but its response is too large (limit: 256 MiB): do not repeat it",
  },
  /** The next two errors are for clients that leave too many responses unread (`byte-budget.ts`). */
  responseUnread: {
    code: GrpcCode.resourceExhausted,
    text: "keelson: the request was applied, but its response was dropped because too many responses are unread: do not repeat it",
  },
  streamUnread: {
    code: GrpcCode.unavailable,
    text: "keelson: the stream was closed because too many responses are unread: read responses promptly, and retry",
  },
  rangeTooLarge: {
    code: GrpcCode.resourceExhausted,
    text: "keelson: range requires more than half of the member's memory: read it in pages with a limit",
  },
  /** Only Keelson has this error. It is the cancel reason of a watch that was not created. */
  tooManyWatchers: {
    code: GrpcCode.resourceExhausted,
    text:
      "keelson: too many watchers (limit: 100,000 per stream, and a quarter of the member's memory in total): " +
      "cancel unused watches, or watch a prefix instead of many keys",
  },
  /**
   * Only Keelson has this error. The login was throttled before its password was checked. `--join` recognizes the error
   * by its text.
   */
  tooManyLogins: {
    code: GrpcCode.resourceExhausted,
    text: "keelson: too many failed logins of this user from this address",
  },
  /** Only Keelson has this error. The code makes clients try another member. */
  noDataYet: {
    code: GrpcCode.unavailable,
    text: "keelson: this member has not received the cluster's data yet: use another member, or wait until a leader is elected and this member has caught up",
  },
  /** Only Keelson has this error. The code makes clients try another member. */
  fenced: {
    code: GrpcCode.unavailable,
    text: "keelson: this member is fenced, because its data differs from that of the majority: use another member, and see keelson status",
  },
  /** Only Keelson has this error. It ends a stream that has no login. The code makes clients log in and resume. */
  authJustEnabled: {
    code: GrpcCode.unavailable,
    text: "keelson: authentication was enabled: log in and watch again",
  },
  /** Only Keelson has this error. It ends streams; after the status Unavailable, etcd's clients reconnect and resume. */
  tokenExpired: {
    code: GrpcCode.unavailable,
    text: "keelson: the token has expired: reconnect with a new one",
  },
  /** Only Keelson has this error. The token may be valid. */
  issuerUnreachable: {
    code: GrpcCode.unavailable,
    text: "keelson: cannot verify the token: this member has not been able to fetch the issuer's keys",
  },
  /** Only Keelson has this error. */
  certificateRevoked: {
    code: GrpcCode.unauthenticated,
    text: 'keelson: the client certificate has been revoked; issue a new one with "keelson credentials --client"',
  },
  /** Only Keelson has this error. Some member may run an older release that cannot apply changes of users and roles. */
  noUsers: {
    code: GrpcCode.unimplemented,
    text:
      "keelson: changing users and roles requires that all members are connected and run a release that " +
      "supports them",
  },
  /** The next three errors exist only in Keelson. They concern `keelson migrate`; see `state/migration.ts`. */
  movingIn: {
    code: GrpcCode.failedPrecondition,
    text: "keelson: this cluster is being filled by keelson migrate, and takes writes after the cut-over",
  },
  moveOutOfStep: {
    code: GrpcCode.failedPrecondition,
    text: "keelson: a client or another keelson migrate process has modified this cluster during the migration",
  },
  badMove: { code: GrpcCode.invalidArgument, text: "keelson: the migration data is invalid" },
  /** Only Keelson has this error. The cluster has not reached the feature level that a request needs. */
  authRequired: {
    code: GrpcCode.failedPrecondition,
    text: "keelson: authentication cannot be disabled, because the member runs with --secure",
  },
  olderMembers: {
    code: GrpcCode.failedPrecondition,
    text: "keelson: this operation requires that all members are connected and run a release that supports it",
  },
  /** The next three errors exist only in Keelson. They concern named records; see `state/database/named-records.ts`. */
  recordChanged: {
    code: GrpcCode.aborted,
    text: "keelson: the record was modified concurrently: read it again and retry",
  },
  recordTooLarge: { code: GrpcCode.invalidArgument, text: "keelson: the name or the content is too long" },
  tooManyRecords: {
    code: GrpcCode.failedPrecondition,
    text: "keelson: the maximum number of records of this type has been reached: remove some first",
  },
  /** The following errors exist only in Keelson. They concern protected prefixes, named moments and rollbacks. */
  protectedPrefix: {
    code: GrpcCode.failedPrecondition,
    text: "keelson: the range reaches a protected prefix; to delete it, send keelson-confirm",
  },
  momentExists: { code: GrpcCode.alreadyExists, text: "keelson: a moment with this name exists" },
  momentNotFound: { code: GrpcCode.notFound, text: "keelson: moment not found" },
  momentLost: {
    code: GrpcCode.failedPrecondition,
    text: "keelson: this moment was dropped because moments used more than a tenth of the database quota",
  },
  keyChanged: { code: GrpcCode.aborted, text: "keelson: the key was modified concurrently" },
  rollbackNotFound: {
    code: GrpcCode.notFound,
    text: "keelson: no rollback is pending: the value has already been kept, rolled back or replaced",
  },
  /** Only Keelson has this error. An idempotency key was used again for a different request. */
  idempotencyKeyReused: {
    code: GrpcCode.invalidArgument,
    text: "keelson: the idempotency key was used for another request",
  },
  tooManyIdempotencyKeys: {
    code: GrpcCode.unavailable,
    text: "keelson: too many idempotency keys are stored",
  },
  /** The next two errors exist only in Keelson. They concern managed mode; see `member/managed`. */
  notManaged: {
    code: GrpcCode.failedPrecondition,
    text: "keelson: managed mode is not active on this member: start all members with --peers and the same --cluster-size",
  },
  badClusterSize: {
    code: GrpcCode.invalidArgument,
    text: "keelson: the cluster size must be a whole number from 1 to 15",
  },
  /** Only Keelson has this error; see {@link QuotaError}. etcd's clients do not retry after this code. */
  quotaExceeded: { code: GrpcCode.resourceExhausted, text: "keelson: quota exceeded" },
  deadlineExceeded: { code: GrpcCode.deadlineExceeded, text: "etcdserver: context deadline exceeded" },
} as const satisfies Record<string, RefusalText>;

/** Members send these names to each other, also between releases, so a name must not change. */
export type RefusalName = keyof typeof refusals;

/**
 * A refusal that is sent to a client. `definite` is true if the request certainly had no effect. It is false if the
 * outcome is unknown, as after a timeout or the loss of the leader. Use {@link isRefusal} to test for a specific
 * refusal.
 */
export class StoreError extends Error {
  override readonly name = "StoreError";

  constructor(
    readonly code: GrpcCode,
    text: string,
    readonly definite: boolean = true,
    readonly refusal?: RefusalName,
  ) {
    super(text);
  }
}

/** Starts the answer of a process that runs no member. Unlike after other `Unavailable` errors, a write can be sent again. */
export const notServingText = "keelson: this member is not serving: ";

/** A quota has refused the request, and nothing was applied. */
export class QuotaError extends StoreError {
  constructor(readonly breach: QuotaBreach) {
    const { code, text } = refusals.quotaExceeded;
    super(code, `${text}: ${breachText(breach)}`, true, "quotaExceeded");
  }
}

/** Refusals after which a write may still take effect. */
const indefinite: ReadonlySet<RefusalName> = new Set<RefusalName>([
  "timeout",
  "timeoutDueToLeaderFail",
  "timeoutDueToConnectionLost",
  "responseDropped",
  "responseUnread",
  "streamUnread",
  "stopped",
  "canceled",
  "deadlineExceeded",
]);

/**
 * Returns the refusal with `definite` set to false. Use it when a request fails after it has already changed something.
 */
export function afterEffect(error: unknown): unknown {
  return error instanceof StoreError && error.definite
    ? new StoreError(error.code, error.message, false, error.refusal)
    : error;
}

/** Creates the error for a refusal. `definite` means that the request certainly had no effect. */
export function refuse(name: RefusalName, definite = !indefinite.has(name)): StoreError {
  const { code, text } = refusals[name];
  return new StoreError(code, text, definite, name);
}

/** The error for a command that was refused when it was applied. */
export function refuseApplied(result: {
  name: RefusalName;
  detail?: string;
  breach?: QuotaBreach;
}): StoreError {
  const { name, detail, breach } = result;
  if (breach !== undefined) return new QuotaError(breach);
  const { code, text } = refusals[name];
  return detail === undefined ? refuse(name) : new StoreError(code, `${text}: ${detail}`, true, name);
}

/** Whether `error` is a refusal that this process created, and its name is in `names`. */
export function isRefusal(error: unknown, ...names: readonly RefusalName[]): error is StoreError {
  return error instanceof StoreError && error.refusal !== undefined && names.includes(error.refusal);
}

/** What a caller without the root role may learn about `error`. Log the error itself. */
export function publicMessageOf(error: unknown): PublicText {
  if (error instanceof PublicError) return error.message;
  if (error instanceof StoreError && error.refusal !== undefined)
    return refusals[error.refusal].text as PublicText;
  return publicText`keelson: internal error; see the member's log`;
}

/** The message of a caught error, or any other thrown value as a string. */
export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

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

const withCode =
  (code: GrpcCode) =>
  (text: string): RefusalText => ({ code, text });
const canceled = withCode(GrpcCode.canceled);
const unknown = withCode(GrpcCode.unknown);
const invalidArgument = withCode(GrpcCode.invalidArgument);
const deadlineExceeded = withCode(GrpcCode.deadlineExceeded);
const notFound = withCode(GrpcCode.notFound);
const alreadyExists = withCode(GrpcCode.alreadyExists);
const permissionDenied = withCode(GrpcCode.permissionDenied);
const resourceExhausted = withCode(GrpcCode.resourceExhausted);
const failedPrecondition = withCode(GrpcCode.failedPrecondition);
const aborted = withCode(GrpcCode.aborted);
const outOfRange = withCode(GrpcCode.outOfRange);
const unavailable = withCode(GrpcCode.unavailable);
const dataLoss = withCode(GrpcCode.dataLoss);
const unauthenticated = withCode(GrpcCode.unauthenticated);

/** All refusals by name. Some have the code `unknown` on purpose, because etcd sends them with that code (E3). */
export const refusals = {
  emptyKey: invalidArgument("etcdserver: key is not provided"),
  keyNotFound: invalidArgument("etcdserver: key not found"),
  valueProvided: invalidArgument("etcdserver: value is provided"),
  leaseProvided: invalidArgument("etcdserver: lease is provided"),
  tooManyOps: invalidArgument("etcdserver: too many operations in txn request"),
  duplicateKey: invalidArgument("etcdserver: duplicate key given in txn request"),
  invalidClientAPIVersion: invalidArgument("etcdserver: invalid client api version"),
  invalidSortOption: invalidArgument("etcdserver: invalid sort option"),
  compacted: outOfRange("etcdserver: mvcc: required revision has been compacted"),
  futureRev: outOfRange("etcdserver: mvcc: required revision is a future revision"),
  noSpace: resourceExhausted("etcdserver: mvcc: database space exceeded"),
  leaseNotFound: notFound("etcdserver: requested lease not found"),
  leaseExist: failedPrecondition("etcdserver: lease already exists"),
  leaseTTLTooLarge: outOfRange("etcdserver: too large lease TTL"),
  watchCanceled: canceled("etcdserver: watch canceled"),
  memberExist: failedPrecondition("etcdserver: member ID already exist"),
  peerURLExist: failedPrecondition("etcdserver: Peer URLs already exists"),
  memberNotEnoughStarted: unknown("etcdserver: re-configuration failed due to not enough started members"),
  memberBadURLs: invalidArgument("etcdserver: given member URLs are invalid"),
  memberNotFound: notFound("etcdserver: member not found"),
  memberNotLearner: failedPrecondition("etcdserver: can only promote a learner member"),
  learnerNotReady: failedPrecondition(
    "etcdserver: can only promote a learner member which is in sync with leader",
  ),
  tooManyLearners: failedPrecondition("etcdserver: too many learner members in cluster"),
  requestTooLarge: invalidArgument("etcdserver: request is too large"),
  requestTooManyRequests: unknown("etcdserver: too many requests"),
  rootUserNotExist: failedPrecondition("etcdserver: root user does not exist"),
  rootRoleNotExist: failedPrecondition("etcdserver: root user does not have root role"),
  userAlreadyExist: failedPrecondition("etcdserver: user name already exists"),
  userEmpty: invalidArgument("etcdserver: user name is empty"),
  userNotFound: failedPrecondition("etcdserver: user name not found"),
  roleAlreadyExist: failedPrecondition("etcdserver: role name already exists"),
  roleNotFound: failedPrecondition("etcdserver: role name not found"),
  roleEmpty: invalidArgument("etcdserver: role name is empty"),
  authFailed: invalidArgument("etcdserver: authentication failed, invalid user ID or password"),
  /** etcd assigns no gRPC code to this error and the next two, so clients get `unknown`. */
  noPasswordUser: unknown("auth: authentication failed, password was given for no password user"),
  passwordTooLong: unknown("bcrypt: password length exceeds 72 bytes"),
  tokenVerifyOnly: unknown("auth: token signing attempted with verify-only key"),
  roleNotGranted: failedPrecondition("etcdserver: role is not granted to the user"),
  permissionNotGranted: failedPrecondition("etcdserver: permission is not granted to the role"),
  invalidAuthToken: unauthenticated("etcdserver: invalid auth token"),
  authOldRevision: invalidArgument("etcdserver: revision of auth store is old"),
  permissionNotGiven: invalidArgument("etcdserver: permission not given"),
  permissionDenied: permissionDenied("etcdserver: permission denied"),
  authNotEnabled: failedPrecondition("etcdserver: authentication is not enabled"),
  invalidAuthMgmt: invalidArgument("etcdserver: invalid auth management"),
  noLeader: unavailable("etcdserver: no leader"),
  notLeader: failedPrecondition("etcdserver: not leader"),
  leaderChanged: unavailable("etcdserver: leader changed"),
  notCapable: failedPrecondition("etcdserver: not capable"),
  stopped: unavailable("etcdserver: server stopped"),
  timeout: unavailable("etcdserver: request timed out"),
  timeoutDueToLeaderFail: unavailable(
    "etcdserver: request timed out, possibly due to previous leader failure",
  ),
  timeoutDueToConnectionLost: unavailable("etcdserver: request timed out, possibly due to connection lost"),
  timeoutWaitAppliedIndex: unavailable(
    "etcdserver: request timed out, waiting for the applied index took too long",
  ),
  unhealthy: unavailable("etcdserver: unhealthy cluster"),
  corrupt: dataLoss("etcdserver: corrupt cluster"),
  notSupportedForLearner: failedPrecondition("etcdserver: rpc not supported for learner"),
  badLeaderTransferee: failedPrecondition("etcdserver: bad leader transferee"),
  wrongDowngradeVersionFormat: invalidArgument("etcdserver: wrong downgrade target version format"),
  invalidDowngradeTargetVersion: invalidArgument("etcdserver: invalid downgrade target version"),
  canceled: canceled("etcdserver: request canceled"),
  /**
   * A limit that only Keelson has was reached. The text is borrowed from etcd, so that clients recognise it. The gRPC
   * code tells them to retry later.
   */
  overloaded: resourceExhausted("etcdserver: too many requests"),
  /** The next four errors exist only in Keelson. They limit the cost of one request; see `state/txn/txn-cost.ts`. */
  responseTooLarge: resourceExhausted(
    "keelson: response is too large (limit: 256 MiB, or 16 MiB with an idempotency key): " +
      "split the request, set a limit on its ranges, or omit prev_kv",
  ),
  responseExceedsMemory: resourceExhausted(
    "keelson: response is too large (limit: a tenth of the member's memory): " +
      "split the request, set a limit on its ranges, or omit prev_kv",
  ),
  scanTooLarge: resourceExhausted(
    "keelson: transaction scans too much data (limit: 2 GiB): use fewer or narrower ranges and comparisons",
  ),
  responseDropped: resourceExhausted(
    "keelson: the request was applied, but its response is too large (limit: 256 MiB, or a tenth of the member's memory): do not repeat it",
  ),
  /** The next two errors are for clients that leave too many responses unread (`byte-budget.ts`). */
  responseUnread: resourceExhausted(
    "keelson: the request was applied, but its response was dropped because too many responses are unread: do not repeat it",
  ),
  streamUnread: unavailable(
    "keelson: the stream was closed because too many responses are unread: read responses promptly, and retry",
  ),
  rangeTooLarge: resourceExhausted(
    "keelson: range requires more than half of the member's memory: read it in pages with a limit",
  ),
  /** Only Keelson has this error. */
  rangeExceedsMessage: resourceExhausted(
    "keelson: range response exceeds the maximum gRPC message size (4 GiB): set a limit and paginate",
  ),
  /** Only Keelson has this error. It is the cancel reason of a watch that was not created. */
  tooManyWatchers: resourceExhausted(
    "keelson: too many watchers (limit: 100,000 per stream, and a quarter of the member's memory in total): " +
      "cancel unused watches, or watch a prefix instead of many keys",
  ),
  /**
   * Only Keelson has this error. The login was throttled before its password was checked. `--join` recognizes the error
   * by its text.
   */
  tooManyLogins: resourceExhausted("keelson: too many failed logins of this user from this address"),
  /** Only Keelson has this error. The code makes clients try another member. */
  noDataYet: unavailable(
    "keelson: this member has not received the cluster's data yet: use another member, or wait until a leader is elected and this member has caught up",
  ),
  /** Only Keelson has this error. The code makes clients try another member. */
  fenced: unavailable(
    "keelson: this member is fenced, because its data differs from that of the majority: use another member, and see keelson status",
  ),
  /** Only Keelson has this error. It ends a stream that has no login. The code makes clients log in and resume. */
  authJustEnabled: unavailable("keelson: authentication was enabled: log in and watch again"),
  /** Only Keelson has this error. It ends streams; after the status Unavailable, etcd's clients reconnect and resume. */
  tokenExpired: unavailable("keelson: the token has expired: reconnect with a new one"),
  /** Only Keelson has this error. The token may be valid. */
  issuerUnreachable: unavailable(
    "keelson: cannot verify the token: this member has not been able to fetch the issuer's keys",
  ),
  /** Only Keelson has this error. */
  certificateRevoked: unauthenticated(
    'keelson: the client certificate has been revoked; issue a new one with "keelson credentials --client"',
  ),
  /** The next three errors exist only in Keelson. They concern `keelson migrate`; see `state/migration.ts`. */
  movingIn: failedPrecondition(
    "keelson: this cluster is being filled by keelson migrate, and takes writes after the cut-over",
  ),
  moveOutOfStep: failedPrecondition(
    "keelson: a client or another keelson migrate process has modified this cluster during the migration",
  ),
  badMove: invalidArgument("keelson: the migration data is invalid"),
  /** The next five errors exist only in Keelson. They concern standby clusters; see `migration/standby/README.md`. */
  standby: failedPrecondition("keelson: this cluster is a read-only standby, and its data may be stale"),
  standbyCopying: unavailable(
    "keelson: this standby does not have a complete copy of its source; run keelson status for details",
  ),
  standbyUsers: failedPrecondition(
    "keelson: this standby copies its users and roles from its source; change them there",
  ),
  standbyPasswords: unavailable(
    "keelson: password logins are suspended until this standby has copied its source's passwords; use a certificate, or retry later. If the source has been unreachable for 30 s, log in as root over loopback",
  ),
  standbyClosed: failedPrecondition(
    "keelson: the source of this standby requires credentials; use a client certificate, or pass the standby's admin token with --token-file (default location: DATA_DIR/admin-token)",
  ),
  standbyWouldOpen: failedPrecondition(
    "keelson: a promotion would make this standby easier to read than its source; restart it with only https client URLs, --cert-file, --key-file, --trusted-ca-file and --client-cert-auth. If the source has no users, enabling authentication on the standby also suffices",
  ),
  authRequired: failedPrecondition(
    "keelson: authentication cannot be disabled, because the member runs with --secure",
  ),
  /** Only Keelson has this error. The cluster has not reached the feature level that a request needs. */
  olderMembers: failedPrecondition(
    "keelson: this operation requires that all members are connected and run a release that supports it",
  ),
  /** The next three errors exist only in Keelson. They concern named records; see `state/database/named-records.ts`. */
  recordChanged: aborted("keelson: the record was modified concurrently: read it again and retry"),
  recordTooLarge: invalidArgument("keelson: the name or the content is too long"),
  tooManyRecords: failedPrecondition(
    "keelson: the maximum number of records of this type has been reached: remove some first",
  ),
  /** The following errors exist only in Keelson. They concern protected prefixes, named moments and rollbacks. */
  protectedPrefix: failedPrecondition(
    "keelson: the range reaches a protected prefix; to delete it, send keelson-confirm",
  ),
  momentExists: alreadyExists("keelson: a moment with this name exists"),
  momentNotFound: notFound("keelson: moment not found"),
  momentLost: failedPrecondition(
    "keelson: this moment was dropped because moments used more than a tenth of the database quota",
  ),
  keyChanged: aborted("keelson: the key was modified concurrently"),
  rollbackNotFound: notFound(
    "keelson: no rollback is pending: the value has already been kept, rolled back or replaced",
  ),
  /** Only Keelson has this error. An idempotency key was used again for a different request. */
  idempotencyKeyReused: invalidArgument("keelson: the idempotency key was used for another request"),
  tooManyIdempotencyKeys: unavailable("keelson: too many idempotency keys are stored"),
  /** The next three errors exist only in Keelson. They concern managed mode; see `member/managed`. */
  notManaged: failedPrecondition(
    "keelson: managed mode is not active on this member: start all members with --peers and the same --cluster-size",
  ),
  wouldRejoin: failedPrecondition(
    "keelson: the cluster is in managed mode, so the removed member would rejoin",
  ),
  badClusterSize: invalidArgument("keelson: the cluster size must be a whole number from 1 to 15"),
  /** Only Keelson has this error; see {@link QuotaError}. etcd's clients do not retry after this code. */
  quotaExceeded: resourceExhausted("keelson: quota exceeded"),
  deadlineExceeded: deadlineExceeded("etcdserver: context deadline exceeded"),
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

/** Resolves with false after an expected error, such as a timeout without a quorum. */
export async function succeeds(work: Promise<unknown>): Promise<boolean> {
  try {
    await work;
    return true;
  } catch (error) {
    if (error instanceof StoreError) return false;
    throw error;
  }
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

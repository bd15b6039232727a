/** Decides when a gRPC request is sent again. One that may have taken effect is repeated only if that does no harm. */
import { GrpcCode, type RefusalName, refusals, StoreError } from "../base/errors";
import type { MethodName } from "./methods";

/** Methods that may be sent twice without harm. */
const repeatable: ReadonlySet<MethodName> = new Set<MethodName>([
  "range",
  "rangeStream",
  "watch",
  "leaseKeepAlive",
  "leaseTimeToLive",
  "leaseLeases",
  "memberList",
  "status",
  "hash",
  "hashKV",
  "snapshot",
  "authenticate",
  "authStatus",
  "userGet",
  "userList",
  "roleGet",
  "roleList",
  "moveIn",
]);
const retryFirstMs = 25;
const retryLongestMs = 500;
/** Users and roles may keep changing, and each change can invalidate the new token too. */
const loginsMax = 3;

/** The token is too old, or authentication was enabled after the client had found it off. */
export const staleLoginTexts: readonly string[] = [
  refusals.invalidAuthToken.text,
  refusals.userEmpty.text,
  refusals.authOldRevision.text,
  // etcd 3.4's text for `authOldRevision`.
  "auth: revision in header is old",
];

/** Whether `error` is one of the server errors in `names`. Errors are compared by their message. */
export function wasRefused(error: unknown, ...names: readonly RefusalName[]): boolean {
  return error instanceof StoreError && names.some((name) => refusals[name].text === error.message);
}

export function isRepeatable(name: MethodName): boolean {
  return repeatable.has(name);
}

/** The server has rejected the request without running it, so any method may be sent again after a new login. */
export function needsNewLogin(error: unknown, earlierLogins: number): boolean {
  return error instanceof StoreError && staleLoginTexts.includes(error.message) && earlierLogins < loginsMax;
}

/** This member cannot serve the request, but another one may. */
function needsOtherMember(name: MethodName, error: unknown): boolean {
  return wasRefused(error, "notSupportedForLearner") || (name === "watch" && wasRefused(error, "noLeader"));
}

/** The outage may pass, and a second request cannot repeat the effect of the first. */
function isSafeAfterOutage(name: MethodName, error: unknown): boolean {
  const isOutage = error instanceof StoreError && error.code === GrpcCode.unavailable;
  return isOutage && (error.definite || isRepeatable(name));
}

interface Alternatives {
  /** The caller wants retries until its timeout, even at the same endpoint. */
  readonly waitsForServer: boolean;
  readonly hasUntriedEndpoint: boolean;
}

/** For a request that has failed on an open connection. */
export function maySendAgain(
  name: MethodName,
  error: unknown,
  { waitsForServer, hasUntriedEndpoint }: Alternatives,
): boolean {
  if (needsOtherMember(name, error)) return hasUntriedEndpoint;
  return isSafeAfterOutage(name, error) && (waitsForServer || hasUntriedEndpoint);
}

export function retryDelayMs(earlierFailures: number): number {
  return Math.min(retryFirstMs * 2 ** earlierFailures, retryLongestMs);
}

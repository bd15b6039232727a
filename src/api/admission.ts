/**
 * Decides for all APIs whether a call may reach its service, by the rules in the method table. The checks run in etcd's
 * order (E4): learner, client version, leader, permission. Before them all, the member must have the cluster's data.
 */
import { refuse } from "../base/errors";
import { waitIn } from "../base/trace";
import type { Call } from "./call";
import { type Caller, type Credentials, nobody, unauthenticated } from "./caller";
import type { Identification, MemberView } from "./member-view";
import type { BoundMethod, BoundMethods, Rules } from "./methods";
import type { GrpcObserver } from "./observer";

/** The metadata of an RPC that the checks need. */
export interface ClientMetadata {
  /** The value of the `client-api-version` header. */
  readonly version: string | undefined;
  readonly versionIsUtf8: boolean;
  /** `hasleader`: the client wants an error if this member knows no leader. */
  readonly hasLeader: boolean;
}

/** The default when the member has no authentication: every caller is anonymous. */
const everybody: Identification = { enabled: false, identify: () => nobody, settle: () => undefined };

const loneVoter: MemberView = { leaderKnown: () => true, isLearner: () => false };

export class Admission {
  readonly callers: Identification;

  constructor(
    readonly member: MemberView = loneVoter,
    readonly observer: Pick<GrpcObserver, "clientRequest"> = {},
  ) {
    this.callers = member.callers ?? everybody;
  }

  /**
   * A token may have been issued by a log entry that this member has not applied yet. In that case, returns a promise
   * that resolves when the member has caught up. Await it before calling {@link callerOf}.
   */
  settle(credentials: Credentials): Promise<void> | undefined {
    return this.callers.enabled ? this.callers.settle(credentials) : undefined;
  }

  /** Identifies the caller. While authentication is off, all tokens except a standby's admin token are ignored. */
  callerOf(credentials: Credentials, from?: Pick<Call, "remote">): Caller {
    const { token, certificate } = credentials;
    const admin = token === undefined ? undefined : this.member.standbyAdminOf?.(token);
    if (admin !== undefined) return admin;
    return this.callers.enabled
      ? this.callers.identify(credentials, from)
      : unauthenticated(certificate?.commonName);
  }

  /** Throws if the RPC must be refused. `serializable` is true for a RangeRequest that has this flag set. */
  admitRpc(
    { method, kind }: BoundMethod,
    caller: Caller,
    client: ClientMetadata,
    serializable: boolean,
  ): void {
    this.checkData(method);
    this.#judgeLearner(method, serializable);
    if (!client.versionIsUtf8) throw refuse("invalidClientAPIVersion");
    this.observer.clientRequest?.(kind, client.version);
    if (client.hasLeader && !this.member.leaderKnown()) throw refuse("noLeader");
    this.#judgeCaller(method, caller);
  }

  /** Checks a call that has no gRPC metadata, and throws if it is refused. */
  admit(rules: Rules, caller: Caller, serializable = false): void {
    this.checkData(rules);
    this.#judgeLearner(rules, serializable);
    this.#judgeCaller(rules, caller);
  }

  /**
   * Admits a change again, on state that is known to be current: a member that is behind may not know yet that
   * authentication is on, or that the caller has lost a role. Await this right before the change, after the request
   * has been read. Returns undefined for calls that do not require root: their writes are authorized when they are
   * applied.
   */
  confirm(
    rules: Rules,
    call: Pick<Call, "caller" | "trace">,
    withoutQuorum = false,
  ): Promise<void> | undefined {
    if (rules.permission !== "root") return undefined;
    const current = this.member.awaitCurrentState?.(withoutQuorum);
    return current && waitIn("consensus", call, current).then(() => this.#judgeCaller(rules, call.caller));
  }

  /** Throws if the member has not received the cluster's data or is fenced, unless the rules allow that. */
  checkData(rules?: Rules): void {
    if (rules?.withoutData === true) return;
    if (this.member.hasData?.() === false) throw refuse("noDataYet");
    if (this.member.isFenced?.() === true && rules?.whenFenced !== true) throw refuse("fenced");
  }

  /** Throws if the caller of a download has lost its login or the role for it, or if a login has become necessary. */
  checkAgain({ permission }: Pick<Rules, "permission">, caller: Caller): void {
    const { member } = this;
    const refusal = member.refusal?.(caller, "user") ?? member.refusal?.(caller, permission);
    if (refusal !== undefined) throw refusal;
  }

  #judgeLearner({ learner }: Rules, serializable: boolean): void {
    if (learner === "serve" || !this.member.isLearner()) return;
    if (learner !== "serializable" || !serializable) throw refuse("notSupportedForLearner");
  }

  /**
   * Checks the permission that the method requires. Permissions on keys are checked later, by the services.
   */
  #judgeCaller({ permission }: Rules, caller: Caller): void {
    const refusal = this.member.refusal?.(caller, permission);
    if (refusal !== undefined) throw refusal;
  }
}

/** Wraps the RPCs that require root, so that {@link Admission.confirm} runs before their handlers. */
export function withConfirmation(methods: BoundMethods, admission: Admission): BoundMethods {
  const confirming = (bound: BoundMethod): BoundMethod => {
    const { method } = bound;
    if (method.permission !== "root") return bound;
    const confirm = async (call: Call): Promise<void> => {
      await admission.confirm(method, call, method.worksWithoutQuorum);
      if (call.canceled) throw refuse("canceled");
    };
    if (bound.kind === "unary")
      return {
        method,
        kind: "unary",
        handle: (request, call) => confirm(call).then(() => bound.handle(request, call)),
      };
    return {
      method,
      kind: "stream",
      handle: (stream, call) => confirm(call).then(() => bound.handle(stream, call)),
    };
  };
  return new Map([...methods].map(([path, bound]) => [path, confirming(bound)]));
}

import type { Message } from "@bufbuild/protobuf";
import type { StoreError } from "../base/errors";
import type { Call } from "./call";
import type { Caller, Credentials } from "./caller";
import type { Method, Permission } from "./methods";

/** Finds out who makes a call. */
export interface Identification {
  /** False while authentication is off: everybody may do everything then, and nobody needs to be identified. */
  readonly enabled: boolean;
  /** `from` is for the audit log. */
  identify(credentials: Credentials, from?: Pick<Call, "remote">): Caller;
  /**
   * Call this before {@link identify}. If this member has not yet applied the login that issued the token, it returns a
   * promise, which must be awaited. Otherwise it returns undefined.
   */
  settle(credentials: Credentials): Promise<void> | undefined;
}

/** What the APIs need to know about the member to decide whether to admit a call. */
export interface MemberView {
  /**
   * False if there is no leader, or if this member is a follower blocked by a full disk. Calls that require a leader
   * (`hasleader` metadata) then fail.
   */
  leaderKnown(): boolean;
  /** False until a new member has received the cluster's data. Without this method, the member has it. */
  hasData?(): boolean;
  /** True if the data differs from that of the majority. */
  isFenced?(): boolean;
  /** True while this member is a learner. Learners serve only a few methods. */
  isLearner(): boolean;
  /**
   * Resolves when the users and roles are known to be current, and rejects if that cannot be confirmed. With
   * `withoutQuorum`, a member that has no leader or a full disk resolves without the confirmation.
   */
  awaitCurrentState?(withoutQuorum: boolean): Promise<void>;
  /** Identifies callers by their credentials. Without this field, every caller is anonymous. */
  readonly callers?: Identification;
  /** The caller with this token, if it is the admin token of a standby that accepts it for RPCs. */
  standbyAdminOf?(token: string): Caller | undefined;
  /** Reports an RPC that failed authentication or a permission check. */
  denied?(method: Method, call: Call, error: StoreError, request: Message | undefined): void;
  /** Returns an error if the caller lacks the permission. Without this method, everything is allowed. */
  refusal?(caller: Caller, permission: Permission): StoreError | undefined;
}

import type { Message } from "@bufbuild/protobuf";
import type { StoreError } from "../errors";
import type { Call } from "./call";
import type { Caller, Credentials } from "./caller";
import type { Method, Permission } from "./methods";

/** Finds out who makes a call. */
export interface Identification {
  /** False while authentication is off: everybody may do everything then, and nobody needs to be identified. */
  readonly enabled: boolean;
  identify(credentials: Credentials): Caller;
  /**
   * Returns a promise to await before {@link identify} if this member may not have applied the token's login
   * yet. Otherwise returns undefined.
   */
  settle(credentials: Credentials): Promise<void> | undefined;
}

/** What admission needs to know about the member. */
export interface MemberView {
  /** False without a leader, or while a full disk blocks this follower. Calls with `hasleader` then fail. */
  leaderKnown(): boolean;
  /** True while this member is a learner. Learners serve only a few methods. */
  isLearner(): boolean;
  /** Identifies callers by their credentials. If absent, every caller is anonymous. */
  readonly callers?: Identification;
  /** Reports an RPC that failed authentication or a permission check. */
  denied?(method: Method, call: Call, error: StoreError, request: Message | undefined): void;
  /** Returns an error if the caller lacks the permission. If absent, everything is allowed. */
  refusal?(caller: Caller, permission: Permission): StoreError | undefined;
}

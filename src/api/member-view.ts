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
  /** What has to be awaited before {@link identify} knows these credentials. Undefined almost always. */
  settle(credentials: Credentials): Promise<void> | undefined;
}

/** What admission needs to know about the member. */
export interface MemberView {
  /** False while this member knows no leader. Calls with `hasleader` are refused then. */
  leaderKnown(): boolean;
  /** True while this member is a learner. Learners serve only a few methods. */
  isLearner(): boolean;
  /** Absent where there are no users. */
  readonly callers?: Identification;
  /** Reports an RPC that failed authentication or a permission check. */
  denied?(method: Method, call: Call, error: StoreError, request: Message | undefined): void;
  /** Returns an error if the caller lacks the permission. Absent where there are no users. */
  refusal?(caller: Caller, permission: Permission): StoreError | undefined;
}

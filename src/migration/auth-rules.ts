/**
 * Decides what a running migration does with the users and roles that it has read from the source. It reads them before
 * it copies the keys, and again for the cut-over. `auth-copier.ts` gathers the facts and acts.
 */
import type { AuthContents } from "../state/auth/auth-table";
import { refusalOf } from "./discard-rules";
import { accessChanges, frozenAccessLoss } from "./kept-auth";
import { changedAfterChecks } from "./target";

export const missingLogin =
  "--to: the target will require authentication once the users are copied; pass a user of the source with the root role as --to-user";

/** Each of these facts costs a request or a snapshot, so it is read only when a rule asks for it. */
export interface TargetAuthFacts {
  /** Whether the target requires authentication. etcd 3.4 does not report that. */
  readonly targetStatus: "enabled" | "disabled" | "etcd 3.4";
  /** The target's users and roles. */
  readonly target: AuthContents;
  readonly targetAuthRevision: number;
}

export interface AuthFacts extends Partial<TargetAuthFacts> {
  readonly source: AuthContents;
  /** The source's users and roles that were last copied to the target. Undefined until the first decision of this run. */
  readonly copied: AuthContents | undefined;
  /** The source is a frozen etcd 3.4 or 3.5, on which any client can change users and roles. */
  readonly isSourceUnguarded: boolean;
  /** This run has a login or a certificate for the target. */
  readonly hasCredentials: boolean;
  /**
   * The target's auth revision before the checks, or after this run last copied users. Initially undefined in a first
   * migration.
   */
  readonly expectedAuthRevision: number | undefined;
  /** The codes that the user has passed with `--discard`. */
  readonly discards: readonly string[] | undefined;
}

export type AuthPlan =
  /** Nothing is written. The caller passes `copied` to the next decision, or fails the run if `refusal` is set. */
  | {
      readonly kind: "keep";
      readonly copied: AuthContents | undefined;
      readonly refusal?: string | undefined;
    }
  /** Replaces the target's users and roles. The root user in `keepsRootOf` is preserved, now and in later copies. */
  | { readonly kind: "replace"; readonly keepsRootOf: AuthContents | undefined };

/** After "need", the caller reads that fact and asks again. */
export type AuthDecision = AuthPlan | { readonly kind: "need"; readonly fact: keyof TargetAuthFacts };

const need = (fact: keyof TargetAuthFacts): AuthDecision => ({ kind: "need", fact });

/** The first rule that applies decides. */
export function planAuth(facts: AuthFacts): AuthDecision {
  return distrustUnguardedSource(facts) ?? skipUnchanged(facts) ?? skipEqualEtcd34(facts) ?? replace(facts);
}

/**
 * The target keeps the users and roles copied before the freeze, possibly by an earlier run. If the source's differ,
 * the operator must confirm with `--discard`.
 */
function distrustUnguardedSource(facts: AuthFacts): AuthDecision | undefined {
  if (!facts.isSourceUnguarded) return undefined;
  // No source has auth revision 0, so the next copy compares again.
  const copied = facts.copied ?? (facts.target && { ...facts.target, revision: 0n });
  if (copied === undefined) return need("target");
  return { kind: "keep", copied, refusal: refusalOf(frozenAccessLoss(copied, facts.source), facts.discards) };
}

/** An etcd 3.4 source reports no auth revision, so its users are read again although they may not have changed. */
function skipUnchanged({ source, copied }: AuthFacts): AuthDecision | undefined {
  return Bun.deepEquals(source, copied) ? { kind: "keep", copied } : undefined;
}

/**
 * etcd 3.4 cannot import users. Skip the copy if it already has the same ones, as it may when migrating back to the
 * original cluster.
 */
function skipEqualEtcd34({ targetStatus, target, source }: AuthFacts): AuthDecision | undefined {
  if (targetStatus === undefined) return need("targetStatus");
  if (targetStatus !== "etcd 3.4") return undefined;
  if (target === undefined) return need("target");
  return accessChanges(target, source).length === 0 ? { kind: "keep", copied: source } : undefined;
}

function replace(facts: AuthFacts): AuthDecision {
  // Authentication stays enabled on the target even if the source has it disabled (`kept-auth.ts`). This is decided at
  // the first copy, because later the target's setting may have come from the source.
  const hasOwnAuthentication = facts.copied === undefined && facts.targetStatus === "enabled";
  const keepsRoot = hasOwnAuthentication && !facts.source.enabled;
  if (keepsRoot && facts.target === undefined) return need("target");
  const keepsRootOf = keepsRoot ? facts.target : undefined;
  return refuseLockOut(facts) ?? protectClientChanges(facts) ?? { kind: "replace", keepsRootOf };
}

/** Without credentials, the run could not continue once it has enabled authentication on the target. */
function refuseLockOut({ source, hasCredentials, copied }: AuthFacts): AuthDecision | undefined {
  return source.enabled && !hasCredentials ? { kind: "keep", copied, refusal: missingLogin } : undefined;
}

/** An unexpected auth revision means that a client has changed the target's users or roles. A copy would undo that. */
function protectClientChanges({
  expectedAuthRevision,
  targetAuthRevision,
  copied,
}: AuthFacts): AuthDecision | undefined {
  if (expectedAuthRevision === undefined) return undefined;
  if (targetAuthRevision === undefined) return need("targetAuthRevision");
  if (targetAuthRevision === expectedAuthRevision) return undefined;
  return { kind: "keep", copied, refusal: changedAfterChecks };
}

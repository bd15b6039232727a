/** Decides whether the installer restarts the member, how long it waits for it, and what the result means. */
import type { Readiness } from "../running-member";

export interface ChangeFacts {
  /** How the member is running before the installation. */
  readonly member: "service" | "started by hand" | "stopped";
  readonly movesData: boolean;
  /** Whether an interrupted run has saved its settings. */
  readonly wasInterrupted: boolean;
  /** Whether the plan installs the executable, the user, a copy or a unit file. */
  readonly hasPreparations: boolean;
  readonly changesSettings: boolean;
}

export interface ServiceChanges {
  /** Whether the settings must be saved for a retry, because stopping the process or moving its data would lose them. */
  readonly takesOver: boolean;
  readonly writesSettings: boolean;
  /** A service is outdated if a file or a variable that it reads at its start has changed since then. */
  readonly start: "always" | "if outdated";
}

export function serviceChangesOf(facts: ChangeFacts): ServiceChanges {
  const isService = facts.member === "service";
  const takesOver =
    !isService && (facts.member === "started by hand" || facts.movesData || facts.wasInterrupted);
  // The step that writes the environment file also deletes the saved settings, so it must run whenever they are saved.
  const writesSettings = facts.changesSettings || takesOver;
  const isUntouched = isService && !facts.hasPreparations && !writesSettings;
  return { takesOver, writesSettings, start: isUntouched ? "if outdated" : "always" };
}

export interface StopFacts {
  readonly stopsMember: boolean;
  readonly hasData: boolean;
  /** With --force, the operator accepts downtime. */
  readonly isForced: boolean;
  /** Whether the new settings use managed mode (--peers). */
  readonly isManaged: boolean;
  /** Whether the new settings turn TLS between the members on or off. */
  readonly changesPeerTls: boolean;
}

export type StopRule =
  | { readonly kind: "no check" }
  | { readonly kind: "ask the cluster" }
  | { readonly kind: "refused"; readonly reason: string };

/** Decides which check is required before the member is stopped, so that the cluster does not lose quorum. */
export function stopRuleOf(facts: StopFacts): StopRule {
  // A member without data does not serve yet.
  if (!facts.stopsMember || !facts.hasData || facts.isForced) return { kind: "no check" };
  // The cluster may tolerate the stop, but the member could not rejoin it.
  if (facts.isManaged && facts.changesPeerTls)
    return { kind: "refused", reason: "Members with and without TLS cannot reach each other" };
  return { kind: "ask the cluster" };
}

export interface StartFacts {
  /** A member is "waiting" for its peers, or "blocked" by something on its own machine. */
  readonly state: Readiness["state"];
  /** Whether the cluster was asked before the restart, and answered that the member was safe to stop. */
  readonly wasSafeToStop: boolean;
}

const startTimeoutMs = 600_000;
/** The shorter timeout for a member that was not confirmed safe to stop. Its peers may be down or not installed yet. */
const peersTimeoutMs = 10_000;
const blockedTimeoutMs = 45_000;

/**
 * Decides whether to keep waiting for the member to be in sync. On "fail", the installer rolls back if a member was
 * running before.
 */
export function decideWait(
  { state, wasSafeToStop }: StartFacts,
  waitedMs: number,
): "wait" | "stop waiting" | "fail" {
  if (state === "blocked") return waitedMs > blockedTimeoutMs ? "fail" : "wait";
  const timeoutMs = state === "waiting" && !wasSafeToStop ? peersTimeoutMs : startTimeoutMs;
  return waitedMs > timeoutMs ? "stop waiting" : "wait";
}

/** Whether the wait ends with an error. The member is left running, because it may only be slow, or its peers may be down. */
export function isOverdue({ state, wasSafeToStop }: StartFacts): boolean {
  return state === "unreachable" || (wasSafeToStop && state !== "in sync");
}

export interface OutcomeFacts {
  readonly inSync: boolean;
  /** Whether the member had data before the installation. */
  readonly hasData: boolean;
  readonly isForced: boolean;
}

const notInSyncExitCode = 3;

/**
 * The exit code of a run without an error. A script must not continue with the next machine while this member is out of
 * sync. But a new member may need that machine to form a cluster, and --force accepts the downtime.
 */
export function exitCodeOf({ inSync, hasData, isForced }: OutcomeFacts): number {
  return inSync || !hasData || isForced ? 0 : notInSyncExitCode;
}

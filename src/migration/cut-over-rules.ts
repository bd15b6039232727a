/**
 * Decides when a migration cuts over, and whether a failed one unfreezes the source. `live-migration.ts`
 * carries out the decisions.
 *
 * A migration follows the source in rounds. A round reads the source's revision and applies the writes up to it. The
 * cut-over compares both clusters for the last time. Clients cannot write meanwhile, so it must be short: a freeze
 * makes the source reject their writes. With `--freeze-source=false`, the operator stops them instead.
 */

/** Without a freeze, the cut-over waits until the source has had no writes for this long. */
export const quietMs = 2_000;
/** If a round takes longer than this, the backlog of writes may be too large for a short cut-over. */
const roundMsMax = 2_000;
/** The source is frozen once a rehearsal of the cut-over takes less than this, or after `rehearsalsMax` of them. */
const rehearsalMs = 500;
const rehearsalsMax = 4;

export interface RoundFacts {
  readonly startedAtMs: number;
  readonly endedAtMs: number;
  /** The initial copy of the data (the bulk) has been compared with the source. */
  readonly hasCompared: boolean;
  readonly isFrozen: boolean;
}

/** What must be done before the target counts as caught up. If there is nothing, {@link nextStep} decides. */
export function remainingPreparation(facts: RoundFacts): "anotherRound" | "compareBulk" | undefined {
  if (facts.endedAtMs > facts.startedAtMs + roundMsMax) return "anotherRound";
  // Compare the initial copy before the operator is asked to stop the clients. If the source is frozen, clients are
  // already blocked, so compare only at the cut-over.
  if (!facts.hasCompared && !facts.isFrozen) return "compareBulk";
  return undefined;
}

/** A rehearsal does the work of the cut-over while the source still accepts writes, so that little of it is left. */
export interface Rehearsal {
  readonly durationMs: number;
  /** False if the source had advanced and could not hash the target's revision. */
  readonly hasCompared: boolean;
}

export interface CutOverFacts {
  /** The operator has asked for the cut-over. */
  readonly isToldToCutOver: boolean;
  /** False if the user has passed `--freeze-source=false`. */
  readonly freezesSource: boolean;
  /** This run or an earlier one has frozen the source. */
  readonly isFrozen: boolean;
  /** The rehearsals since the data was copied. */
  readonly rehearsals: readonly Rehearsal[];
  readonly roundStartedAtMs: number;
  /** When the last write was applied, or the watch was opened if there has been none. */
  readonly changedAtMs: number;
}

export type Step = "follow" | "rehearse" | "freeze" | "awaitQuiet" | "cutOver";

/** What a migration that has caught up does before its next round. */
export function nextStep(facts: CutOverFacts): Step {
  // Only the operator knows when the clients can be moved.
  if (!facts.isToldToCutOver) return "follow";
  // The round after a freeze has applied the source's last write.
  if (facts.isFrozen) return "cutOver";
  if (facts.freezesSource) return isRehearsed(facts.rehearsals) ? "freeze" : "rehearse";
  // Without a freeze, a pause in the writes is the only sign that the clients have stopped.
  return facts.roundStartedAtMs >= facts.changedAtMs + quietMs ? "cutOver" : "awaitQuiet";
}

/** A short rehearsal predicts a short freeze. A busy source may never allow one, so the attempts are limited. */
function isRehearsed(rehearsals: readonly Rehearsal[]): boolean {
  const wasShort = rehearsals.some(({ hasCompared, durationMs }) => hasCompared && durationMs < rehearsalMs);
  return wasShort || rehearsals.length >= rehearsalsMax;
}

export interface FailureFacts {
  readonly isFrozen: boolean;
  /** The source was already frozen when this run started. */
  readonly wasFrozen: boolean;
  /** This run has asked the target to end the migration. That may have taken effect although the request failed. */
  readonly isFinishing: boolean;
  /** Another run has taken over the target. */
  readonly isSuperseded: boolean;
}

/**
 * A failed run undoes its own freeze, so that the clients can continue. But if an earlier run, this one or a later one
 * may have cut over, the source stays frozen, because both clusters could otherwise accept writes.
 *
 * On etcd 3.4 and 3.5, the caller also keeps the freeze if users or roles have changed during it, because the next run
 * would trust those changes.
 */
export function mayUnfreeze({ isFrozen, wasFrozen, isFinishing, isSuperseded }: FailureFacts): boolean {
  const mayHaveCutOver = wasFrozen || isFinishing || isSuperseded;
  return isFrozen && !mayHaveCutOver;
}

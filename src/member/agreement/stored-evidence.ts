/**
 * What this member knows about its stored state. Asks the leader for a comparison when that evidence is due, reports
 * it as the condition `stored-state`, and fences the member if it differs from a majority of the voters.
 */
import { type Static, Type } from "@sinclair/typebox";
import {
  type Condition,
  type Conditions,
  failed,
  notChecked,
  overdue,
  verified,
} from "../../base/domain/condition";
import { storedComparisonLevel } from "../../base/feature-level";
import { noMember } from "../../base/ids";
import type { StateMachine } from "../../state/state-machine";
import type { ComparisonBounds } from "../options";
import type { FromMember, Uses } from "../parts";
import { oneOf } from "../requests/peer-json";
import { json, noBody, peerMethod } from "../requests/peer-method";
import type { Fence } from "./fence";
import type { StoredScans } from "./stored-scans";

const VerdictShape = Type.Object({
  /** A difference is "unconfirmed" until a second comparison has found it too. */
  outcome: oneOf("equal", "unconfirmed", "differs", "no-majority"),
  /** The tables and kinds that differ. */
  parts: Type.Array(Type.String()),
});
export type StoredVerdict = Static<typeof VerdictShape>;

export const compareStoredMethod = peerMethod("compare-stored", noBody, noBody, 5_000);
export const storedVerdictMethod = peerMethod("stored-verdict", json(VerdictShape), noBody, 5_000);

export const defaultComparisonBounds: ComparisonBounds = {
  delayMs: 3_000,
  intervalMs: 3_600_000,
  overdueMs: 3 * 3_600_000,
  sliceRows: 250,
};

const overdueScans = 4;
const overdueMsMax = 48 * 3_600_000;
const name = "stored-state";

interface EvidenceParts extends Uses<"view" | "clock"> {
  readonly member: FromMember<"id" | "calls">;
  readonly state: Pick<StateMachine, "cluster" | "featureLevel" | "database">;
  readonly fence: Pick<Fence, "reason" | "raise">;
  readonly conditions: Conditions;
  readonly scans: Pick<StoredScans, "longestMs" | "database">;
  readonly bounds: ComparisonBounds;
}

export class StoredEvidence {
  #verdict: StoredVerdict | undefined;
  /** When the last final verdict arrived or, without one, since when a comparison has been possible. */
  #sinceMs = 0;
  #dueAtMs = 0;
  /** The database that the evidence is about. A snapshot or a restore replaces it. */
  #database: unknown;

  constructor(private readonly parts: EvidenceParts) {
    this.#reset();
    parts.member.calls.answer(storedVerdictMethod, (verdict) => this.#accept(verdict));
    parts.conditions.add(() => this.#condition());
  }

  /** Must be called every second. */
  check(): void {
    const { member, state, view, clock, fence, bounds } = this.parts;
    if (fence.reason !== undefined) return;
    if (this.#database !== state.database || this.#whyRuledOut() !== undefined) return this.#reset();
    if (clock.monotonicMs() < this.#dueAtMs || view.leader === noMember) return;
    this.#dueAtMs = clock.monotonicMs() + bounds.delayMs;
    void Promise.allSettled([member.calls.callLeader(compareStoredMethod, undefined)]);
  }

  #reset(): void {
    const { state, clock, bounds } = this.parts;
    this.#database = state.database;
    this.#verdict = undefined;
    this.#sinceMs = clock.monotonicMs();
    this.#dueAtMs = this.#sinceMs + bounds.delayMs;
  }

  #accept(verdict: StoredVerdict): void {
    const { state, clock, fence, scans, bounds } = this.parts;
    // The member may have restarted or installed a snapshot while the leader waited for the others.
    if (fence.reason !== undefined || (verdict.outcome === "equal" && scans.database !== state.database))
      return;
    this.#database = state.database;
    if (verdict.outcome === "unconfirmed") {
      if (this.#verdict?.outcome !== "no-majority") this.#verdict = verdict;
      this.#dueAtMs = clock.monotonicMs() + bounds.delayMs;
      return;
    }
    this.#verdict = verdict;
    this.#sinceMs = clock.monotonicMs();
    this.#dueAtMs = this.#sinceMs + bounds.intervalMs;
    if (verdict.outcome === "differs") fence.raise(differenceIn(verdict.parts));
  }

  #whyRuledOut(): string | undefined {
    const { member, state } = this.parts;
    if (state.cluster.configuration().voters.every((id) => id === member.id))
      return "There is no other voter to compare the stored state with.";
    if (state.featureLevel >= storedComparisonLevel) return undefined;
    return "The stored state is compared once this member has caught up with a leader.";
  }

  #condition(): Condition {
    const { clock, fence, scans, bounds } = this.parts;
    const { outcome, parts = [] } = this.#verdict ?? {};
    if (outcome === "differs")
      return failed(
        name,
        `The stored state differs from that of a majority of the voters in: ${parts.join(", ")}.`,
      );
    if (fence.reason !== undefined)
      return notChecked(name, "The stored state of a fenced member is not compared.");
    const ruledOut = this.#whyRuledOut();
    if (ruledOut !== undefined) return notChecked(name, ruledOut);
    if (outcome === "no-majority") {
      const remedy =
        "Start any voter that is down. If all are running, keep their data directories and restore a backup.";
      return failed(
        name,
        `The stored state differs between voters, and no majority agrees, in: ${parts.join(", ")}.`,
        remedy,
      );
    }
    const ageMs = clock.monotonicMs() - this.#sinceMs;
    if (ageMs > Math.min(bounds.overdueMs + overdueScans * scans.longestMs, overdueMsMax)) {
      const remedy = "Check that the member is in sync. The leader's log says why a member was skipped.";
      return overdue(
        name,
        "The comparison of the stored state is overdue.",
        outcome === "equal" ? ageMs : undefined,
        remedy,
      );
    }
    if (outcome === "equal")
      return verified(name, "The stored state matches that of a majority of the voters.", ageMs);
    return notChecked(
      name,
      outcome === undefined
        ? "The stored state has not been compared yet."
        : "The stored state is being compared again after a mismatch.",
    );
  }
}

/** The reason for a fence. */
export function differenceIn(parts: readonly string[]): string {
  return `its stored state differs from that of a majority of the voters in: ${parts.join(", ")}`;
}

/** Decides when an old copy of a disk may start in the random network: only when R18 promises that it does no harm. */
import type { LogIndex, MemberId } from "../../base/ids";
import { decodeConfigurationChange } from "../configuration-change";
import type { Receipt } from "../types";
import type { SimulatedMember, SimulatedState } from "./simulated-member";

/**
 * - "restored": the copy replaces the original.
 * - "old-machine": both run, and a message reaches either.
 * - "all-restored": when the faults end, every member is replaced by a copy. Writes are lost, so only progress is checked.
 */
export type CopyScenario = "none" | "restored" | "old-machine" | "all-restored";

/** With fewer voters, the copy would be half of them or more. */
export const votersMin: Record<CopyScenario, number> = {
  none: 1,
  restored: 2,
  "old-machine": 3,
  "all-restored": 1,
};

export class History {
  readonly #states: SimulatedState[] = [];

  /** Call this with each state that a member reaches. */
  note(state: SimulatedState): void {
    this.#states[state.applied] ??= state;
  }

  /** Whether every other member that could form a majority with the copy has a receipt that the copy lacks. */
  covers(copy: SimulatedMember, members: Iterable<SimulatedMember>): boolean {
    const voters = this.#votersSince(copy.durableState.applied);
    for (const entry of copy.disk.entries) {
      const change = entry.kind === "configuration" ? decodeConfigurationChange(entry.data) : undefined;
      if (change?.type === "add-voter" && entry.index > copy.durableState.applied)
        voters.add(change.memberId);
    }
    // A removed voter may not know of its removal. The copy would vote for it, unless its log is older.
    const former = this.#votersSince(0);
    const counts = (other: SimulatedMember) =>
      voters.has(other.id) || (former.has(other.id) && !hasOlderLog(other, copy));
    const others = [...members].filter((other) => other.id !== copy.id && counts(other));
    return others.length > 0 && others.every((other) => lacks(copy, this.#receiptAt(other, copy.id)));
  }

  #votersSince(index: LogIndex): Set<MemberId> {
    return new Set(this.#states.slice(index).flatMap(({ configuration }) => configuration.voters));
  }

  /** The receipt that `member` has applied, and would apply again after a crash. */
  #receiptAt(member: SimulatedMember, id: MemberId): Receipt | undefined {
    const durable = Math.max(member.disk.hardState.commit, member.durableState.applied);
    return this.#states[member.running ? Math.min(durable, member.state.applied) : durable]?.receipts.get(id);
  }
}

export function lacks({ disk }: SimulatedMember, receipt: Receipt | undefined): boolean {
  return (
    receipt !== undefined && receipt.index > disk.start.index && disk.term(receipt.index) !== receipt.term
  );
}

function hasOlderLog({ mirror }: SimulatedMember, { disk }: SimulatedMember): boolean {
  const [term, copyTerm] = [mirror.term(mirror.lastIndex)!, disk.term(disk.lastIndex)!];
  return term === copyTerm ? mirror.lastIndex < disk.lastIndex : term < copyTerm;
}

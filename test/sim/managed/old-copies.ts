/** Knows when the cluster must recognize an old copy of a volume, from the committed log and the disks. */
import type { LogIndex, MemberId } from "../../../src/base/ids";
import { endsBefore } from "../../../src/member/membership/receipts";
import { receiptsKind } from "../../../src/state/receipts-record";
import type { ManagedJudge } from "./judge";
import type { Machine, VolumeImage } from "./machine";

export class OldCopies {
  readonly #records: { readonly index: LogIndex; readonly text: string }[] = [];

  constructor(
    private readonly judge: ManagedJudge,
    private readonly machines: readonly Machine[],
  ) {}

  recorded(index: LogIndex, text: string): void {
    this.#records.push({ index, text });
  }

  /** A copy of a sole voter needs no election, so no receipt can stop it. `bootstrap/managed/foreign-peers.ts` handles that case. */
  mayBeSoleVoter({ durableCommit }: VolumeImage): boolean {
    return durableCommit < this.judge.soleVoterUntilIndex;
  }

  /** The condition of the guarantee: every other voter has stored a receipt that the copy lacks. */
  isCovered(machine: Machine, { last }: VolumeImage): boolean {
    const { judge } = this;
    if (last === undefined || judge.members.get(last.id)?.isLearner !== false) return false;
    const end = { index: last.lastIndex, term: last.lastTerm };
    // A voter that has not learned of its removal can still be asked for a vote.
    const mayVote = ({ note }: Machine) => note.member !== undefined && !("retired" in note);
    return this.machines
      .filter((other) => other !== machine && (judge.idAt(other) !== undefined || mayVote(other)))
      .every((other) => endsBefore(end, this.#receiptAt(other.durableCommit, last.id)));
  }

  #receiptAt(commit: LogIndex, id: MemberId) {
    const record = this.#records.findLast(({ index }) => index <= commit);
    return (
      record && receiptsKind.codec.decode(record.text).find(({ memberId }) => BigInt(`0x${memberId}`) === id)
    );
  }
}

/** Knows when the cluster must recognize an old copy of a volume, from the committed log and the disks. */
import type { LogIndex, MemberId } from "../../../src/base/ids";
import { endsBefore } from "../../../src/member/membership/receipts";
import type { PeerMessage } from "../../../src/member/requests/peer-message";
import { receiptsKind } from "../../../src/state/receipts-record";
import type { SimulatedHost } from "../host";
import { claim } from "../violation";
import type { ManagedJudge } from "./judge";
import type { Machine, VolumeImage } from "./machine";

export class OldCopies {
  readonly #records: { readonly index: LogIndex; readonly text: string }[] = [];
  /** The hosts that have an old copy which the guarantee covers, with the id in that copy. */
  readonly #started = new Map<SimulatedHost, MemberId>();

  constructor(
    private readonly judge: ManagedJudge,
    private readonly machines: readonly Machine[],
  ) {}

  recorded(index: LogIndex, text: string): void {
    this.#records.push({ index, text });
  }

  started({ host }: Machine, { last }: VolumeImage): void {
    this.#started.set(host, last!.id);
  }

  /** R18: an old copy confirms no read and acknowledges no entry. Of two voters, it may catch up after an election. */
  checkMessage(host: SimulatedHost, message: PeerMessage): void {
    if (this.judge.voters < 3) this.#started.clear();
    const counts =
      message.kind === "heartbeat-answer" || (message.kind === "append-answer" && message.accepted);
    claim(
      !counts || this.#started.get(host) !== message.from,
      () => `R18: the old copy on ${host.name} takes part: it sends ${message.kind}`,
    );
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

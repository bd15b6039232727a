/** The other members and their peer URLs, to which the transport connects. */
import { type MemberId, noMember } from "../../base/ids";
import type { StateMachine } from "../../state/state-machine";
import type { JoinPlan } from "./join-plan";
import type { PeerMessage } from "../requests/peer-message";
import type { PeerAddress } from "../ports";

/** The maximum number of connected peers that are not in this member's configuration yet. */
const unknownMax = 32;

/** Messages that leaders and candidates send. Only these are accepted from peers outside the known configuration. */
const acceptedFromUnknown: ReadonlySet<PeerMessage["kind"]> = new Set([
  "pre-vote",
  "vote",
  "append",
  "heartbeat",
  "snapshot",
  "timeout-now",
  "propose-refused",
  "read-index-answer",
  "call-answer",
]);

/**
 * Lists the peers to connect to. Normally these are the members of the applied configuration. In two cases there are
 * more:
 *
 * A joining member replays old configurations first. Meanwhile it also connects to the members that existed when it was
 * added (`JoinPlan`).
 *
 * A member that was down for a long time may find that all others have been replaced. So while it knows no leader, it
 * accepts connections from unknown peers. Anyone who knows the cluster id can connect this way, so unknown peers are
 * dropped as soon as a known member leads.
 */
export class PeerDirectory {
  readonly #unknown = new Map<MemberId, PeerAddress>();
  readonly #moved = new Map<MemberId, { readonly from: string | undefined; readonly to: PeerAddress }>();

  constructor(
    private readonly self: MemberId,
    private readonly state: StateMachine,
    private readonly joining: JoinPlan | undefined,
    private readonly forcedIndex = 0,
  ) {}

  /**
   * Called when a peer outside the known configuration connects. It is added only while no leader is known.
   * Returns true if it was added.
   */
  introduce(member: PeerAddress, leader: MemberId): boolean {
    const { id } = member;
    // A single member is about to lead. Its unknown callers are a matter for `bootstrap/lost-history.ts`.
    if (leader !== noMember || this.addresses().length === 0) return false;
    if (id === this.self || this.#unknown.has(id) || this.state.cluster.isRemoved(id)) return false;
    if (this.#unknown.size >= unknownMax || this.addresses().some((known) => known.id === id)) return false;
    this.#unknown.set(id, member);
    return true;
  }

  /** Forgets all unknown peers if the new leader is a known member. Returns true if any peer was forgotten. */
  leaderChanged(leader: MemberId): boolean {
    if (leader === noMember || this.#unknown.size === 0 || this.#unknown.has(leader)) return false;
    this.#unknown.clear();
    return true;
  }

  /** Whether a message of this kind is accepted from its sender. */
  accepts({ from, kind }: Pick<PeerMessage, "from" | "kind">): boolean {
    return !this.#unknown.has(from) || acceptedFromUnknown.has(kind);
  }

  isUnknown(id: MemberId): boolean {
    return this.#unknown.has(id);
  }

  /** Uses another address for a member, until its registered one changes. */
  move(to: PeerAddress): void {
    this.#moved.set(to.id, { from: this.#registered(to.id), to });
  }

  /** Uses the registered address again. */
  cancelMove(id: MemberId): void {
    this.#moved.delete(id);
  }

  moved(): PeerAddress[] {
    for (const [id, { from }] of this.#moved) if (from !== this.#registered(id)) this.#moved.delete(id);
    return [...this.#moved.values()].map(({ to }) => to);
  }

  #registered(id: MemberId): string | undefined {
    const member = this.state.cluster.members().find(({ ID }) => ID === id);
    return member?.peerURLs.join();
  }

  addresses(): PeerAddress[] {
    // The peers of a forced copy would disconnect its original.
    if (this.state.appliedIndex < this.forcedIndex) return [];
    const members = this.state.cluster.members();
    const addresses = new Map<MemberId, PeerAddress>();
    for (const { ID: id, peerURLs: peerUrls } of members) addresses.set(id, { id, peerUrls });
    for (const address of this.moved()) addresses.set(address.id, address);
    for (const id of this.#unknown.keys()) {
      if (addresses.has(id) || this.state.cluster.isRemoved(id)) this.#unknown.delete(id);
    }
    const seeds = addresses.has(this.self) ? [] : (this.joining?.members ?? []);
    for (const address of [...seeds, ...this.#unknown.values()]) {
      const { id } = address;
      if (!addresses.has(id) && !this.state.cluster.isRemoved(id)) addresses.set(id, address);
    }
    addresses.delete(this.self);
    return [...addresses.values()];
  }
}

/**
 * Moves leadership to the fit voter with the highest `--leader-priority`. A follower with a priority above 0 offers
 * itself to the leader, which decides. While all priorities are 0, no message is sent.
 */
import { type Static, Type } from "@sinclair/typebox";
import { messageOf, StoreError } from "../../base/errors";
import { hexId, type LogIndex, type MemberId, noMember, type Term } from "../../base/ids";
import type { Uses } from "../parts";
import { PeerCallError } from "../requests/peer-calls";
import { PeerJsonError } from "../requests/peer-json";
import { type Codec, json, noBody, peerMethod } from "../requests/peer-method";
import { Candidacy, type Condition } from "./candidacy";
import type { LeaderTransfer } from "./leader-transfer";

/** How long a member must be fit before it gets leadership. The other periods are multiples of it. */
export const stableMsDefault = 10_000;
const abstainFactor = 30;
const holdFactor = 60;
/** The wait doubles with each leadership that a member has lost, until it has lost none for `forgetFactor`. */
const backOffFactorMax = 64;
const forgetFactor = 180;

const hexText: Codec<MemberId> = {
  encode: (id) => Buffer.from(hexId(id)),
  decode: (body) => BigInt(`0x${Buffer.from(body).toString()}`),
};
/** The call by which a follower asks the leader for a transfer. */
export const moveLeaderMethod = peerMethod("move-leader", hexText, noBody);
const OfferShape = Type.Object({
  priority: Type.Integer(),
  isFit: Type.Boolean(),
  /** The number of voters that the member is connected to, itself included. */
  reaches: Type.Integer(),
});
export const offerMethod = peerMethod(
  "leader-offer",
  json(OfferShape),
  json(Type.Object({ priority: Type.Integer() })),
);
export const holdMethod = peerMethod("leader-hold", json(Type.Object({ term: Type.Integer() })), noBody);

/** A member that outranks the leader repeats its offer every second, so this tolerates two lost ones. */
const offerFreshMs = 3_500;
/** Other members repeat it rarely. It only counts when the leader steps down. */
const reminderMs = 10_000;
const offerValidMs = 2.5 * reminderMs;
const holdAttempts = 3;

export interface PriorityTransfer {
  readonly to: MemberId;
  readonly name: string;
  readonly reason: string;
}

interface LeaderPriorityParts extends Uses<"self" | "raft" | "peers" | "clock" | "calls"> {
  readonly priority: number;
  readonly stableMs: number;
  readonly electionTimeoutMs: number;
  readonly leaderTransfer: LeaderTransfer;
  readonly condition: () => Condition;
  /** Whether managed mode wants leadership to stay. */
  readonly isPaused: () => boolean;
  readonly nameOf: (id: MemberId) => string;
  readonly report: (level: "info" | "warn", message: string, fields: Record<string, unknown>) => void;
}

type Offer = Static<typeof OfferShape> & { readonly atMs: number };

export class LeaderPriority {
  /** The transfers that this process has caused, and the latest of them. */
  transfers = 0;
  latest: PriorityTransfer | undefined;
  readonly #candidacy: Candidacy;
  readonly #listeners = new Set<(transfer: PriorityTransfer) => void>();
  readonly #offers = new Map<MemberId, Offer>();
  /** Since when each member could have taken over, in this term. */
  #eligibleSinceMs = new Map<MemberId, number>();
  readonly #losses = new Map<MemberId, { readonly count: number; readonly atMs: number }>();
  /** The last offer of this member that a leader has answered. */
  #answered: { term: Term; isFit: boolean; leaderPriority: number; atMs: number } | undefined;
  #hold: { readonly term: Term; readonly untilMs: number } | undefined;
  #lastLeader = noMember;
  #term: Term = 0;
  /** The commit index at the last two checks. A follower that has the older one is in sync. */
  #commits: readonly [LogIndex, LogIndex] = [0, 0];
  #isMoving = false;

  constructor(private readonly parts: LeaderPriorityParts) {
    this.#candidacy = new Candidacy(abstainFactor * parts.stableMs);
    const { calls, clock, priority } = parts;
    calls.answer(offerMethod, (offer, from) => {
      this.#offers.set(from, { ...offer, atMs: clock.monotonicMs() });
      return { priority };
    });
    calls.answer(holdMethod, ({ term }) => this.#holdIn(term));
    parts.leaderTransfer.preferenceOf = (id, match) => {
      const offer = this.#offerOf(id, offerValidMs);
      return offer?.isFit === true && match >= this.#commits[0] ? offer.priority : 0;
    };
  }

  /** Calls `listener` after each transfer, on one member of the cluster. */
  onTransfer(listener: (transfer: PriorityTransfer) => void): void {
    this.#listeners.add(listener);
  }

  /**
   * Transfers leadership to `to` for an operator. Resolves when this member sees that `to` leads. Refusals: `notLeader` if this
   * member does not lead, `badLeaderTransferee` if `to` is no voter, and etcd's timeout error if the transfer
   * took too long.
   *
   * An operator's choice takes precedence: priorities do not count for a while, or until the next election.
   */
  moveForOperator(to: MemberId): Promise<void> {
    const moved = this.parts.leaderTransfer.transferTo(to);
    if (this.parts.priority === 0 && this.#offers.size === 0) return moved;
    return moved.then(() => void this.#announceHold(to));
  }

  /** Must be called every second. */
  check(): void {
    const { self, raft, clock, priority, condition } = this.parts;
    const { role, leader, term, commit } = raft.briefStatus();
    this.#commits = [this.#commits[1], commit];
    if (this.#isMoving) return;
    this.#noteLeader(leader);
    if (priority === 0 && this.#offers.size === 0) return;
    const nowMs = clock.monotonicMs();
    for (const id of this.#offers.keys())
      if (this.#offerOf(id, offerValidMs) === undefined) this.#offers.delete(id);
    if (term !== this.#term || leader === noMember) this.#eligibleSinceMs.clear();
    this.#term = term;
    const isFit = priority > 0 && this.#candidacy.isFit(condition(), nowMs);
    if (role === "leader") return this.#chooseSuccessor();
    if (priority === 0 || leader === noMember || leader === self) return;
    void this.#offer(leader, term, isFit);
  }

  #noteLeader(leader: MemberId): void {
    const lost = this.#lastLeader;
    if (leader === noMember || leader === lost) return;
    this.#lastLeader = leader;
    if (lost === noMember) return;
    this.#losses.set(lost, { count: this.#lossesOf(lost) + 1, atMs: this.parts.clock.monotonicMs() });
  }

  #lossesOf(id: MemberId): number {
    const { clock, stableMs } = this.parts;
    for (const [other, { atMs }] of this.#losses)
      if (clock.monotonicMs() - atMs >= forgetFactor * stableMs) this.#losses.delete(other);
    return this.#losses.get(id)?.count ?? 0;
  }

  #offerOf(id: MemberId, ageMsMax: number): Offer | undefined {
    const offer = this.#offers.get(id);
    return offer !== undefined && this.parts.clock.monotonicMs() - offer.atMs < ageMsMax ? offer : undefined;
  }

  #reaches(): number {
    const { self, raft, peers } = this.parts;
    const { voters } = raft.briefStatus().configuration;
    return voters.filter((id) => id === self || peers.activeSinceMs(id) !== undefined).length;
  }

  async #offer(leader: MemberId, term: Term, isFit: boolean): Promise<void> {
    const { calls, clock, priority, electionTimeoutMs } = this.parts;
    const last = this.#answered;
    const atMs = clock.monotonicMs();
    const isKnown = last?.term === term && last.isFit === isFit && atMs - last.atMs < reminderMs;
    if (isKnown && priority <= last.leaderPriority) return;
    const offer = { priority, isFit, reaches: this.#reaches() };
    await failureOf(async () => {
      const answer = await calls.call(leader, offerMethod, offer, electionTimeoutMs);
      this.#answered = { term, isFit, leaderPriority: answer.priority, atMs };
    });
  }

  #chooseSuccessor(): void {
    const { raft, priority } = this.parts;
    const { progress, transferee } = raft.status();
    const reaches = this.#reaches();
    const eligible = progress.flatMap(({ id, learner, match }) => {
      const offer = this.#offerOf(id, offerFreshMs);
      if (offer === undefined || learner || offer.priority <= priority) return [];
      return offer.isFit && offer.reaches >= reaches && match >= this.#commits[0] ? [{ id, offer }] : [];
    });
    this.#noteEligible(eligible.map(({ id }) => id));
    // Lower priorities wait for the highest one, which saves a transfer, unless that one is backing off.
    const ranked = eligible.toSorted((a, b) => b.offer.priority - a.offer.priority);
    const next = ranked.find(({ id }) => this.#isDue(id) || this.#lossesOf(id) <= 1);
    if (next === undefined || !this.#isDue(next.id) || transferee !== noMember) return;
    void this.#move(next.id, next.offer.priority);
  }

  #noteEligible(ids: readonly MemberId[]): void {
    const nowMs = this.parts.clock.monotonicMs();
    this.#eligibleSinceMs = new Map(ids.map((id) => [id, this.#eligibleSinceMs.get(id) ?? nowMs]));
  }

  #isDue(id: MemberId): boolean {
    const { clock, stableMs, isPaused } = this.parts;
    const nowMs = clock.monotonicMs();
    if (isPaused() || (this.#hold?.term === this.#term && nowMs < this.#hold.untilMs)) return false;
    // The first loss is free, because every restart of the preferred member is one.
    const factor = Math.min(backOffFactorMax, 2 ** Math.max(0, this.#lossesOf(id) - 1));
    return nowMs - (this.#eligibleSinceMs.get(id) ?? nowMs) >= factor * stableMs;
  }

  async #move(to: MemberId, priority: number): Promise<void> {
    const { priority: leaderPriority, leaderTransfer, nameOf, report } = this.parts;
    const [name, from] = [nameOf(to), nameOf(this.#lastLeader)];
    const reason = `its leader priority is ${priority}, while ${from} has ${leaderPriority}`;
    this.#isMoving = true;
    const error = await failureOf(() => leaderTransfer.transferTo(to));
    this.#isMoving = false;
    this.#eligibleSinceMs.clear();
    // If `to` does not lead at the next check, that counts as a loss: it has failed to take over, or given up at once.
    this.#lastLeader = to;
    if (error !== undefined)
      return report("warn", "leader priority: transfer failed", { to: name, reason, error });
    report("info", "leader priority: leadership transferred", { from, to: name, reason });
    this.transfers++;
    this.latest = { to, name, reason };
    for (const listener of this.#listeners) listener(this.latest);
  }

  #holdIn(term: Term): void {
    const { clock, stableMs } = this.parts;
    if (term < (this.#hold?.term ?? 0)) return;
    this.#hold = { term, untilMs: clock.monotonicMs() + holdFactor * stableMs };
  }

  async #announceHold(leader: MemberId): Promise<void> {
    const { raft, calls, electionTimeoutMs, stableMs, report } = this.parts;
    const { term } = raft.briefStatus();
    report("info", "leader priority: suspended after a manual transfer", {
      seconds: (holdFactor * stableMs) / 1_000,
    });
    const call = () => calls.call(leader, holdMethod, { term }, electionTimeoutMs);
    for (let attempt = 0; attempt < holdAttempts; attempt++)
      if ((await failureOf(call)) === undefined) return;
  }
}

/** Resolves with the message of an expected error, such as a timeout, and with undefined after success. */
async function failureOf(work: () => Promise<unknown>): Promise<string | undefined> {
  try {
    await work();
    return undefined;
  } catch (error) {
    if (error instanceof StoreError || error instanceof PeerCallError || error instanceof PeerJsonError)
      return messageOf(error);
    throw error;
  }
}

/**
 * Decides whether the cluster can spare a member. Removals, repairs, promotions and the check before a restart all ask
 * here. A member with a hung or emptied disk answers calls and lags by nothing while no client writes, so the guard
 * commits an entry of its own, and counts only the voters that have synced it.
 */
import { type Static, Type } from "@sinclair/typebox";
import { isMajority, majorityOf } from "../../base/domain/majority";
import { StoreError } from "../../base/errors";
import { hex16, type MemberId, noMember } from "../../base/ids";
import { plural } from "../../base/text/format";
import type { Member as MemberRecord } from "../../proto/gen/etcd/rpc_pb";
import type { Command } from "../../proto/gen/keelson/command_pb";
import type { FromMember, Uses } from "../parts";
import { PeerCallError } from "../requests/peer-calls";
import { HexId } from "../requests/peer-json";
import { json, peerMethod } from "../requests/peer-method";
import { diskIdleMethod } from "./replication-check";

/** These fields are also part of a member's status. */
const EvidenceShape = Type.Object({
  leader: Type.Optional(Type.String()),
  term: Type.Number(),
  applied: Type.Number(),
  persisted: Type.Number(),
  /** By id, for each member that it reaches. */
  roundTripsMs: Type.Record(Type.String(), Type.Number()),
  isFenced: Type.Optional(Type.Boolean()),
  isDamaged: Type.Optional(Type.Boolean()),
  hasLostData: Type.Optional(Type.Boolean()),
  isDiskFull: Type.Optional(Type.Boolean()),
  stall: Type.Optional(Type.Object({ cause: Type.String() })),
});
export type Evidence = Readonly<Static<typeof EvidenceShape>>;

/** The request lists the members that it should try to reach. */
export const evidenceMethod = peerMethod("voter-evidence", json(Type.Array(HexId)), json(EvidenceShape));

export interface Witness<Report extends Evidence = Evidence> {
  /** As 16 hexadecimal digits. */
  readonly id: string;
  readonly name: string;
  /** Undefined if the member has not responded. */
  readonly report: Report | undefined;
}

/** The guard's entry, or a later one. */
export interface Mark {
  readonly term: number;
  readonly index: number;
}

export interface Roll {
  readonly mark: Mark;
  /** If false, nothing can be spared, and the reports only explain why. */
  readonly isCommitted: boolean;
  readonly members: readonly Witness[];
  /** The members that are not learners. */
  readonly voters: readonly Witness[];
}

/** Why `staying` would be no quorum of `total` voters, by default of themselves. Undefined if they would be one. */
export type QuorumCheck = (staying: readonly MemberRecord[], total?: number) => string | undefined;

/** Any user may ask whether a member can be stopped, so the entries that this causes are limited. */
const intervalMs = 100;
const retryMs = 50;

/** Every release applies this as a refusal, because no member has this id. */
const noOperation: Command["operation"] = {
  case: "updateMember",
  value: { $typeName: "keelson.UpdateMember", memberId: noMember, peerUrls: [] },
};

function syncObstacle(report: Evidence | undefined, mark: Mark): string | undefined {
  if (report === undefined) return "is unreachable";
  if (report.isFenced === true) return "is fenced because its data differs";
  if (report.hasLostData === true) return "has lost its data files";
  if (report.stall !== undefined) return `has stalled writes (${report.stall.cause})`;
  if (report.leader === undefined || report.term !== mark.term) return "is not following the current leader";
  return lagOf(report.persisted, mark);
}

function lagOf(index: number, mark: Mark): string | undefined {
  return index < mark.index ? `is lagging by ${plural(mark.index - index, "entry", "entries")}` : undefined;
}

/**
 * Why a voter does not count towards the quorum. It must have synced the guard's entry. To win an election, it must also
 * reach `needed` of the `staying` voters that have synced it, counting itself, or all of them if there are fewer.
 */
export function obstacleOf(
  { id, report }: Witness,
  staying: readonly Witness[],
  mark: Mark,
  needed = Infinity,
): string | undefined {
  const own = syncObstacle(report, mark);
  if (own !== undefined) return own;
  const able = staying.filter((other) => syncObstacle(other.report, mark) === undefined);
  const cut = able.filter((other) => other.id !== id && !(other.id in report!.roundTripsMs));
  if (cut.length === 0 || able.length - cut.length >= needed) return undefined;
  return `has no connection to ${cut[0]!.name}`;
}

/**
 * A voter with a full disk may still sync the guard's entry, but clients can write only while a majority has space
 * (`member/space/shortage.ts`). So it counts only if they cannot write anyway: a restart or a replacement may then be the remedy.
 */
export function spaceObstacleOf(voter: Witness, voters: readonly Witness[], mark: Mark): string | undefined {
  const isFull = ({ report }: Witness) => report?.isDiskFull === true;
  const withSpace = voters.filter((one) => !isFull(one) && syncObstacle(one.report, mark) === undefined);
  return isFull(voter) && isMajority(withSpace.length, voters.length) ? "has a full disk" : undefined;
}

export function quorumCheckOf(roll: Roll | undefined): QuorumCheck {
  return (records, total = records.length) => {
    if (!isMajority(records.length, total)) return "too few voting members would remain";
    if (roll === undefined) return "there is no leader";
    const staying = records.map(
      (record) => roll.members.find(({ id }) => id === hex16(record.ID)) ?? witnessOf(record, undefined),
    );
    const obstacles = staying.flatMap((voter) => {
      const obstacle =
        obstacleOf(voter, staying, roll.mark, majorityOf(total)) ??
        spaceObstacleOf(voter, roll.voters, roll.mark);
      return obstacle === undefined ? [] : `${voter.name} ${obstacle}`;
    });
    if (!isMajority(staying.length - obstacles.length, total)) return obstacles.sort().join(", ");
    return roll.isCommitted ? undefined : "the cluster cannot commit a write";
  };
}

/** Whether asking again could not improve the report. */
function isFinal(report: Evidence, others: readonly string[], mark: Mark): boolean {
  const { isFenced, hasLostData, persisted, applied, roundTripsMs } = report;
  if (isFenced === true || hasLostData === true) return true;
  return Math.min(persisted, applied) >= mark.index && others.every((id) => id in roundTripsMs);
}

function witnessOf({ ID, name }: MemberRecord, report: Evidence | undefined): Witness {
  return { id: hex16(ID), name: name || hex16(ID), report };
}

interface GuardParts extends Uses<"self" | "raft" | "state" | "calls" | "peers" | "clock"> {
  readonly electionTimeoutMs: number;
  readonly fence: { readonly reason: string | undefined };
  readonly member: FromMember<"pause" | "propose"> & {
    readonly health: { readonly damage: { readonly current: string | undefined } };
    readonly space: { readonly isShort: boolean };
    readonly storage: {
      readonly restartFiles: { readonly hasLostData: boolean; recheckData(): Promise<void> };
    };
  };
}

export class QuorumGuard {
  /** The roll call that has not started yet. All who ask until it starts share it. */
  #next: Promise<Roll | undefined> | undefined;
  #startedAtMs = Number.NEGATIVE_INFINITY;

  constructor(private readonly parts: GuardParts) {
    parts.calls.answer(evidenceMethod, (others) => this.#ownEvidence(others));
  }

  /**
   * Runs a decision, which must have no side effects. If it depends on the quorum, it is repeated with evidence that is
   * newer than this call.
   */
  async decide<Decision>(decision: (check: QuorumCheck) => Decision): Promise<Decision> {
    let isAsked = false;
    const first = decision(() => void (isAsked = true));
    return isAsked ? decision(quorumCheckOf(await this.rollCall())) : first;
  }

  /** Commits an entry, and asks all members for it. Undefined without a leader. */
  rollCall(): Promise<Roll | undefined> {
    const { clock, member } = this.parts;
    const delayMs = Math.max(0, this.#startedAtMs + intervalMs - clock.monotonicMs());
    return (this.#next ??= member.pause(delayMs).then(() => {
      this.#next = undefined;
      this.#startedAtMs = clock.monotonicMs();
      return this.#callRoll();
    }));
  }

  async #callRoll(): Promise<Roll | undefined> {
    const { self, raft, state, peers, member, clock, electionTimeoutMs } = this.parts;
    if (raft.briefStatus().leader === noMember) return undefined;
    const written = Promise.try(() => member.propose(noOperation));
    const isCommitted =
      (await unlessExpected(Promise.race([written, member.pause(2 * electionTimeoutMs)]))) !== undefined;
    const mark = { term: raft.briefStatus().term, index: state.appliedIndex };
    // The fastest voters have committed the entry. The others get some time, also to connect after a start.
    const endMs = clock.monotonicMs() + (isCommitted ? electionTimeoutMs : 0);
    const members = state.cluster.members();
    const connected = members.flatMap(({ ID }) =>
      ID === self || peers.activeSinceMs(ID) !== undefined ? hex16(ID) : [],
    );
    const ask = async (record: MemberRecord): Promise<Witness> => {
      const others = connected.filter((id) => id !== hex16(record.ID));
      if (others.length === connected.length) return witnessOf(record, undefined);
      for (; ; await member.pause(retryMs)) {
        const report = await this.#evidenceOf(record.ID, others);
        if (report === undefined || isFinal(report, others, mark) || clock.monotonicMs() >= endMs)
          return witnessOf(record, report);
      }
    };
    const witnesses = await Promise.all(members.map(ask));
    const voters = witnesses.filter((_, at) => !members[at]!.isLearner);
    return { mark, isCommitted, members: witnesses, voters };
  }

  #evidenceOf(id: MemberId, others: string[]): Promise<Evidence | undefined> {
    const { calls, electionTimeoutMs } = this.parts;
    return unlessExpected(calls.call(id, evidenceMethod, others, electionTimeoutMs + 500));
  }

  async #ownEvidence(others: readonly string[]): Promise<Evidence> {
    const { raft, state, fence, member, electionTimeoutMs } = this.parts;
    const { restartFiles } = member.storage;
    // A write to a deleted file is synced like any other. A call to this member itself has no timeout.
    const [isChecked, roundTripsMs] = await Promise.all([
      Promise.race([restartFiles.recheckData().then(() => true), member.pause(electionTimeoutMs)]),
      this.#roundTrips(others),
    ]);
    const { leader, term, persisted } = raft.briefStatus();
    return {
      ...(leader !== noMember && { leader: hex16(leader) }),
      term,
      applied: state.appliedIndex,
      persisted,
      roundTripsMs,
      isFenced: fence.reason !== undefined,
      hasLostData: restartFiles.hasLostData,
      ...(member.health.damage.current !== undefined && { isDamaged: true }),
      ...(member.space.isShort && { isDiskFull: true }),
      ...(isChecked !== true && { stall: { cause: "disk timeout" } }),
    };
  }

  /** A connection stays open for some time after its link has failed, so each member is called. */
  async #roundTrips(others: readonly string[]): Promise<Evidence["roundTripsMs"]> {
    const { calls, clock, electionTimeoutMs } = this.parts;
    const sentAtMs = clock.monotonicMs();
    const trips: Record<string, number> = {};
    const ping = async (id: string): Promise<void> => {
      await calls.call(BigInt(`0x${id}`), diskIdleMethod, undefined, electionTimeoutMs / 2);
      trips[id] = clock.monotonicMs() - sentAtMs;
    };
    await Promise.allSettled(others.map(ping));
    return trips;
  }
}

/** Resolves with undefined after a timeout or another expected error. */
export async function unlessExpected<Value>(work: Promise<Value>): Promise<Value | undefined> {
  try {
    return await work;
  } catch (error) {
    if (error instanceof StoreError || error instanceof PeerCallError) return undefined;
    throw error;
  }
}

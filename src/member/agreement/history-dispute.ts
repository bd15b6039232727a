/**
 * Decides who is wrong when histories differ. A member that has seen a difference compares itself with all others. It
 * fences itself if a majority of the voters differs from it and has confirmed its own history since. If no majority
 * agrees, the leader raises the CORRUPT alarm.
 */
import { type Static, Type } from "@sinclair/typebox";
import { type Condition, failed, notChecked, overdue, verified } from "../../base/domain/condition";
import { isMajority } from "../../base/domain/majority";
import { hexId, type MemberId } from "../../base/ids";
import type { Clock } from "../../base/ports";
import type { Raft } from "../../consensus/raft";
import type { HistoryMark } from "../../state/digest";
import type { StateMachine } from "../../state/state-machine";
import type { MemberOptions } from "../options";
import type { Uses } from "../parts";
import { oneOf } from "../requests/peer-json";
import { json, peerMethod } from "../requests/peer-method";
import type { Fence } from "./fence";
import type { Difference, History } from "./history";

const number = Type.Integer({ minimum: 0 });
const HistoryShape = Type.Object({
  mark: Type.Object({ index: number, entries: number, outcomes: number, anchor: number }),
  agreedIndex: number,
});
const RequestShape = Type.Object({
  history: HistoryShape,
  /** Asks the receiver to compare too. If it is behind, it cannot see the difference by itself. */
  differs: Type.Boolean(),
});
const ResponseShape = Type.Object({
  history: Type.Optional(HistoryShape),
  comparison: oneOf("same", "forked", "different", "unknown"),
  /** Whether the responder differs from the caller, and has matched a quorum since it noticed that. */
  outvotes: Type.Boolean(),
});
type Response = Static<typeof ResponseShape>;

export const compareHistoryMethod = peerMethod("compare-history", json(RequestShape), json(ResponseShape));

/** A result must be seen this many times in a row before it has consequences. */
const repetitions = 2;
/** Without a match for this many election timeouts, the condition is overdue. */
const overdueTimeouts = 15;

interface DisputeParts extends Uses<"self" | "calls" | "electionTimeoutMs"> {
  readonly state: Pick<StateMachine, "cluster">;
  readonly raft: Pick<Raft, "briefStatus">;
  readonly options: Pick<MemberOptions, "managed">;
  readonly history: History;
  readonly fence: Fence;
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly raiseCorruptAlarm: () => void;
}

export class HistoryDispute {
  #isAsked = false;
  #isRunning = false;
  /** The numbers of consecutive rounds with each result. */
  #rounds = { outvoted: 0, split: 0, unconfirmed: 0 };
  /** The time of the last match or, before the first, the time since which there is a digest to compare. */
  #dueSinceMs: number | undefined;

  constructor(private readonly parts: DisputeParts) {
    parts.calls.answer(compareHistoryMethod, (request, from) => this.#answer(request, from));
  }

  #answer(request: Static<typeof RequestShape>, from: MemberId): Response {
    const { history, fence } = this.parts;
    if (history.own === undefined || fence.reason !== undefined)
      return { comparison: "unknown", outvotes: false };
    this.#isAsked ||= request.differs;
    const comparison = history.compare(from, request.history);
    const outvotes = history.differences.has(from) && comparison !== "same" && history.isConfirmed();
    return { history: history.own, comparison, outvotes };
  }

  /** Must be called several times a second. It sends nothing unless a member has seen a difference. */
  check(): void {
    const { history, fence, clock } = this.parts;
    if (history.own === undefined || fence.reason !== undefined || this.#isRunning) return;
    this.#dueSinceMs = this.#agreedAtMs ?? this.#dueSinceMs ?? clock.monotonicMs();
    if (history.differences.size === 0) this.#rounds = { outvoted: 0, split: 0, unconfirmed: 0 };
    if (history.differences.size === 0 && !this.#isAsked) return;
    this.#isAsked = false;
    this.#isRunning = true;
    void this.#round().finally(() => (this.#isRunning = false));
  }

  async #round(): Promise<void> {
    const { self, raft, history, fence, raiseCorruptAlarm } = this.parts;
    const { voters, learners } = raft.briefStatus().configuration;
    const responses = await Promise.all([...voters, ...learners].map((id) => this.#ask(id)));
    const against = voters.flatMap(
      (id, at) => (responses[at]?.outvotes && history.differences.get(id)) || [],
    );
    const marks = voters.map((id, at) => (id === self ? history.own : responses[at]?.history)?.mark);
    const rounds = this.#rounds;
    rounds.outvoted = isMajority(against.length, voters.length) ? rounds.outvoted + 1 : 0;
    rounds.split = isSplit(marks) ? rounds.split + 1 : 0;
    rounds.unconfirmed = history.isConfirmed() ? 0 : rounds.unconfirmed + 1;
    if (rounds.outvoted >= repetitions) fence.raise(reasonOf(against[0]!));
    else if (rounds.split >= repetitions) raiseCorruptAlarm();
  }

  /** Resolves with undefined if there is no response, which is never counted as a difference. */
  async #ask(id: MemberId): Promise<Response | undefined> {
    const { self, calls, history, electionTimeoutMs } = this.parts;
    if (id === self) return undefined;
    const request = { history: history.own!, differs: history.differences.has(id) };
    const response = await calls
      .call(id, compareHistoryMethod, request, electionTimeoutMs)
      .catch(() => undefined);
    if (response?.history === undefined) return undefined;
    history.record(id, request.history.mark.index, response.comparison);
    history.compare(id, response.history);
    return response;
  }

  get #agreedAtMs(): number | undefined {
    const { history } = this.parts;
    return history.isConfirmed() ? history.agreedAtMs : undefined;
  }

  condition(): Condition {
    const { self, state, options, history, fence, clock, electionTimeoutMs } = this.parts;
    const name = "history";
    if (fence.reason !== undefined) {
      const replacement =
        options.managed === undefined
          ? `Keep a copy of its data directory, remove it (keelson ctl member remove ${hexId(self)}), and start it with an empty --data-dir and --join.`
          : "Managed mode replaces it and keeps its data in a set-aside directory.";
      return failed(
        name,
        `Fenced: ${fence.reason}.`,
        `It may hold the only copy of some writes. ${replacement}`,
      );
    }
    const members = state.cluster.members();
    if (members.length === 1)
      return notChecked(name, "There is no other member to compare the history with.");
    if (history.own === undefined)
      return notChecked(name, "The history is compared once this member has caught up with a leader.");
    if (this.#rounds.unconfirmed >= repetitions && !history.isConfirmed()) {
      const others = members.filter(({ ID }) => history.differences.has(ID));
      return failed(
        name,
        `The history differs from that of ${others.map((one) => one.name || hexId(one.ID)).join(", ")}, and no majority has confirmed it.`,
        "Start all members, so that a majority can decide. If none agrees, force a recovery from the member with the correct data, or restore a backup.",
      );
    }
    const nowMs = clock.monotonicMs();
    const agreedAtMs = this.#agreedAtMs;
    const ageMs = nowMs - (agreedAtMs ?? this.#dueSinceMs ?? nowMs);
    if (ageMs > overdueTimeouts * electionTimeoutMs)
      return overdue(name, "The history has not been compared with the other members recently.");
    return agreedAtMs === undefined
      ? notChecked(name, "The history is being compared with a quorum's.")
      : verified(name, "The applied entries and their outcomes match a quorum's.", ageMs);
  }
}

/** Whether no majority agrees. Members that differ accept no writes, so all of them soon reach the same index. */
function isSplit(marks: readonly (HistoryMark | undefined)[]): boolean {
  if (marks.some((mark) => mark === undefined || mark.index !== marks[0]!.index)) return false;
  const groups = Map.groupBy(marks, (mark) => `${mark!.entries} ${mark!.outcomes}`);
  return groups.size > 1 && groups.values().every(({ length }) => !isMajority(length, marks.length));
}

function reasonOf({ kind, index }: Difference): string {
  return kind === "forked"
    ? `its log up to entry ${index} differs from the majority's, as it does after volumes were rolled back`
    : `it applied an entry up to ${index} with another outcome than the majority`;
}

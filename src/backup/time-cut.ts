/**
 * Finds where a point in time cuts the archived log: before the first write with a later timestamp. That is only right
 * if the clocks were, so the entries after the cut are searched for signs of a clock jump.
 */
import type { Revision } from "../base/ids";
import { toleranceMs } from "../member/log-clock";
import type { Command } from "../proto/gen/keelson/command_pb";
import {
  type ClockJump,
  clockJumpsKind,
  storedClockJumps,
  uncertainRevisions,
  type UncertainRevisions,
} from "../state/history/clock-jumps";
import { receiptsKind } from "../state/receipts-record";
import type { StateMachine } from "../state/state-machine";
import type { Segment } from "./segment";

/** Timestamps can be out of order by this much without a clock jump, because a proposal may wait for a leader. */
const disorderMs = 10_000;

export class TimeCut {
  /** True from the first entry that is not part of the state at `timeMs`. */
  isReached = false;
  /** The newest record of clock jumps in the entries after the cut. */
  #laterJumps: readonly ClockJump[] | undefined;
  #newestRevision: Revision = 0;
  /** The revision at the end of the last segment with a misdated write. 0 if that segment does not name it. */
  #misdatedUntil: Revision | undefined;
  #segment: Segment | undefined;
  #segmentBeganMs = 0;
  #firstLaterMs = Infinity;
  #lastMs = 0;

  constructor(readonly timeMs: number) {}

  /** Call this before the entries of each segment. */
  enter(segment: Segment): void {
    this.#segmentBeganMs = this.#segment?.untilMs ?? 0;
    this.#segment = segment;
    this.#newestRevision = Math.max(this.#newestRevision, segment.revision);
  }

  /** Call this with each command in log order. Returns whether it belongs to the state at `timeMs`. */
  includes(command: Command | undefined): boolean {
    if (command === undefined) return !this.isReached;
    const { operation } = command;
    const atMs = Number(command.proposedAtMs);
    if (isWrite(command)) {
      this.isReached ||= atMs > this.timeMs;
      if (this.isReached) this.#inspect(atMs);
    } else if (this.isReached && operation.case === "record" && operation.value.kind === clockJumpsKind.id) {
      const { value } = operation.value;
      this.#laterJumps = value === undefined ? [] : clockJumpsKind.codec.decode(value);
    }
    return !this.isReached;
  }

  /** Releases before 0.3.0 record no clock jumps. This finds them by the contradictions that they leave. */
  #inspect(atMs: number): void {
    const { untilMs, revision } = this.#segment!;
    if (this.#firstLaterMs === Infinity) this.#firstLaterMs = atMs;
    const setBackMs = this.#lastMs - atMs;
    this.#lastMs = atMs;
    const wasAhead = setBackMs > disorderMs && this.#firstLaterMs - setBackMs <= this.timeMs;
    const isAfterItsSegment = revision !== 0 && atMs > untilMs + disorderMs;
    const wasArchivedInTime = revision !== 0 && untilMs < this.timeMs && atMs > untilMs + toleranceMs;
    if (wasAhead || wasArchivedInTime || (isAfterItsSegment && this.#segmentBeganMs <= this.timeMs))
      this.#misdatedUntil = revision;
  }

  /** Call this at the end, with the state at the cut. Returns undefined if that state is certain. */
  uncertainty(
    state: Pick<StateMachine, "namedRecords" | "revision" | "timeMs" | "times">,
  ): UncertainRevisions | undefined {
    const { timeMs } = this;
    const { revision } = state;
    if (this.#misdatedUntil !== undefined) return { from: revision, until: this.#misdatedUntil };
    // The backup was taken by a clock that was behind, and has later writes than its time says.
    if (state.timeMs > timeMs + disorderMs)
      return { from: state.times.revisionAt(timeMs) ?? 1, until: revision };
    const jumps = this.#laterJumps ?? storedClockJumps(state.namedRecords);
    const uncertain = uncertainRevisions(jumps, timeMs, revision, this.#newestRevision);
    // While log time may be ahead of the wall clock, the archive may not reach as far as its times say.
    const isOpen = jumps.some(
      ({ end, offsetMs, fromMs }) => end === undefined && offsetMs <= 0 && fromMs <= timeMs,
    );
    return uncertain ?? (isOpen ? { from: revision, until: revision } : undefined);
  }
}

/** False for a member's bookkeeping. A starting member proposes that before it has checked its clock. */
function isWrite({ operation }: Command): boolean {
  if (operation.case === "record")
    return ![clockJumpsKind.id, receiptsKind.id].includes(operation.value.kind);
  return operation.case !== "publishMember" && operation.case !== "clusterVersion";
}

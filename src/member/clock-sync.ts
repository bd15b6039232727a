/**
 * Decides when log time is set, so that one wrong clock does not move it. A follower takes the leader's log time. The
 * leader compares its log time with the voters' wall clocks. Until a majority has confirmed it in the term, the leader
 * records its times as uncertain. Members ask each other only after a leader change, and while there is a disagreement.
 */
import { Type } from "@sinclair/typebox";
import { isMajority, majorityOf } from "../base/domain/majority";
import type { BriefStatus } from "../consensus/raft";
import { type MemberId, noMember } from "../base/ids";
import { idempotencyRetentionMs } from "../base/limits";
import type { Command } from "../proto/gen/keelson/command_pb";
import {
  type ClockJump,
  clockJumpsKind,
  clockJumpsName,
  storedClockJumps,
} from "../state/history/clock-jumps";
import { type LogClock, toleranceMs } from "./log-clock";
import type { FromMember, Uses } from "./parts";
import { json, noBody, peerMethod } from "./requests/peer-method";

const answerTimeoutMs = 500;
const ClocksShape = Type.Unsafe<readonly [wallMs: number, logMs: number]>(Type.Any());
export const clockMethod = peerMethod("clock", noBody, json(ClocksShape), answerTimeoutMs);
const askIntervalMs = 5_000;
/** The interval while no majority agrees on any time. Lookups by time are refused meanwhile. */
const retryIntervalMs = 1_000;
/** How long a jump must last before log time follows it. Members on one host share a clock, so a majority waits too. */
const majorityTimeoutMs = 60_000;
const soloTimeoutMs = 10 * 60_000;
/** A step up to this size shortens the life of stored idempotent results too little to wait for them. */
const smallStepMs = 10_000;
/** A jump this soon after log time was taken from a single clock may correct that clock, so the doubt reaches back. */
export const correctionWindowMs = 15 * 60_000;
const recordedJumpsMax = 64;

interface ClockSyncParts extends Uses<"clock" | "report"> {
  readonly member: FromMember<"id" | "view" | "state" | "calls"> & {
    readonly raft: { briefStatus(): BriefStatus };
  };
  readonly logClock: LogClock;
  /** Never rejects. */
  readonly propose: (operation: Command["operation"]) => Promise<void>;
}

/** Another member's clocks, each minus this member's log time. */
interface Reading {
  readonly wallOffsetMs: number;
  readonly logOffsetMs: number;
}

/** The leader's open disagreement with log time, and the monotonic time at which it began. */
interface OpenJump {
  readonly jump: ClockJump;
  readonly sinceMs: number;
  /** The last offset on which a majority agreed. */
  majorityOffsetMs?: number | undefined;
}

export class ClockSync {
  /** True once other members have confirmed or set this member's log time. */
  confirmed = false;
  #asked = { term: 0, atMs: -Infinity, offsetMs: 0 };
  #asking = false;
  #intervalMs = askIntervalMs;
  /** At the start of this member's term as the leader: its log time, and that of the last applied entry. */
  #led = { sinceMs: 0, loggedMs: 0 };
  /** The term in which the voters' clocks have confirmed log time. 0 after they have contradicted it. */
  #confirmedTerm = 0;
  #recordedTerm = 0;
  #proposing = false;
  /** The log time that was last taken from this member's clock alone. */
  #unconfirmedSinceMs: number | undefined;
  #open: OpenJump | undefined;
  /** Jumps that log time has followed, and that are not in the record yet. */
  #ended: ClockJump[] = [];
  /** `fromMs` of the jumps that this member has recorded as open. */
  readonly #opened = new Set<number>();
  #agreedAtMs: number;

  constructor(private readonly parts: ClockSyncParts) {
    const { member, clock, logClock } = parts;
    this.#agreedAtMs = this.#unconfirmedSinceMs = logClock.nowMs();
    member.calls.answer(clockMethod, () => [clock.wallMs(), logClock.nowMs()] as const);
  }

  /** False until the leader has compared its log time with the other clocks in this term. */
  get isChecked(): boolean {
    return this.#asked.term === this.parts.member.view.term && !this.#asking;
  }

  /** True once the leader's log time is confirmed in this term, or the replicated record says that it is uncertain. */
  get isRecorded(): boolean {
    return this.#recordedTerm === this.parts.member.view.term;
  }

  /** Call this several times per second, and when the leader changes. */
  check(): void {
    const { member, clock, logClock, report } = this.parts;
    const offsetMs = logClock.offsetMs();
    if (!member.view.isLeader) this.#open = undefined;
    if (offsetMs === 0) this.#agreedAtMs = logClock.nowMs();
    if (member.view.leader === noMember || this.#asking) return;
    if (member.view.isLeader && this.isChecked) this.#record();
    const asked = this.#asked;
    const atMs = clock.monotonicMs();
    const hasChanged = asked.term !== member.view.term || Math.abs(offsetMs - asked.offsetMs) > toleranceMs;
    const isSettled = offsetMs === 0 && this.#open === undefined;
    if (!hasChanged && (isSettled || atMs - asked.atMs < this.#intervalMs)) return;
    if (offsetMs !== 0 && asked.offsetMs === 0)
      report("warn", "the system clock differs from the cluster's time; check NTP on this host", {
        offsetMs,
      });
    if (asked.term !== member.view.term)
      this.#led = { sinceMs: logClock.nowMs(), loggedMs: member.state.timeMs };
    this.#asked = { term: member.view.term, atMs, offsetMs };
    this.#asking = true;
    this.#intervalMs = askIntervalMs;
    void (member.view.isLeader ? this.#lead() : this.#follow()).finally(() => {
      this.#asking = false;
      if (member.view.isLeader && this.isChecked) this.#record();
    });
  }

  /** Undefined if the member does not answer in time. */
  async #read(id: MemberId): Promise<Reading | undefined> {
    const { member, clock, logClock } = this.parts;
    const askedAtMs = clock.monotonicMs();
    try {
      const [wallMs, logMs] = await member.calls.call(id, clockMethod, undefined);
      const tripMs = clock.monotonicMs() - askedAtMs;
      // After a pause of this process, the answer can arrive before the timeout fires.
      if (tripMs > answerTimeoutMs) return undefined;
      const ownMs = Math.round(logClock.nowMs() - tripMs / 2);
      return { wallOffsetMs: wallMs - ownMs, logOffsetMs: logMs - ownMs };
    } catch {
      return undefined;
    }
  }

  async #follow(): Promise<void> {
    const { member, logClock } = this.parts;
    const reading = await this.#read(member.view.leader);
    if (reading === undefined || member.view.isLeader) return;
    if (!isNear(reading.logOffsetMs, 0)) logClock.step(reading.logOffsetMs);
    this.#agreedAtMs = logClock.nowMs();
    this.#confirm();
  }

  async #lead(): Promise<void> {
    const { member, clock, logClock } = this.parts;
    const { term } = member.view;
    const { voters } = member.raft.briefStatus().configuration;
    const readings = await Promise.all(voters.filter((id) => id !== member.id).map((id) => this.#read(id)));
    if (!member.view.isLeader || member.view.term !== term) return;
    const others = readings.flatMap((reading) => reading?.wallOffsetMs ?? []);
    const ownMs = logClock.offsetMs();
    const all = [ownMs, ...others];
    const quorum = Math.max(2, majorityOf(voters.length));
    const majorityMs = [0, ...all].find((one) => all.filter((other) => isNear(one, other)).length >= quorum);
    const isBacked = majorityMs === undefined ? all.some((one) => isNear(one, 0)) : majorityMs === 0;
    if (isBacked) {
      const agreeing = all.filter((one) => isNear(one, 0)).length;
      if (isMajority(agreeing, voters.length)) this.#confirmedTerm = term;
      if (this.#confirmedTerm !== term) return this.#doubt(all.filter((one) => !isNear(one, 0)));
      this.#close();
      this.#agreedAtMs = logClock.nowMs();
      if (majorityMs !== undefined) this.#confirm();
      return;
    }
    const offsetMs = majorityMs ?? ownMs;
    // Without a majority, the clock that is furthest behind may be the right one.
    const open = this.#keepOpen(offsetMs, majorityMs ?? Math.min(...all));
    open.majorityOffsetMs = majorityMs;
    const lastedMs = clock.monotonicMs() - open.sinceMs;
    const isDue =
      majorityMs === undefined
        ? lastedMs >= soloTimeoutMs && (Math.abs(offsetMs) <= smallStepMs || !this.#hasLiveResults())
        : lastedMs >= majorityTimeoutMs || (!this.confirmed && ownMs === 0);
    if (!isDue) return;
    this.#step(open.jump, offsetMs);
    if (majorityMs === undefined) this.#unconfirmedSinceMs = logClock.nowMs();
    else this.#confirm();
  }

  /** No majority agrees on any time. Log time stays as it is, but is uncertain until a majority confirms it. */
  #doubt(offsetsMs: readonly number[]): void {
    const offsetMs = offsetsMs.length === 0 ? 0 : Math.min(...offsetsMs);
    if (offsetMs !== 0 && (this.#open?.jump.offsetMs ?? 0) === 0)
      this.parts.report(
        "warn",
        "the clocks of most voting members differ from the cluster's time; check NTP",
        {
          offsetMs,
        },
      );
    this.#keepOpen(offsetMs);
    this.#intervalMs = retryIntervalMs;
  }

  /** Opens a jump, or changes the offset of the open one. Its uncertain period never shrinks. */
  #keepOpen(offsetMs: number, lowestOffsetMs = offsetMs): OpenJump {
    const before = this.#open?.jump;
    if (before === undefined || !isNear(before.offsetMs, offsetMs)) {
      const next = this.#jumpBy(lowestOffsetMs);
      const fromMs = Math.min(next.fromMs, before?.fromMs ?? Infinity);
      const fromRevision = Math.min(next.fromRevision, before?.fromRevision ?? Infinity);
      this.#open = { jump: { fromMs, fromRevision, offsetMs }, sinceMs: this.parts.clock.monotonicMs() };
    }
    this.#confirmedTerm = 0;
    return this.#open!;
  }

  /**
   * Called when the clocks agree with log time again. If they jumped back, log time was right. If the gap closed
   * gradually, either side may have drifted, so the period stays uncertain.
   */
  #close(): void {
    const { member, logClock } = this.parts;
    const open = this.#open;
    this.#open = undefined;
    if (open?.majorityOffsetMs === undefined || Math.abs(open.majorityOffsetMs) > 2 * toleranceMs) return;
    const end = { atMs: logClock.nowMs(), revision: member.state.revision };
    this.#ended.push({ ...open.jump, offsetMs: 0, end });
  }

  #confirm(): void {
    this.confirmed = true;
    this.#unconfirmedSinceMs = undefined;
  }

  #hasLiveResults(): boolean {
    const { member, logClock } = this.parts;
    return member.state.storedResults.lastMs + idempotencyRetentionMs >= logClock.nowMs();
  }

  #jumpBy(offsetMs: number): ClockJump {
    const { state } = this.parts.member;
    const { term } = this.parts.member.view;
    const setAtMs = this.#unconfirmedSinceMs ?? -Infinity;
    const isNewLeader = this.#recordedTerm !== term;
    const agreedAtMs = Math.min(this.#agreedAtMs, isNewLeader ? this.#led.sinceMs : Infinity);
    const sinceMs = agreedAtMs - setAtMs < correctionWindowMs ? setAtMs : agreedAtMs;
    const fromRevision = state.times.revisionAt(sinceMs) ?? Math.max(1, state.compactedRevision);
    // Without another clock to compare it with, this member's clock may be ahead by any amount.
    const earliestMs = offsetMs === 0 && !this.confirmed ? this.#led.loggedMs : Infinity;
    return { fromMs: Math.min(earliestMs, sinceMs + Math.min(0, offsetMs)), fromRevision, offsetMs };
  }

  #step(jump: ClockJump, byMs: number): void {
    const { member, logClock, report } = this.parts;
    const end = { atMs: logClock.nowMs() + Math.max(0, byMs), revision: member.state.revision };
    logClock.step(byMs);
    this.#agreedAtMs = logClock.nowMs();
    this.#open = undefined;
    this.#ended.push({ ...jump, offsetMs: byMs, end });
    report("warn", "adjusted the cluster's time after a persistent clock change", { offsetMs: byMs });
  }

  /** Brings the replicated record up to date. A failed proposal is repeated by the next check. */
  #record(): void {
    const { member, logClock, propose } = this.parts;
    const { namedRecords, revision } = member.state;
    const ifVersion = namedRecords.versionOf(clockJumpsKind, clockJumpsName);
    const hasNews = this.#open !== undefined || this.#ended.length > 0;
    if (this.#proposing) return;
    if (ifVersion === 0 && !hasNews) return void (this.#recordedTerm = member.view.term);
    const stored = storedClockJumps(namedRecords);
    this.#ended = this.#ended.filter((jump) => !stored.some((other) => Bun.deepEquals(jump, other)));
    // An open jump of this member is replaced, or dropped if log time has proved right. The outcome of an earlier
    // leader's jump is unknown, so its period stays uncertain.
    const kept = stored
      .filter((jump) => jump.end !== undefined || !this.#opened.has(jump.fromMs))
      .map((jump) => ({
        ...jump,
        end: jump.end ?? { atMs: Math.max(logClock.nowMs(), member.state.timeMs), revision },
      }));
    const wanted = [...kept, ...this.#ended, ...(this.#open ? [this.#open.jump] : [])].slice(
      -recordedJumpsMax,
    );
    const { codec } = clockJumpsKind;
    if (codec.encode(wanted) === codec.encode(stored)) return void (this.#recordedTerm = member.view.term);
    if (this.#open !== undefined) this.#opened.add(this.#open.jump.fromMs);
    const value = wanted.length > 0 ? wanted : undefined;
    const change = namedRecords.changeOf(clockJumpsKind, clockJumpsName, value, {
      ifVersion,
      byMember: true,
    });
    this.#proposing = true;
    void propose({ case: "record", value: change }).then(() => (this.#proposing = false));
  }
}

function isNear(aMs: number, bMs: number): boolean {
  return Math.abs(aMs - bMs) <= toleranceMs;
}

/**
 * Recent events in the cluster, as one member saw them. Once a second, the member compares the cluster's state with the
 * previous state. The differences become events.
 */

import { type Static, Type } from "@sinclair/typebox";
import { isCurrent } from "../../member/backlog";
import { oneOf } from "../../member/requests/peer-json";
import { millisecondsOf, written } from "../../base/text/format";
import { isFreezeAlarm } from "../../base/domain/migration-freeze";
import type { RecordReader } from "../../state/database/named-records";
import { startsKind, startsName } from "../../state/lineage";
import type { Step } from "../managed/state";
import { marks } from "./series";

export const ClusterEventShape = Type.Object({
  /** Milliseconds since 1970, by the clock of the member that saw the event. */
  atMs: Type.Number(),
  /** The id of the member that saw the event. */
  seenBy: Type.String(),
  tone: oneOf("ok", "warn", "bad", "muted"),
  text: Type.String(),
});
export type ClusterEvent = Readonly<Static<typeof ClusterEventShape>>;
type EventTone = ClusterEvent["tone"];

/** One observation of the cluster's state. Events are the differences between two consecutive observations. */
export interface Observed {
  readonly leader: string | undefined;
  readonly term: number;
  /** Whether `leader` is undefined only because leadership is being transferred. */
  readonly isHandingOver: boolean;
  readonly appliedIndex: number;
  readonly appliedTerm: number;
  /** See `member/backlog.ts`. */
  readonly backlogEnd: number;
  readonly members: readonly { readonly id: string; readonly name: string; readonly learner: boolean }[];
  readonly alarms: readonly { readonly type: string; readonly member: string }[];
  readonly isAuthEnabled: boolean;
  /** The ids of the members that can be reached. */
  readonly reached: ReadonlySet<string>;
  readonly compactedRevision: number;
  /** The revision at which the store continued after it was last replaced. 0 if no such restore is recorded. */
  readonly restoredRevision: number;
  readonly snapshotsInstalled: number;
  readonly snapshotsTaken: number;
  /** Number of compactions that this member triggered to stay below its quota. */
  readonly quotaCompactions: number;
  /** The latest leader transfer by priority that this member has caused. Each one is a new object. */
  readonly priorityTransfer?: { readonly name: string; readonly reason: string } | undefined;
  /** The longest event loop stall during the last second, in milliseconds. */
  readonly stallMs: number;
}

const keptMax = 64;
/** Equal events within this time are the same event. */
const sameMs = 10_000;
const stallWorthTellingMs = 500;
/**
 * For this long after a reported stall, only much longer stalls are reported.
 * Otherwise frequent stalls would push all other events out of the list.
 */
const stallPauseMs = 60_000;

export class RecentEvents {
  #events: ClusterEvent[] = [];
  #before: Observed | undefined;
  readonly #lost = new Set<string>();
  #marks = 0;
  #toldStall = { atMs: -Infinity, stallMs: 0 };

  constructor(private readonly self: string) {}

  /** The latest events, newest first. */
  get latest(): readonly ClusterEvent[] {
    return this.#events;
  }

  /** Returns and clears the bit mask of events to mark on the plots. */
  takeMarks(): number {
    const taken = this.#marks;
    this.#marks = 0;
    return taken;
  }

  observe(now: Observed, atMs: number): void {
    const before = this.#before;
    this.#before = now;
    const nameOf = (id: string): string =>
      now.members.find((member) => member.id === id)?.name ||
      before?.members.find((member) => member.id === id)?.name ||
      id;
    const tell = (tone: EventTone, text: string, mark = 0): void => {
      this.#marks |= mark;
      this.#events = [{ atMs, seenBy: this.self, tone, text }, ...this.#events.slice(0, keptMax - 1)];
    };
    if (before === undefined) {
      tell("muted", `${nameOf(this.self)} started`);
      return;
    }
    const earlierOf = (id: string) => before.members.find((member) => member.id === id);
    if (now.members.some(({ id, name }) => name !== "" && !earlierOf(id)?.name)) {
      this.#events = this.#events.map((event) => withNames(event, nameOf));
    }
    // Changes of the replicated state are events only if this member has not caught up on any of them.
    const isPresent = isCurrent(before.appliedIndex + 1, now);
    if (isPresent) {
      for (const { id, learner } of now.members) {
        const earlier = earlierOf(id);
        if (earlier === undefined)
          tell(
            "muted",
            `${nameOf(id)} added as a ${learner ? "learner" : "voting member"}`,
            marks.membership,
          );
        else if (earlier.learner && !learner)
          tell("muted", `${nameOf(id)} promoted to voting member`, marks.membership);
      }
      for (const { id } of before.members) {
        if (!now.members.some((member) => member.id === id))
          tell("warn", `${nameOf(id)} removed`, marks.membership);
      }
      if (now.isAuthEnabled !== before.isAuthEnabled)
        tell(
          now.isAuthEnabled ? "muted" : "warn",
          `Authentication ${now.isAuthEnabled ? "enabled" : "disabled"}`,
        );
    }
    if (now.leader === undefined) {
      const hadLeader = before.leader !== undefined || before.isHandingOver;
      if (hadLeader && !now.isHandingOver) tell("bad", "Leader lost");
    } else if (now.leader !== before.leader || now.term !== before.term) {
      // A leader's first entry marks its election.
      if (now.leader === this.self || (isPresent && before.appliedTerm < now.term))
        tell("muted", `${nameOf(now.leader)} elected leader (term ${now.term})`, marks.election);
      else tell("muted", `Leader found: ${nameOf(now.leader)} (term ${now.term})`);
    }
    const transfer = now.priorityTransfer;
    if (transfer !== undefined && transfer !== before.priorityTransfer)
      tell("muted", `Leadership transferred to ${transfer.name}: ${transfer.reason}`);
    for (const { id } of now.members) {
      if (before.reached.has(id) && !now.reached.has(id)) {
        this.#lost.add(id);
        tell("bad", `${nameOf(id)} is unreachable`);
      } else if (now.reached.has(id) && this.#lost.delete(id)) tell("ok", `${nameOf(id)} is reachable again`);
    }
    const isIn = (alarms: Observed["alarms"], type: string, member: string): boolean =>
      alarms.some((alarm) => alarm.type === type && alarm.member === member);
    for (const { type, member } of now.alarms) {
      if (!isPresent || isIn(before.alarms, type, member)) continue;
      if (isFreezeAlarm({ type, member })) tell("warn", "Frozen by a migration");
      else tell("bad", `${type.toUpperCase()} alarm raised for ${nameOf(member)}`);
    }
    for (const { type, member } of before.alarms) {
      if (!isPresent || isIn(now.alarms, type, member)) continue;
      if (isFreezeAlarm({ type, member })) tell("ok", "No longer frozen by a migration");
      else tell("ok", `${type.toUpperCase()} alarm disarmed for ${nameOf(member)}`);
    }
    if (now.quotaCompactions > before.quotaCompactions)
      tell("warn", `${nameOf(this.self)} compacted old history to stay within its quota`);
    const isReplaced = now.restoredRevision > before.restoredRevision;
    if (isPresent && isReplaced)
      tell("warn", `Store replaced by a restore at revision ${now.restoredRevision}`);
    // A restore compacts the history too.
    if (isPresent && !isReplaced && now.compactedRevision > before.compactedRevision) {
      tell("muted", `Compacted to revision ${now.compactedRevision}`);
    }
    if (now.snapshotsInstalled > before.snapshotsInstalled) {
      tell("muted", `${nameOf(this.self)} installed a snapshot from the leader`, marks.snapshot);
    }
    if (now.snapshotsTaken > before.snapshotsTaken)
      tell("muted", `${nameOf(this.self)} took a snapshot or backup`, marks.snapshot);
    const isNews = atMs - this.#toldStall.atMs >= stallPauseMs || now.stallMs >= 2 * this.#toldStall.stallMs;
    if (now.stallMs >= stallWorthTellingMs && isNews) {
      this.#toldStall = { atMs, stallMs: now.stallMs };
      tell("warn", `${nameOf(this.self)} stalled for ${written(millisecondsOf(now.stallMs))}`);
    }
  }
}

/**
 * Replaces a member id in an event's text with the member's name. The text has an id if the name was still unknown when
 * the event was recorded.
 */
export function withNames(event: ClusterEvent, nameOf: (id: string) => string): ClusterEvent {
  return { ...event, text: event.text.replace(/(?<!\S)[0-9a-f]{16}(?!\S)/, nameOf) };
}

/** Merges the events of several members, newest first. An event that several of them saw is listed once. */
export function mergedEvents(lists: readonly (readonly ClusterEvent[])[], countMax: number): ClusterEvent[] {
  const merged: ClusterEvent[] = [];
  for (const event of lists.flat().sort((a, b) => b.atMs - a.atMs)) {
    const told = merged.some(
      ({ text, atMs, seenBy }) =>
        text === event.text && seenBy !== event.seenBy && Math.abs(atMs - event.atMs) <= sameMs,
    );
    if (!told) merged.push(event);
    if (merged.length === countMax) break;
  }
  return merged;
}

/** Forced recoveries are read from the store, because they happen before a member starts to observe. */
export function recoveryEvents(records: Pick<RecordReader, "get">, seenBy: string): ClusterEvent[] {
  return (records.get(startsKind, startsName)?.value ?? []).map(({ atMs, revision }) => ({
    atMs,
    seenBy,
    tone: "warn",
    text: `Forced recovery: a new cluster started at revision ${revision}`,
  }));
}

/** Adds the steps of managed mode. A step replaces the observed event for the same change. */
export function withSteps(
  events: readonly ClusterEvent[],
  steps: readonly Step[],
  self: string,
): ClusterEvent[] {
  const isStep = ({ text, atMs }: ClusterEvent): boolean =>
    steps.some((step) => step.summary === text.split(": ", 1)[0] && Math.abs(step.atMs - atMs) <= sameMs);
  const added = steps.map(({ kind, atMs, summary, reason }): ClusterEvent => {
    const tone = ["repair-started", "join-suspended", "paused"].includes(kind) ? "warn" : "muted";
    return { atMs, seenBy: self, tone, text: `${summary}: ${reason}` };
  });
  return [...added, ...events.filter((event) => !isStep(event))].sort((a, b) => b.atMs - a.atMs);
}

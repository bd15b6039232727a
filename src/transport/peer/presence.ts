/** Tracks which members are connected to this one, since when, and each member's incarnation (process run). */
import type { FeatureLevels } from "../../base/feature-level";
import type { MemberId } from "../../base/ids";
import type { Hello, LaneName } from "./handshake";

/** A connection on which a member sends messages. */
export interface IncomingLane {
  /** Ends the connection because a later one has replaced it. */
  supersede(): void;
  /** Ends the connection because its sender is not a member any more. */
  dismiss(): void;
}

interface Connected {
  incarnation: bigint;
  /** What the member announced in its latest handshake. */
  levels: FeatureLevels;
  readonly lanes: Map<LaneName, IncomingLane>;
  sinceMs: number | undefined;
}

const laneCount = 2;

export class Presence {
  readonly #members = new Map<MemberId, Connected>();

  constructor(
    private readonly monotonicMs: () => number,
    /** Called when both of a member's connections ("urgent" and "bulk") are up, and again when either is lost. */
    private readonly activeChanged: (id: MemberId, active: boolean) => void,
  ) {}

  /** When the second of the member's two connections ("urgent" and "bulk") came up. Undefined while either is down. */
  activeSinceMs(id: MemberId): number | undefined {
    return this.#members.get(id)?.sinceMs;
  }

  levels(id: MemberId): FeatureLevels | undefined {
    const known = this.#members.get(id);
    return known?.sinceMs === undefined ? undefined : known.levels;
  }

  /** Whether the member is connected with another incarnation than this one. */
  hasOtherProcess(id: MemberId, incarnation: bigint): boolean {
    const known = this.#members.get(id);
    return known !== undefined && known.lanes.size > 0 && known.incarnation !== incarnation;
  }

  /** Whether this incarnation (process run) of the member has been replaced by a newer one that is connected. */
  isSuperseded(id: MemberId, incarnation: bigint): boolean {
    const known = this.#members.get(id);
    // Incarnation ids are random, so they cannot be ordered. The process that connected last counts as the newer one
    // for as long as it stays connected. `transport/peer/README.md` says why.
    return known !== undefined && known.lanes.size > 0 && this.#earlier.get(id)?.has(incarnation) === true;
  }

  /**
   * Registers a connection and closes the previous one of the same kind ("urgent" or "bulk"). If the member has
   * restarted, also closes all connections from its old process.
   */
  arrived(
    { from: id, incarnation, levels }: Pick<Hello, "from" | "incarnation" | "levels">,
    lane: LaneName,
    connection: IncomingLane,
  ): void {
    let known = this.#members.get(id);
    if (known === undefined) {
      known = { incarnation, levels, lanes: new Map(), sinceMs: undefined };
      this.#members.set(id, known);
    }
    known.levels = levels;
    if (known.incarnation !== incarnation) {
      this.#rememberEarlier(id, known.incarnation, incarnation);
      known.incarnation = incarnation;
      const earlier = new Map(known.lanes);
      known.lanes.clear();
      for (const connection of earlier.values()) connection.supersede();
      this.#settle(id, known);
    }
    const before = known.lanes.get(lane);
    known.lanes.set(lane, connection);
    before?.supersede();
    this.#settle(id, known);
  }

  /** Removes a connection that was closed. */
  left(id: MemberId, lane: LaneName, connection: IncomingLane): void {
    const known = this.#members.get(id);
    if (known?.lanes.get(lane) !== connection) return;
    known.lanes.delete(lane);
    this.#settle(id, known);
  }

  /**
   * Keeps the members for which `stays` returns true. Ends the connections of all others and forgets them.
   */
  retain(stays: (id: MemberId) => boolean): void {
    for (const [id, known] of this.#members) {
      if (stays(id)) continue;
      const lanes = [...known.lanes.values()];
      known.lanes.clear();
      this.#settle(id, known);
      this.#members.delete(id);
      this.#earlier.delete(id);
      for (const lane of lanes) lane.dismiss();
    }
  }

  /** For each member, the incarnation ids of its last few processes before the current one. */
  readonly #earlier = new Map<MemberId, Set<bigint>>();

  #rememberEarlier(id: MemberId, earlier: bigint, now: bigint): void {
    const known = this.#earlier.getOrInsert(id, new Set());
    known.add(earlier);
    known.delete(now);
    if (known.size > earlierMax) known.delete(known.values().next().value!);
  }

  #settle(id: MemberId, known: Connected): void {
    const active = known.lanes.size === laneCount;
    if (active === (known.sinceMs !== undefined)) return;
    known.sinceMs = active ? this.monotonicMs() : undefined;
    this.activeChanged(id, active);
  }
}

const earlierMax = 8;

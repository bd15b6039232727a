/**
 * Raises the feature level of the cluster when all members are connected and support a newer one. Until then
 * all members write only what the oldest release among them understands. Afterwards members of older releases
 * are rejected (`transport/peer/handshake.ts`), so a downgrade is no longer possible. `held-level.ts` postpones that.
 *
 * A cluster below `floorLevel` cannot serve clients, so a quorum is enough to raise it to that level. A new or
 * restored cluster gets the newest level immediately, because its missing founding members have never started.
 */
import { quorumHolds } from "../../consensus/quorum";
import type { Raft } from "../../consensus/raft";
import { floorOf } from "../../base/feature-level";
import type { MemberId, Term } from "../../base/ids";
import type { Clock } from "../../base/ports";
import type { Command } from "../../proto/gen/keelson/command_pb";
import type { ManagedRecord } from "../../state/managed-record";
import type { StateMachine } from "../../state/state-machine";
import { etcdClusterVersion } from "../../base/version";
import type { Peers } from "../ports";
import { isPublished } from "./publication";

/** How long a free place in a managed cluster delays a raise. A cluster that stays short reaches the level after this. */
export const freePlaceMs = 3_600_000;

interface FeatureLevelParts {
  readonly self: MemberId;
  readonly raft: Pick<Raft, "briefStatus">;
  readonly peers: Pick<Peers, "newestLevel">;
  /** The newest level that this member's release and its hold allow. */
  readonly newest: number;
  readonly state: Pick<StateMachine, "featureLevel" | "cluster" | "appliedTerm">;
  readonly clock: Pick<Clock, "monotonicMs">;
  /** Undefined outside managed mode. */
  readonly managedRecord: () => Pick<ManagedRecord, "size" | "joins"> | undefined;
  readonly report: (message: string, fields: Record<string, unknown>) => void;
  /** Called with the level at the start, and with each later one. */
  readonly reached: (level: number) => void;
  /** With `onlyInTerm`, the proposal requires that this member is the leader in that term. Never rejects. */
  readonly propose: (operation: Command["operation"], onlyInTerm?: Term) => Promise<void>;
}

export class FeatureLevel {
  #raising = false;
  #reported: number;
  /** Since when only a free place has prevented a raise. */
  #delayedSinceMs: number | undefined;

  constructor(private readonly parts: FeatureLevelParts) {
    this.#reported = parts.state.featureLevel;
    parts.reached(this.#reported);
  }

  /** Call this every second, and also when a member starts, so that startup does not wait for the next call. */
  check(): void {
    const { raft, state, newest, propose, report } = this.parts;
    if (state.featureLevel > this.#reported) {
      this.#reported = state.featureLevel;
      report("raised the feature level; members that run earlier releases can no longer join", {
        featureLevel: state.featureLevel,
      });
      this.parts.reached(state.featureLevel);
    }
    if (this.#raising || state.featureLevel >= newest) return;
    const { role, term } = raft.briefStatus();
    // Until the member has applied the entries of earlier terms, it may not know all members.
    const featureLevel = state.appliedTerm === term ? this.#nextLevel() : 0;
    if (featureLevel <= state.featureLevel) {
      this.#delayedSinceMs = undefined;
      return;
    }
    if (!this.#isBelowFloor && this.#waitsForFreePlace()) return;
    this.#raising = true;
    const value = { $typeName: "keelson.ClusterVersion" as const, version: etcdClusterVersion, featureLevel };
    void propose({ case: "clusterVersion", value }, role === "leader" ? term : undefined).finally(() => {
      this.#raising = false;
    });
  }

  /** Whether this member or any connected peer runs a release that is too old for feature level `level`, or holds a lower one. */
  isTooNew(level: number): boolean {
    if (this.parts.newest < level) return true;
    return this.#others().some((id) => (this.parts.peers.newestLevel(id) ?? level) < level);
  }

  get #isBelowFloor(): boolean {
    return this.parts.state.featureLevel < floorOf(this.parts.newest);
  }

  /** The level that this member may propose, or 0. */
  #nextLevel(): number {
    const { raft, peers, newest } = this.parts;
    const { role, leader } = raft.briefStatus();
    if (role === "leader") return this.#supportedByAll();
    // A leader of the previous release would wait for all members. Any other leader raises the level itself.
    const floor = floorOf(newest);
    return peers.newestLevel(leader) === floor ? floor : 0;
  }

  #others(): MemberId[] {
    const { self, raft } = this.parts;
    const { voters, learners } = raft.briefStatus().configuration;
    return [...voters, ...learners].filter((id) => id !== self);
  }

  /** A forced recovery removes members that are expected to return, possibly with an older release. */
  #waitsForFreePlace(): boolean {
    const { clock, managedRecord } = this.parts;
    if (this.#others().length + 1 >= (managedRecord()?.size ?? 0)) return false;
    this.#delayedSinceMs ??= clock.monotonicMs();
    return clock.monotonicMs() - this.#delayedSinceMs < freePlaceMs;
  }

  /**
   * The newest level that all members support. A disconnected member may return with the previous release, so it
   * limits the result to the floor. A member that has never started sets no such limit, unless it is joining in
   * managed mode.
   */
  #supportedByAll(): number {
    const { self, raft, state, peers, newest, managedRecord } = this.parts;
    // Without a quorum, the members that would commit the raise are unknown, and might not be able to apply it.
    const isConnected = (id: MemberId) => id === self || peers.newestLevel(id) !== undefined;
    if (!quorumHolds(raft.briefStatus().configuration.voters, isConnected)) return 0;
    const [floor, joins] = [floorOf(newest), managedRecord()?.joins ?? []];
    if (joins.some(({ isAdded }) => !isAdded)) return floor;
    const isAwaited = (id: MemberId) => joins.length > 0 || isPublished({ id, state });
    const levelOf = (id: MemberId) => peers.newestLevel(id) ?? (isAwaited(id) ? floor : newest);
    return Math.min(newest, ...this.#others().map(levelOf));
  }
}

/**
 * Raises the feature level of the cluster when all members are connected and support a newer one. Until then
 * all members write only what the oldest release among them understands. Afterwards members of older releases
 * are rejected (`transport/peer/handshake.ts`), so a downgrade is no longer possible. `held-level.ts` postpones that.
 */
import type { Raft } from "../../consensus/raft";
import { currentEtcdVersionLevel } from "../../base/feature-level";
import type { MemberId, Term } from "../../base/ids";
import type { Clock } from "../../base/ports";
import type { Command } from "../../proto/gen/keelson/command_pb";
import type { ManagedRecord } from "../../state/managed-record";
import type { StateMachine } from "../../state/state-machine";
import { etcdClusterVersion } from "../../base/version";
import type { Peers } from "../ports";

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
  /** Proposes an operation that is only valid in this term. Never rejects. */
  readonly propose: (operation: Command["operation"], onlyInTerm: Term) => Promise<void>;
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

  /**
   * Must be called every second, and when a member has started. Without the latter, a new cluster that loses a member
   * in its first second would have neither users nor restores until that member is back.
   */
  check(): void {
    const { raft, state, newest, propose, report } = this.parts;
    if (state.featureLevel > this.#reported) {
      this.#reported = state.featureLevel;
      report("all members know a newer feature level; members that run earlier releases can no longer join", {
        featureLevel: state.featureLevel,
      });
      this.parts.reached(state.featureLevel);
    }
    if (this.#raising || state.featureLevel >= newest) return;
    const { role, term } = raft.briefStatus();
    // Until the leader has applied the entries of earlier terms, it may not know all members.
    const featureLevel = role === "leader" && state.appliedTerm === term ? this.#supportedByAll() : 0;
    if (featureLevel <= state.featureLevel) {
      this.#delayedSinceMs = undefined;
      return;
    }
    if (this.#waitsForFreePlace()) return;
    this.#raising = true;
    // Members of earlier releases implement an earlier version of etcd, so the cluster version rises with the last of them.
    const version =
      (featureLevel < currentEtcdVersionLevel ? state.cluster.version : undefined) ?? etcdClusterVersion;
    const value = { $typeName: "keelson.ClusterVersion" as const, version, featureLevel };
    void propose({ case: "clusterVersion", value }, term).finally(() => {
      this.#raising = false;
    });
  }

  /** Whether this member or any connected peer runs a release that is too old for feature level `level`, or holds a lower one. */
  isTooNew(level: number): boolean {
    if (this.parts.newest < level) return true;
    return this.#others().some((id) => (this.parts.peers.newestLevel(id) ?? level) < level);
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
   * The newest level that all members support. Returns 0 if any member is disconnected, because that member may come
   * back with an older release. That includes one that was admitted, but is not in the configuration yet.
   */
  #supportedByAll(): number {
    const { peers, newest, managedRecord } = this.parts;
    if (managedRecord()?.joins.some(({ isAdded }) => !isAdded)) return 0;
    return Math.min(newest, ...this.#others().map((id) => peers.newestLevel(id) ?? 0));
  }
}

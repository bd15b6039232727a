/** Assembles the leader priority. */
import { hexId } from "../../base/ids";
import { AlarmType } from "../../proto/gen/etcd/rpc_pb";
import type { ManagedCluster } from "../managed/managed-cluster";
import { LeaderPriority, stableMsDefault } from "../membership/leader-priority";
import type { ClusterParts } from "./cluster";
import type { Core } from "./core";
import type { HealthParts } from "./health";
import type { RequestParts } from "./requests";
import type { SpaceParts } from "./space";

export function assemblePriority(
  member: { readonly isStuck: boolean },
  core: Core,
  parts: RequestParts & ClusterParts & SpaceParts & HealthParts & { readonly managed: ManagedCluster },
): LeaderPriority {
  const { self, options, state, loop, clock } = core;
  const { managed, damage, space, stalls, leaderTransfer } = parts;

  function isDiskHealthy(): boolean {
    const syncMs = clock.monotonicMs() - (loop.unpersistedSinceMs ?? Infinity);
    const isCorrupt = state.cluster
      .alarms()
      .some(({ memberID, alarm }) => memberID === self && alarm === AlarmType.CORRUPT);
    if (syncMs >= core.electionTimeoutMs / 2 || isCorrupt || damage.current !== undefined) return false;
    return !space.isShort && !member.isStuck && stalls.current === undefined;
  }

  return new LeaderPriority({
    ...core,
    ...parts,
    priority: options.leaderPriority ?? 0,
    stableMs: options.priorityStableMs ?? stableMsDefault,
    condition: () => ({
      isDiskHealthy: isDiskHealthy(),
      stepDowns: leaderTransfer.stepDowns,
      commit: core.raft.briefStatus().commit,
      applied: state.appliedIndex,
    }),
    // While the cluster shrinks, a member that is about to be removed must not get leadership.
    isPaused: () =>
      managed.isEnabled && (managed.record?.isPaused === true || managed.record?.isShrinking === true),
    nameOf: (id) => state.cluster.members().find(({ ID }) => ID === id)?.name || hexId(id),
  });
}

/** What the health checks and the peer port read from a member. */
import { publicText } from "../base/text/public-text";
import { refuse } from "../base/errors";
import { Member } from "../member/member";
import { AlarmType } from "../proto/gen/etcd/rpc_pb";
import { confirmInSync } from "../service/status/in-sync";
import type { HealthSource, Versions } from "../transport/http/monitoring/health-source";
import { etcdClusterVersion, etcdLevel } from "../base/version";
import { keepsUp, standbyStatusOf } from "../service/standby/status";

/** The data for the health checks. Where etcd reads a key to check its health, Keelson reads the store's revision. */
export function healthSource(member: Member): HealthSource {
  const readKey = () => {
    if (member.stopping) throw refuse("stopped");
    void member.state.revision;
  };
  return {
    alarms: () =>
      member.alarms().map(({ memberID, alarm }) => ({
        type: AlarmType[alarm] ?? String(alarm),
        memberId: memberID,
      })),
    isMigrationTarget: () => member.state.migration.isRunning && member.state.standby.active === undefined,
    isStandbyBehind() {
      const standby = standbyStatusOf(member);
      return standby !== undefined && !keepsUp(standby);
    },
    writeStall() {
      // The other stalls fail the linearizable read, or raise NOSPACE.
      const cause = member.health.stalls.current?.cause;
      if (cause === "log-sync") return publicText`an fsync of the Raft log is not completing`;
      return cause === "commit" ? publicText`the leader cannot commit` : undefined;
    },
    notServing() {
      if (member.fence.reason !== undefined)
        return publicText`this member is fenced: its data differs from that of the majority; see the member's log`;
      return member.hasData ? undefined : publicText`this member has not received the cluster's data yet`;
    },
    isDamaged: () => member.health.damage.current !== undefined,
    hasLeader: () => member.view.leader !== 0n,
    isLearner: () => member.view.isLearner,
    serializableRead: async () => readKey(),
    async linearizableRead() {
      await member.linearizable();
      readKey();
    },
    inSync: (timeoutMs) => confirmInSync(member, timeoutMs),
    requiresInSync: member.managed.isEnabled,
    // Until the cluster has agreed on a version, etcd reports "not_decided", which breaks some clients. Keelson instead
    // reports the version that it is going to propose.
    versions: () => versionsOf(member, etcdClusterVersion),
  };
}

/**
 * Whether authentication is known to be disabled. Every client is an administrator then, so labels of metrics and
 * /debug/vars may quote the configuration.
 */
export function isOpenToAll(member: Member): boolean {
  if (!member.hasData || member.calls.isStarting) return false;
  return !member.state.auth.enabled && member.state.standby.active?.needsCredentials !== true;
}

export function versionsOf(member: Member, undecided?: string): Versions {
  return {
    etcdserver: etcdLevel,
    etcdcluster: member.state.cluster.version ?? undecided ?? "not_decided",
    storage: member.state.cluster.version ?? undecided ?? "unknown",
  };
}

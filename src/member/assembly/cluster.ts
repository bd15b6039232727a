/** Assembles membership, leadership and the feature level. */
import { type MemberId, noMember } from "../../base/ids";
import { managedKind, managedName } from "../../state/managed-record";
import { isCurrent } from "../backlog";
import { ClusterChanges } from "../membership/cluster-changes";
import { FeatureLevel } from "../membership/feature-level";
import { holdCondition, ownLevels, tooLateText } from "../membership/held-level";
import { incompatiblePeersCondition } from "../membership/incompatible-peers";
import { LeaderTransfer } from "../membership/leader-transfer";
import { Membership } from "../membership/membership";
import { OutdatedVoters } from "../membership/outdated";
import { PeerDirectory } from "../membership/peer-directory";
import { QuorumGuard } from "../membership/quorum-guard";
import { receiptsIntervalMs, RecordedReceipts } from "../membership/receipts";
import type { PeerAddress } from "../ports";
import type { Core, HostOf } from "./core";
import type { RequestParts } from "./requests";

export interface ClusterParts {
  readonly directory: PeerDirectory;
  /** The members that were found at an address that is not registered yet. */
  readonly movedPeers: { add(address: PeerAddress): void; remove(id: MemberId): void; list(): PeerAddress[] };
  readonly leaderTransfer: LeaderTransfer;
  readonly featureLevel: FeatureLevel;
  readonly receipts: RecordedReceipts;
  readonly outdatedVoters: OutdatedVoters;
  readonly guard: QuorumGuard;
  readonly membership: Membership;
  /** Called when the term or the leader may have changed. */
  readonly leaderChanged: () => void;
  /** Called when the members, their names or their URLs may have changed. */
  readonly configurationChanged: () => void;
  /** Called when this member learns that it was removed from the cluster. */
  readonly removed: () => void;
}

export function assembleCluster(
  member: HostOf<typeof QuorumGuard>,
  core: Core,
  requests: RequestParts,
): ClusterParts {
  const { self, options, state, raft, peers, view, report } = core;
  const directory = new PeerDirectory(self, state, core.opened.joining, core.opened.forcedIndex);
  const changes = new ClusterChanges(self, state.cluster.members(), report);
  const leaderTransfer = new LeaderTransfer(core);
  const featureLevel = new FeatureLevel({
    ...core,
    newest: ownLevels(options, state.featureLevel).newest,
    managedRecord: () => options.managed && state.namedRecords.get(managedKind, managedName)?.value,
    report: (message, fields) => report("info", message, fields),
    reached(level) {
      const { heldLevel = Infinity } = options;
      if (level > heldLevel) core.warn(tooLateText(heldLevel, level));
    },
    propose: requests.proposeQuietly,
  });
  const intervalMs = options.bounds?.receiptsIntervalMs ?? receiptsIntervalMs;
  const receipts = new RecordedReceipts({ ...core, ...requests, intervalMs });
  core.conditions.add(() => {
    const isInSync = view.leader !== noMember && isCurrent(state.appliedIndex + 1, raft.briefStatus());
    return holdCondition(options, state.featureLevel, isInSync);
  });
  core.conditions.add(() => incompatiblePeersCondition(state, peers));
  const guard = new QuorumGuard({ ...core, member, calls: requests.calls });
  const membership = new Membership({
    ...core,
    ...requests,
    limits: { strict: options.strictReconfiguration ?? true, learnersMax: options.learnersMax ?? 1 },
    leaderTransfer,
    guard,
    observer: options.observer,
  });

  function leaderChanged(): void {
    const { term, leader, isHandingOver } = raft.briefStatus();
    changes.leader(leader, term, isHandingOver);
    if (!view.setLeader(leader, term, core.clock.monotonicMs())) return;
    if (view.isLeader) core.logClock.lead(state.timeMs);
    if (directory.leaderChanged(leader)) peers.setMembers(directory.addresses());
  }

  function configurationChanged(): void {
    view.setConfiguration(raft.briefStatus().configuration);
    peers.setMembers(directory.addresses());
    changes.members(state.cluster.members(), isCurrent(state.appliedIndex, raft.briefStatus()));
    membership.applied();
    if (state.cluster.isRemoved(self)) removed();
  }

  function removed(): void {
    if (view.isRemoved) return;
    view.isRemoved = true;
    membership.removed();
    report("error", "the member has been permanently removed from the cluster");
    core.events.removed?.();
  }

  return {
    directory,
    movedPeers: {
      add(address) {
        directory.move(address);
        peers.setMembers(directory.addresses());
      },
      remove(id) {
        directory.cancelMove(id);
        peers.setMembers(directory.addresses());
      },
      list: () => directory.moved(),
    },
    leaderTransfer,
    featureLevel,
    receipts,
    outdatedVoters: new OutdatedVoters(core),
    guard,
    membership,
    leaderChanged,
    configurationChanged,
    removed,
  };
}

/** Starts and stops the assembled parts, and says which of them handles each message, event and timer. */
import { LostEntriesError } from "../../consensus/lost-entries";
import type { WatchHub } from "../../watch/hub";
import { connect, type ConnectedMember } from "../connect";
import { reserveStartSpace } from "../data-directory";
import { addJobConditions } from "../job-conditions";
import type { LoopHost } from "../loop";
import type { PeerMessage } from "../requests/peer-message";
import { startsFirstElection } from "../membership/first-election";
import type { LeaderPriority } from "../membership/leader-priority";
import type { ManagedCluster } from "../managed/managed-cluster";
import type { ClusterParts } from "./cluster";
import type { Core } from "./core";
import type { HealthParts } from "./health";
import type { LeaseParts } from "./leases";
import type { RequestParts } from "./requests";
import type { SpaceParts } from "./space";
import type { StorageParts } from "./storage";
import type { TimeParts } from "./time";

export interface MemberParts
  extends RequestParts, TimeParts, ClusterParts, LeaseParts, SpaceParts, StorageParts, HealthParts {
  readonly hub: WatchHub;
  readonly managed: ManagedCluster;
  readonly priority: LeaderPriority;
}

export function startParts(member: ConnectedMember, core: Core, parts: MemberParts): void {
  parts.indexSaver.start(core.opened.databasePath, core.opened.indexFile);
  parts.scrub.start();
  addJobConditions(core.conditions, parts);
  core.loop.start(loopHostOf(core, parts));
  connect(core.peers, { ...core, ...parts, member, receive: (message) => receive(core, parts, message) });
  parts.configurationChanged();
  startTimers(core, parts);
  parts.space.measure();
  parts.housekeeping.start();
  parts.transfers.start();
  parts.restore.start();
  parts.consistency.start();
  parts.encryption.check();
  parts.restartFiles.check();
  core.raft.tick();
  core.loop.wake();
}

function loopHostOf(core: Core, parts: MemberParts): LoopHost {
  const { raft, loop, history, fatal } = core;
  const { router, applier, hub, reads, proposals, housekeeping, transfers, restore } = parts;
  return {
    submitQueued: () => router.submitQueued(),
    apply(entry) {
      parts.storedScans.startIfReached();
      return applier.apply(entry);
    },
    applied(index) {
      history.applied();
      parts.receipts.applied();
      for (const request of history.takeHeld()) receive(core, parts, request);
      hub.flush();
      reads.applied(index);
      if (proposals.sendable) loop.wake();
      housekeeping.applied();
    },
    reads: (confirmed) => router.confirmed(confirmed),
    readsAbandoned: (contexts) => router.abandoned(contexts),
    // A restore that is being applied writes to the same folder, so it must end first.
    install: (position) => transfers.receiver.install(position, restore.restorer.attempt),
    snapshotWanted: () => transfers.sender.wanted(),
    stateChanged() {
      parts.leaderChanged();
      if (raft.briefStatus().role !== "leader") parts.lessor.demote();
      router.stateChanged();
      parts.clockSync.check();
      parts.leaderTransfer.check();
      // Proposals and reads may have been waiting for a leader.
      loop.wake();
    },
    logFull: parts.logFull,
    fatal,
  };
}

function receive({ lifecycle, loop, history, fatal }: Core, parts: MemberParts, message: PeerMessage): void {
  if (lifecycle.stopping || parts.managed.isRolledBack) return;
  if (!parts.directory.accepts(message) || !history.accepts(message)) return;
  try {
    parts.transfers.receive(message);
    if (message.kind === "propose" || message.kind === "read-index") loop.requestedBy(message.from);
    parts.router.receive(message);
  } catch (error) {
    if (error instanceof LostEntriesError) parts.managed.lostEntries(error);
    else fatal(error);
  }
  loop.wake();
}

function startTimers(core: Core, parts: MemberParts): void {
  const { options, timers, clock, raft, loop, view, scheduler, fatal } = core;
  timers.every(options.heartbeatIntervalMs, () => {
    // Raft's state cannot be trusted after an exception. The other timers only run checks that can be repeated.
    try {
      parts.router.checkLeader();
      raft.tick();
      if (startsFirstElection(core)) raft.campaign();
    } catch (error) {
      return fatal(error);
    }
    parts.leaderTransfer.check();
    loop.wake();
  });
  timers.every(100, () => {
    scheduler.tick();
    parts.housekeeping.compressionBudget.tick();
    parts.hub.tick(clock.monotonicMs());
    parts.clockSync.check();
    core.history.check();
    core.fence.check();
  });
  timers.every(250, () => parts.dispute.check());
  timers.every(500, () => {
    parts.expireRequests();
    parts.stepDownIfDiskStalls();
  });
  timers.every(500, () => parts.replication.check());
  if (parts.managed.isEnabled) timers.every(250, () => parts.managed.check());
  else timers.every(1_000, () => parts.outdatedVoters.check());
  timers.every(1_000, () => {
    parts.deadlines.check(view.isLeader);
    parts.space.measure();
    parts.healer.check();
    parts.shortage.check();
    parts.featureLevel.check();
    parts.receipts.check();
    parts.checkStalls();
    parts.damage.check();
    parts.storedEvidence.check();
    parts.scrub.check();
    parts.logScrub.check();
    parts.indexSaver.check();
    parts.encryption.check();
    parts.restartFiles.check();
    parts.priority.check();
  });
}

export async function stopParts(core: Core, parts: MemberParts): Promise<void> {
  if (!core.lifecycle.stopping) await parts.leaderTransfer.stepDown();
  core.lifecycle.stop();
  core.loop.stop();
  core.timers.stop();
  parts.lessor.demote();
  parts.applier.stop();
  core.scheduler.stop();
  parts.proposals.stop();
  parts.reads.stop();
  parts.calls.stop();
  parts.leaderTransfer.stop();
  parts.renewals.stop();
  await core.peers.close();
  parts.snapshots.stop();
  parts.restore.stop();
  parts.transfers.stop();
  parts.database.stop();
  parts.scrub.stop();
  await Promise.all([parts.housekeeping.stop(), parts.encryption.stop()]);
  await parts.restartFiles.stop();
  await core.opened.log.close();
  core.state.close();
  parts.indexSaver.stop();
  core.state.database.close();
  reserveStartSpace(core.options, core.ports.disk);
}

/** Assembles the path of proposals and linearizable reads, and the calls between members. */
import { floorOf } from "../../base/feature-level";
import { noMember, type Term } from "../../base/ids";
import { committedUnappliedMax } from "../../base/limits";
import { AlarmType } from "../../proto/gen/etcd/rpc_pb";
import type { Command } from "../../proto/gen/keelson/command_pb";
import { raiseAlarm } from "../operations";
import { encodeCommand } from "../requests/command-codec";
import { Envelopes } from "../requests/envelopes";
import type { PeerCalls } from "../requests/peer-calls";
import { PeerRouter } from "../requests/peer-router";
import { Proposals } from "../requests/proposals";
import { Reads } from "../requests/reads";
import { timeoutReason } from "../requests/timeout-reason";
import { Writes } from "../requests/writes";
import type { SpaceGuard } from "../space/space-guard";
import type { Core, HostOf } from "./core";

type Host = HostOf<typeof Writes> &
  Pick<Writes, "propose"> & { readonly space: Pick<SpaceGuard, "logIsFull"> };

export interface RequestParts {
  readonly proposals: Proposals;
  readonly reads: Reads;
  readonly router: PeerRouter;
  readonly calls: PeerCalls;
  readonly writes: Writes;
  /** Proposes an internal operation, such as revoking an expired lease. Logs failures instead of rejecting. */
  readonly proposeQuietly: (operation: Command["operation"], onlyInTerm?: Term) => Promise<void>;
  /** On the leader: raises the alarm for data on which no majority agrees, although proposals are held back then. */
  readonly raiseCorruptAlarm: () => void;
  /** Rejects the proposals and reads that have timed out. */
  readonly expireRequests: () => void;
}

export function assembleRequests(member: Host, core: Core): RequestParts {
  const { self, incarnation, state, loop, view, lifecycle } = core;
  const proposals = new Proposals(core.options.requestBytesMax);
  const reads = new Reads(state.appliedIndex);
  const isCorrupt = () =>
    state.cluster
      .alarms()
      .some(({ memberID, alarm }) => alarm === AlarmType.CORRUPT && memberID === noMember);
  core.fence.onRaise(() => {
    proposals.stop();
    reads.stop();
  });
  const router = new PeerRouter({
    ...core,
    proposals,
    reads,
    // The alarm refuses writes, and the operator must still be able to remove members.
    mayAnswer: () => core.history.isConfirmed() || isCorrupt(),
    leader: () => view.leader,
    members: () => state.cluster.members(),
    overloaded: () => loop.backlog > committedUnappliedMax,
    stuck: () => member.space.logIsFull,
  });
  const { calls } = router;
  // A member that is catching up may still be at an old feature level, which lacks rules such as strict authorization.
  // So commands never use a level below the floor.
  const floor = floorOf(core.options.newestLevel);
  const envelopes = new Envelopes(self, incarnation, () => Math.max(state.featureLevel, floor));
  const writes = new Writes({
    ...core,
    member,
    calls,
    envelopes,
    proposals,
    backlog: () => loop.backlog,
    backlogTime: loop.backlogTime,
  });

  async function proposeQuietly(operation: Command["operation"], onlyInTerm?: Term): Promise<void> {
    if (lifecycle.stopping) return;
    try {
      await member.propose(operation, undefined, onlyInTerm);
    } catch (error) {
      if (onlyInTerm !== undefined && onlyInTerm !== view.term) return;
      core.warn("an internal proposal failed", { operation: operation.case, error: String(error) });
    }
  }

  function raiseCorruptAlarm(): void {
    if (!view.isLeader || isCorrupt()) return;
    core.report("error", "data inconsistency between members; raising the CORRUPT alarm", {
      majority: false,
    });
    const command = envelopes.wrap(raiseAlarm(noMember, AlarmType.CORRUPT), core.logClock.nowMs(), undefined);
    core.raft.propose([encodeCommand(command)]);
    loop.wake();
  }

  function expireRequests(): void {
    const { electionTimeoutMs, peers } = core;
    const { leader, leaderSinceMs } = view;
    const { voters } = core.raft.briefStatus().configuration;
    const facts = { self, leader, leaderSinceMs, electionTimeoutMs, voters, peers };
    const nowMs = core.clock.monotonicMs();
    // A follower with a full disk cannot apply entries. It times out proposals early, so that clients try another
    // member.
    const timeoutMs = member.isStuck && !view.isLeader ? electionTimeoutMs : core.requestTimeoutMs;
    proposals.sweep(nowMs, timeoutMs, (submittedAtMs) => timeoutReason(submittedAtMs, facts));
    reads.sweep(nowMs, timeoutMs);
    if (reads.waiting) loop.wake();
  }

  return { proposals, reads, router, calls, writes, proposeQuietly, raiseCorruptAlarm, expireRequests };
}

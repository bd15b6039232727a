/** Assembles the handling of full disks and of the quota. */
import { quotaBytesDefault } from "../../base/limits";
import { raiseAlarm } from "../operations";
import { QuotaHealer } from "../space/quota-healer";
import { Shortage } from "../space/shortage";
import { SpaceGuard } from "../space/space-guard";
import type { ClusterParts } from "./cluster";
import type { Core, HostOf } from "./core";
import type { RequestParts } from "./requests";

type Host = HostOf<typeof QuotaHealer> & {
  readonly storage: {
    readonly housekeeping: { readonly checkpointBytes: number };
    readonly restore: { readonly needsSpace: boolean };
  };
};

export interface SpaceParts {
  readonly space: SpaceGuard;
  readonly shortage: Shortage;
  readonly healer: QuotaHealer;
  /** Called with true when the log's disk is full, and with false when it has space again. */
  readonly logFull: (full: boolean) => void;
  /**
   * Transfers leadership if a log write has been pending for an election timeout. A leader applies an entry only after
   * writing it to its own disk. If that disk is full or hangs, the whole cluster stalls.
   */
  readonly stepDownIfDiskStalls: () => void;
}

export function assembleSpace(member: Host, core: Core, parts: RequestParts & ClusterParts): SpaceParts {
  const { self, options, state, loop, view, report } = core;
  const { quotaBytes, dataDirectory } = options;
  const restoreNeedsSpace = () => member.storage.restore.needsSpace;
  const shortage: Shortage = new Shortage({
    ...core,
    ...parts,
    isShort: () => space.isShort || loop.logIsFull || restoreNeedsSpace(),
  });
  const space = new SpaceGuard({
    ...core,
    disk: core.ports.disk,
    directories: [dataDirectory, options.logDirectory ?? dataDirectory],
    checkpointBytes: () => member.storage.housekeeping.checkpointBytes,
    quotaBytes,
    compression: options.compression ?? true,
    memberId: self,
    shortage,
    restoreNeedsSpace,
    raiseAlarm: (alarm) => parts.proposeQuietly(raiseAlarm(self, alarm)),
  });
  const healer = new QuotaHealer({
    ...core,
    member,
    recoveredIndex: core.opened.log.lastIndex,
    isReachable: (id) => core.peers.activeSinceMs(id) !== undefined,
  });
  state.moments.bytesMax = Math.floor((quotaBytes < 0 ? quotaBytesDefault : quotaBytes) / 10);

  function logFull(full: boolean): void {
    space.logFull(full);
    shortage.check();
    if (full) report("error", "the Raft log disk is full; writes are blocked, but reads are still served");
    else report("info", "the Raft log disk has free space again");
  }

  function stepDownIfDiskStalls(): void {
    const sinceMs = loop.unpersistedSinceMs;
    if (sinceMs === undefined || core.clock.monotonicMs() - sinceMs < core.electionTimeoutMs) return;
    if (view.isLeader && !view.isOnlyVoter) void shortage.stepDown();
  }

  return { space, shortage, healer, logFull, stepDownIfDiskStalls };
}

/** What a member keeps only while it leads. */
import { noMember, type LogIndex, type MemberId } from "../base/ids";
import { Inflights } from "./inflights";
import type { ConsensusOptions } from "./options";
import { Progress } from "./progress";
import { ReadIndexQueue } from "./read-index";
import type { Configuration } from "./types";

export class Leadership {
  /** What the leader knows about each other member. */
  readonly progress = new Map<MemberId, Progress>();
  readonly reads = new ReadIndexQueue();
  /** Index of the empty entry that the leader appended first in its term. */
  openingIndex: LogIndex = 0;
  /**
   * New membership changes are refused until the entry at this index is applied (R9). It is the index of the last
   * proposed change. A new leader starts with its last log index, because any unapplied entry might be a change.
   */
  pendingConfigurationIndex: LogIndex = 0;
  /** The member that leadership is being handed to, or `noMember`. */
  transferee: MemberId = noMember;
  transferElapsed = 0;
  heartbeatElapsed = 0;
  /** Bytes of entries that are appended and not committed. */
  uncommittedBytes = 0;
  /** True if appends or heartbeats may be due. `flushLeader` then creates them for the next Ready. */
  flushDue = false;
  /** True from when a follower needs a snapshot until `Raft.snapshotAvailable` supplies one. */
  snapshotAwaited = false;
  /** Set when the next Ready must request a snapshot for a follower. */
  snapshotWanted = false;
  /** Ranges of entries that the next Ready asks storage for. */
  wanted: { low: LogIndex; high: LogIndex; bytesMax: number }[] = [];

  constructor(
    /** False if the election needed outdated votes (R18). Those members must catch up, or there would be no quorum. */
    readonly honorsReceipts: boolean,
  ) {}

  /** The lowest match index of all members. `lastIndex` is the leader's own last index. */
  lowestMatch(lastIndex: LogIndex): LogIndex {
    let lowest = lastIndex;
    for (const { match } of this.progress.values()) lowest = Math.min(lowest, match);
    return lowest;
  }

  /**
   * Updates `progress` to match the members in `configuration`. Replication to a new member starts after `lastIndex`.
   */
  follow(configuration: Configuration, self: MemberId, lastIndex: LogIndex, options: ConsensusOptions): void {
    for (const id of this.progress.keys()) {
      if (!configuration.voters.includes(id) && !configuration.learners.includes(id))
        this.progress.delete(id);
    }
    for (const [ids, learner] of [
      [configuration.voters, false],
      [configuration.learners, true],
    ] as const) {
      for (const id of ids) {
        if (id === self) continue;
        const known = this.progress.get(id);
        if (known !== undefined) known.learner = learner;
        else {
          const inflights = new Inflights(options.inflightMessagesMax, options.inflightBytesMax);
          // A new member has had no time to answer yet, so it counts as active until the next quorum check.
          this.progress.set(id, new Progress(id, learner, lastIndex + 1, true, inflights));
        }
      }
    }
  }
}

/** The error of a member whose log lacks entries that it has acknowledged. */
import { InvariantError } from "../base/assert";
import { hexId, type LogIndex, type MemberId } from "../base/ids";
import { keepData } from "../base/text/keep-data";

/** Raft's guarantees no longer hold for this member. The cause is its disk or an operator, not a bug. */
export class LostEntriesError extends InvariantError {
  readonly remedy: string;

  constructor(id: MemberId, acknowledged: LogIndex, lastIndex: LogIndex) {
    const remedy =
      `remove member ${hexId(id)} from the cluster and add it again with an empty data directory. If this is a ` +
      `copy of a running member's data directory, empty only the copy. ${keepData}`;
    super(
      `this member acknowledged log entry ${acknowledged}, but its log ends at ${lastIndex}, so its disk has lost ` +
        `data; ${remedy}`,
    );
    this.remedy = remedy;
  }
}

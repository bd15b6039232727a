/** The error of a member whose log lacks entries that it has acknowledged. */
import { InvariantError } from "../base/assert";
import { hexId, type LogIndex, type MemberId } from "../base/ids";
import { keepData } from "../base/text/keep-data";

interface Position {
  readonly acknowledged: LogIndex;
  readonly lastIndex: LogIndex;
}

/**
 * This member is outdated (R18). The cause is its disk or an operator, not a bug. Raft's state stays valid, but the member
 * must take no further part.
 */
export class LostEntriesError extends InvariantError {
  /** What the log lacks. */
  readonly finding: string;
  readonly remedy: string;

  /** `position` is absent if a peer has compared the logs. */
  constructor(id: MemberId, position?: Position) {
    const finding = findingOf(position);
    const remedy =
      "if the member has moved or runs elsewhere, stop this copy and empty only its data directory. Otherwise " +
      `remove member ${hexId(id)} from the cluster and add it again with an empty data directory. ${keepData}`;
    super(`this member ${finding}, so its disk has lost data or was restored from an old copy; ${remedy}`);
    this.finding = finding;
    this.remedy = remedy;
  }
}

function findingOf(position: Position | undefined): string {
  if (position === undefined)
    return "has also run with a newer log, and acknowledged entries that this log lacks";
  const { acknowledged, lastIndex } = position;
  const found = lastIndex < acknowledged ? `ends at ${lastIndex}` : "has an earlier entry at that index";
  return `acknowledged log entry ${acknowledged}, but its log ${found}`;
}

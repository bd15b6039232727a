/** Removes the entries from the Raft log that neither a restart, a follower nor the archive needs. */
import type { LogIndex, Term } from "../../base/ids";
import type { DurableLog } from "../../storage/wal/types";

interface LogTruncationParts {
  readonly log: DurableLog;
  readonly catchupEntries: number;
  /** The log keeps all entries after each of these indexes. */
  readonly retainedAfter: readonly (LogIndex | undefined)[];
  readonly truncated: (index: LogIndex, term: Term | undefined) => void;
}

/** `coveredIndex` is the last entry that the synced database file contains. */
export async function truncateLog(parts: LogTruncationParts, coveredIndex: LogIndex): Promise<void> {
  const { log, catchupEntries, retainedAfter, truncated } = parts;
  const index = Math.min(coveredIndex - catchupEntries, ...retainedAfter.filter((at) => at !== undefined));
  if (index <= log.firstIndex) return;
  const term = log.term(index);
  await log.cut(index);
  truncated(index, term);
}

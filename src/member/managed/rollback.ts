/**
 * Detects a disk that has been rolled back: the log lacks an entry that this member acknowledged. Only the leader that
 * received the acknowledgement can tell.
 */
import type { MemberId } from "../../base/ids";
import type { Raft } from "../../consensus/raft";
import type { Acknowledged } from "./protocol";

/** A member refuses to start because its disk has been rolled back. */
export class RolledBackError extends Error {
  override readonly name = "RolledBackError";
}

/**
 * The last committed entry that `id` has acknowledged to this leader. Uncommitted entries prove nothing, because a later
 * leader may have replaced them. The leader itself acknowledges an entry by syncing it, which can happen after the commit.
 */
export function acknowledgedBy(raft: Raft, id: MemberId): Acknowledged | undefined {
  const { id: self, role, persisted, progress, commit } = raft.status();
  if (role !== "leader") return undefined;
  const synced = id === self ? persisted : progress.find((one) => one.id === id)?.match;
  if (synced === undefined) return undefined;
  const index = Math.min(synced, commit);
  const term = raft.termAt(index);
  return term === undefined ? { index } : { index, term };
}

/** Describes what this member's log has lost. Undefined if it has the entry. */
export function lossOf(raft: Raft, { index, term }: Acknowledged): string | undefined {
  const { lastIndex } = raft.briefStatus();
  const acknowledged = `its disk was rolled back: it acknowledged log entry ${index}`;
  if (lastIndex < index) return `${acknowledged}, but its log ends at ${lastIndex}`;
  const ownTerm = raft.termAt(index);
  if (term === undefined || ownTerm === undefined || ownTerm === term) return undefined;
  return `${acknowledged} of term ${term}, but its log now has term ${ownTerm} at that index`;
}

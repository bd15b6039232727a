/**
 * R18: a member counts only while its log has what the cluster remembers it acknowledging.
 *
 * A receipt is a committed entry that a member has acknowledged. An intact log never loses it, so a process whose log
 * lacks it runs on an old copy of the disk. Such a process is called outdated. The README explains the design.
 */
import type { LogIndex, MemberId } from "../base/ids";
import type { Core } from "./core";
import { LostEntriesError } from "./lost-entries";
import type { Progress } from "./progress";
import type { Receipt, Receipts } from "./types";

/** Whether this member's log lacks the entry. Committed entries are the same in all logs, so their terms need no check. */
export function lacksReceipt({ log }: Core, receipt: Receipt | undefined): boolean {
  return receipt !== undefined && receipt.index > log.commit && log.term(receipt.index) !== receipt.term;
}

/** Throws if a leader remembers an entry that this member has lost. Nothing of that leader's message takes effect. */
export function requireReceipt(core: Core, receipt: Receipt | undefined): void {
  if (receipt !== undefined && lacksReceipt(core, receipt))
    throw new LostEntriesError(core.id, { acknowledged: receipt.index, lastIndex: core.log.lastIndex });
}

/**
 * On a leader: counts each recorded receipt as an acknowledgement. No append then starts before the receipt, so an
 * outdated member cannot catch up. It has forgotten its votes too, and the original may still be running.
 */
export function honorReceipts({ leadership, receipts }: Core): void {
  if (leadership?.honorsReceipts !== true) return;
  for (const follower of leadership.progress.values()) {
    const recorded = receipts.get(follower.id);
    if (recorded === undefined || recorded.index <= (follower.receipt?.index ?? 0)) continue;
    follower.receipt = recorded;
    follower.acknowledged(recorded.index);
  }
}

/** On a leader: the newest receipt of a follower. Uncommitted entries prove nothing, because they may be replaced. */
export function newestReceipt({ log }: Core, follower: Progress): Receipt | undefined {
  const index = Math.min(follower.match, log.commit);
  const term = index > (follower.receipt?.index ?? 0) ? log.term(index) : undefined;
  if (term !== undefined) follower.receipt = { index, term };
  return follower.receipt;
}

/** On a leader: the receipts of all voters. Its own covers only synced entries, because a commit can precede its sync. */
export function receiptsOfVoters(core: Core): Receipts {
  const { leadership, log } = core;
  const receipts = new Map<MemberId, Receipt>();
  for (const id of leadership === undefined ? [] : core.voters) {
    const follower = leadership!.progress.get(id);
    const receipt = follower === undefined ? entryAt(core, log.durableCommit) : newestReceipt(core, follower);
    if (receipt !== undefined) receipts.set(id, receipt);
  }
  return receipts;
}

function entryAt({ log }: Core, index: LogIndex): Receipt | undefined {
  const term = index > 0 ? log.term(index) : undefined;
  return term === undefined ? undefined : { index, term };
}

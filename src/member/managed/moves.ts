/**
 * Reads the address changes (moves) that leaders stored in the managed record before receipts were introduced. Each
 * move names a log entry that the member acknowledged at its new address. The member's old data directory lacks that
 * entry.
 */
import { hexId, type MemberId } from "../../base/ids";
import type { ManagedRecord } from "../../state/managed-record";
import { endsBefore } from "../membership/receipts";
import type { LogEnd } from "../ports";

/**
 * Whether a log that ends at `end` lacks the entry that member `id` acknowledged after its last recorded move. This
 * protects an upgraded cluster until it has its first receipts.
 */
export function predatesMove(record: ManagedRecord | undefined, id: MemberId, end: LogEnd): boolean {
  return endsBefore(end, record?.moves?.find(({ memberId }) => memberId === hexId(id))?.acknowledged);
}

/**
 * Reads the moves that leaders stored in the managed record before there were receipts. Each names a log entry that a
 * member acknowledged at its new address. The data directory that it left behind lacks that entry.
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

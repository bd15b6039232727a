/** One segment file of the log, and where its entries are. */
import type { LogIndex, Term } from "../../base/ids";
import type { DiskFile } from "../../base/ports";

export interface Segment {
  readonly sequence: number;
  readonly path: string;
  readonly file: DiskFile;
  /** Position of the segment's first byte in the whole log, counted over all segments. */
  readonly position: number;
  /** Index and term of the last entry before this segment. */
  readonly baseIndex: LogIndex;
  readonly baseTerm: Term;
  /** The lowest index written to this segment. In older segments, all entries from this index on are obsolete. */
  lowestIndex: LogIndex;
  /**
   * File offset of the slot, a fixed place right after the segment's first frame. The slot stores how much of the log
   * has been synced, and is overwritten in place.
   */
  readonly slotAt: number;
  /** Number of bytes in use. */
  used: number;
  /** Size of the file in bytes. */
  allocated: number;
  /** `offsets[i]` is the file offset of the entry with index `firstIndex + i`. */
  firstIndex: LogIndex;
  offsets: number[];
}

const extension = ".wal";
const startReserveBytesMax = 512 * 1024;

/**
 * Bytes at the end of a segment that are reserved for the first writes after a restart. A member must write its vote
 * and a term's first entries before it can serve anything, even if the disk is full.
 */
export function startReserveBytes(segmentBytes: number): number {
  return Math.min(startReserveBytesMax, segmentBytes >> 5);
}

/** The name of a segment file. Names sort like their sequence numbers. */
export function segmentName(sequence: number): string {
  return sequence.toString(16).padStart(16, "0") + extension;
}

/** The sequence number in a segment's file name; undefined for other files. */
export function segmentSequence(name: string): number | undefined {
  return /^[0-9a-f]{16}\.wal$/.test(name) ? Number.parseInt(name.slice(0, -extension.length), 16) : undefined;
}

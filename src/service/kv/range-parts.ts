/** Sends one large RangeResponse in parts. Each part is read from the database only after the previous one is sent. */
import type { Call, PartSender } from "../../api/call";
import { refuse } from "../../base/errors";
import { waitIn } from "../../base/trace";
import type { MemberWith } from "../../member/member";
import { EncodedMessage } from "../../proto/encoded-message";
import type { RangeRequest } from "../../proto/gen/etcd/rpc_pb";
import { DamagedStateError } from "../../state/database/damage";
import type { LazyRecord } from "../../state/mvcc/packed-record";
import type { RangeSize, SlicedRange } from "../../state/mvcc/range";
import { checkStillReadable } from "../auth/permissions";
import { encodeRangeEnd, rangeRecordTag, recordFieldBytes, writeRecordField } from "./encode";
import type { Found } from "./range-meter";
import type { ReadPace } from "./read-pace";

/** A part ends with the record that reaches either limit. A connection sends up to 256 KiB in one turn. */
const partKeysMax = 512;
const partBytes = 224 * 1024;
/** Estimated memory per call, excluding its largest record: one part, plus copies in the connection and socket. */
const callBytes = 1024 ** 2;
/** gRPC has 32 bits for the length of a message. */
const messageBytesMax = 2 ** 32 - 1;
/** How long a client that is still reading may delay a compaction. */
const compactionDelayMsMax = 60_000;
/** The same limit when the database is close to its quota or is growing quickly. */
const urgentDelayMsMax = 10_000;

export interface RangeOutcome {
  /** The whole response, or its last part. */
  readonly message: EncodedMessage;
  readonly found: Found;
}

interface MeasuredRange {
  readonly member: MemberWith<"requests" | "space" | "state">;
  readonly pace: ReadPace;
  readonly sender: PartSender;
  readonly call: Call;
  readonly request: RangeRequest;
  readonly sliced: SlicedRange;
  readonly size: RangeSize;
  /** Called after each part with the time spent waiting for the client. */
  readonly waited: (durationMs: number) => void;
}

/** Sends all parts except the last, which has `more` and `count`. */
export async function sendInParts(range: MeasuredRange): Promise<RangeOutcome> {
  const { member, pace, sender, call, request, sliced, size, waited } = range;
  const header = member.headers.field(sliced.revision);
  const end = encodeRangeEnd(size.more, size.count);
  const totalBytes = header.length + size.bytes + end.length;
  if (totalBytes > messageBytesMax) throw refuse("rangeExceedsMessage");
  sender.beginParts(totalBytes, callBytes + size.longestRecordBytes);

  const buffer = new PartBuffer();
  const found = { keys: 0, bytes: 0 };
  const checkDelay = compactionDelayCheck(range);
  for (let part = header, isRead = false; ;) {
    const sentAtMs = member.monotonicMs();
    const received = sender.sendPart(part);
    try {
      // After the last row, the read no longer delays compaction.
      await (isRead ? waitIn("respond", call, received) : pace.waitForClient(call, received, checkDelay));
    } finally {
      waited(member.monotonicMs() - sentAtMs);
    }
    if (isRead) return { message: new EncodedMessage([end]), found };

    const { encoded, keys, done } = await pace.step(call, () => {
      const slice = sliced.nextLazily(partKeysMax, partBytes);
      return { encoded: buffer.encode(slice.records), keys: slice.records.length, done: slice.done };
    });
    checkStillReadable(member, call, request);
    found.keys += keys;
    found.bytes += encoded.length;
    if (found.bytes > size.bytes || (done && found.bytes < size.bytes))
      throw new DamagedStateError("row sizes do not match the key index");
    part = encoded;
    isRead = done;
  }
}

/** Returns a function that throws once the read has delayed a compaction for too long. */
function compactionDelayCheck({ member, sliced }: MeasuredRange): (isStalled: boolean) => void {
  const { state, space } = member;
  let sinceMs: number | undefined;
  return (isStalled) => {
    if (state.compactedRevision <= sliced.at) return;
    sinceMs ??= member.monotonicMs();
    const delayMsMax = space.held.isUrgent ? urgentDelayMsMax : compactionDelayMsMax;
    const isOverdue = member.monotonicMs() - sinceMs > delayMsMax;
    const isSpaceRunningOut = space.held.isAtLimit || !space.hasSpareBytes();
    if (isStalled || isOverdue || isSpaceRunningOut) throw refuse("compacted");
  };
}

/** All parts of a response use the same memory. New buffers would cause frequent full garbage collections. */
class PartBuffer {
  #bytes = Buffer.alloc(0);

  /** The result is valid until the next call. */
  encode(records: readonly LazyRecord[]): Uint8Array {
    let length = 0;
    for (const record of records) length += recordFieldBytes(record);
    if (length > this.#bytes.length) this.#bytes = Buffer.allocUnsafeSlow(length + partBytes / 8);
    let at = 0;
    for (const record of records) at = writeRecordField(this.#bytes, at, rangeRecordTag, record);
    return this.#bytes.subarray(0, at);
  }
}

/**
 * Answers the Range requests that are too large for one turn of the event loop. If the key index knows the size of the
 * response, it is sent while it is read (`range-parts.ts`). Other responses are built in memory first.
 */
import type { Call } from "../../api/call";
import { refuse, StoreError } from "../../base/errors";
import { loneRangeBytesMax, unreadRangeBytesMax, waitingRangesMax } from "../../base/limits";
import type { MemberWith } from "../../member/member";
import type { FairGate } from "../../member/scheduling/fair-gate";
import type { EncodedMessage } from "../../proto/encoded-message";
import type { RangeRequest } from "../../proto/gen/etcd/rpc_pb";
import type { RangeSize, SlicedRange } from "../../state/mvcc/range";
import { checkRead } from "../auth/permissions";
import { encodeRangeEnd, rangeRecordTag } from "./encode";
import type { RangeMeter } from "./range-meter";
import { type RangeOutcome, sendInParts } from "./range-parts";
import { checkWanted, type ReadPace } from "./read-pace";
import { RecordChunks } from "./record-chunks";

type Host = MemberWith<"health" | "quotas" | "requests" | "space" | "state">;

/**
 * Limits for one slice of a large range. They keep a slice under a millisecond, and the garbage collector can run
 * between slices.
 */
const sliceKeysMax = 256;
const sliceBytesMax = 512 * 1024;
/**
 * A large range is read for this long, slice by slice, before it yields to the event loop. A concurrent put takes several
 * event-loop turns, so it is delayed by a multiple of this time.
 */
export const sliceMs = 1.5;
/** How many large ranges are read at the same time. Further ones wait. */
const largeRangesMax = 4;
/** A response that is sent in parts gives up its slot after this time, so that slow clients cannot occupy all slots. */
const sendingSlotMs = 100;
/** A response up to this size is built in memory, so that its client neither delays compaction nor fails because of it. */
const builtBytesMax = 4 * 1024 ** 2;
/** Keys to scan per step when computing the response size. One step takes about a millisecond. */
const measuredKeysMax = 4_096;

/** Limits for the responses that are built in memory. */
export interface LargeRangeLimits {
  /**
   * Limits the total bytes of the large ranges that are being read. A range that takes the total over the limit is
   * refused, unless no other large range is being read.
   */
  readonly rangeBytesMax?: number;
  /** A larger range is refused even if no other is being read. */
  readonly loneRangeBytesMax?: number;
}

export class LargeRanges {
  /** Large read-only transactions share these slots. */
  readonly gate: FairGate;
  /** Bytes of the responses that are being built. */
  #builtBytes = 0;

  constructor(
    private readonly member: Host,
    private readonly pace: ReadPace,
    private readonly meter: RangeMeter,
    private readonly limits: LargeRangeLimits,
  ) {
    this.gate = member.scheduler.gate(largeRangesMax, waitingRangesMax, { reserves: true });
  }

  /** The caller must first validate the request and, for a linearizable read, wait for the read index. */
  async answer(request: RangeRequest, call: Call): Promise<EncodedMessage> {
    const freeSlot = await this.gate.enter(call);
    try {
      // Check again: while the request was queued, permissions may have changed or corruption may have been detected.
      checkRead(this.member, call, request.key, request.rangeEnd);
      this.member.health.consistency.requireReadable();
      return await this.#metered(request, call, freeSlot);
    } finally {
      freeSlot();
    }
  }

  async #metered(request: RangeRequest, call: Call, freeSlot: () => void): Promise<EncodedMessage> {
    let beganAtMs = this.member.monotonicMs();
    // Exclude time spent waiting for the client, so that a slow client does not make the member look slow.
    const waited = (durationMs: number): void => void (beganAtMs += durationMs);
    try {
      const { message, found } = await this.#read(request, call, freeSlot, waited);
      this.meter.ended(request, call.trace, beganAtMs, found);
      return message;
    } catch (error) {
      if (error instanceof StoreError) this.meter.ended(request, call.trace, beganAtMs, error);
      throw error;
    }
  }

  async #read(
    request: RangeRequest,
    call: Call,
    freeSlot: () => void,
    waited: (durationMs: number) => void,
  ): Promise<RangeOutcome> {
    const { member, pace } = this;
    const sender = call.partSender;
    const sliced = member.state.keys.rangeSliced(request);
    try {
      const keysMax = request.limit > 0n ? Number(request.limit) : Infinity;
      const mayBeLarge = keysMax * member.state.store.rows.longestBytes > builtBytesMax;
      if (sender === undefined || !sliced.isMeasurable || !mayBeLarge) return await this.#build(sliced, call);
      const size = await this.#measure(sliced, call);
      if (size.bytes <= builtBytesMax) return await this.#build(sliced, call);
      void member.pause(sendingSlotMs).then(freeSlot);
      return await sendInParts({ member, pace, sender, call, request, sliced, size, waited });
    } finally {
      sliced.close();
    }
  }

  async #measure(sliced: SlicedRange, call: Call): Promise<RangeSize> {
    for (;;) {
      const beganAtMs = this.member.monotonicMs();
      const size = sliced.measure(measuredKeysMax);
      const tookMs = this.member.monotonicMs() - beganAtMs;
      call.trace?.worked(beganAtMs, tookMs, 0);
      if (size !== undefined) return size;
      await this.yieldToOthers(call, tookMs);
    }
  }

  async #build(sliced: SlicedRange, call: Call): Promise<RangeOutcome> {
    const { member, limits } = this;
    const bytesMax = limits.rangeBytesMax ?? unreadRangeBytesMax;
    let keys = 0;
    /** This range's share of `#builtBytes`. */
    let heldBytes = 0;
    try {
      const chunks = new RecordChunks(member.headers.field(sliced.revision), rangeRecordTag);
      let sinceMs = member.monotonicMs();
      let slicedAtMs = sinceMs;
      let chargedBytes = 0;
      for (;;) {
        const { records, done, more, count } = sliced.nextLazily(sliceKeysMax, sliceBytesMax);
        chunks.add(records);
        keys += records.length;
        const { bytes } = chunks;
        this.#builtBytes += bytes + sliced.sortedBytes - heldBytes;
        heldBytes = bytes + sliced.sortedBytes;
        if (heldBytes > (limits.loneRangeBytesMax ?? loneRangeBytesMax)) throw refuse("rangeTooLarge");
        if (this.#builtBytes > bytesMax && this.#builtBytes > heldBytes && heldBytes > 0)
          throw refuse("overloaded");
        const nowMs = member.monotonicMs();
        call.trace?.worked(slicedAtMs, nowMs - slicedAtMs, records.length);
        slicedAtMs = nowMs;
        if (done) return { message: chunks.finish(encodeRangeEnd(more, count)), found: { keys, bytes } };
        if (nowMs - sinceMs < sliceMs) continue;
        await this.yieldToOthers(call, nowMs - sinceMs, bytes - chargedBytes);
        chargedBytes = bytes;
        slicedAtMs = sinceMs = member.monotonicMs();
      }
    } finally {
      this.#builtBytes -= heldBytes;
    }
  }

  /** Lets other work run. Throws if the call was canceled or the member stops. */
  async yieldToOthers(call: Call, tookMs: number, bytes = 0): Promise<void> {
    await this.member.scheduler.nextSlice(call, tookMs, bytes);
    checkWanted(this.member, call);
  }
}

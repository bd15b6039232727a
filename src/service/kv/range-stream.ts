/**
 * KV.RangeStream of etcd 3.7: a range response that is split into several messages ("parts"), all read at one revision
 * (E19). Only the last part has the header, `more` and `count`. Kubernetes counts the keys in the last part, so that
 * part must not be empty. Therefore a part is sent only once it is known whether more keys follow.
 */
import { GrpcCode, refuse, StoreError } from "../../base/errors";
import { unreadRangeBytesMax, waitingRangesMax } from "../../base/limits";
import type { MemberWith } from "../../member/member";
import {
  type RangeRequest,
  type RangeRequestSchema,
  RangeRequest_SortOrder as SortOrder,
  RangeRequest_SortTarget as SortTarget,
  type RangeStreamResponseSchema,
} from "../../proto/gen/etcd/rpc_pb";
import { varintSize, writeVarint } from "../../proto/wire";
import { isFiltered } from "../../state/key-reader";
import type { SlicedRange } from "../../state/mvcc/range";
import { type Call, type ServerStream } from "../../api/call";
import { EncodedMessage } from "../../proto/encoded-message";
import { checkRead, checkStillReadable } from "../auth/permissions";
import { encodeRangeEnd, encodeRecords, rangeRecordTag } from "./encode";
import type { ReadPace } from "./read-pace";
import type { FairGate } from "../../member/scheduling/fair-gate";

type Host = MemberWith<"health" | "quotas" | "requests" | "space" | "state">;

/**
 * The maximum number of keys in a stream's first message. For later messages, the limit is doubled or halved to bring
 * their size close to --max-request-bytes.
 */
const firstPartKeys = 10;
const partKeysMax = 500;
/** How many streams may be open at a time. Each holds up to 16 MiB of parts while its client is slow. */
const openStreamsMax = Math.max(8, Math.floor(unreadRangeBytesMax / (16 * 1024 ** 2)));

type Stream = ServerStream<typeof RangeRequestSchema, typeof RangeStreamResponseSchema>;

export class RangeStreams {
  readonly #member: Host;
  readonly #requestBytesMax: number;
  readonly #pace: ReadPace;
  readonly #open: FairGate;

  constructor(member: Host, pace: ReadPace, requestBytesMax: number) {
    this.#pace = pace;
    this.#member = member;
    this.#open = member.scheduler.gate(openStreamsMax, waitingRangesMax);
    this.#requestBytesMax = requestBytesMax;
  }

  /**
   * Answers a request that is already validated. A linearizable request must already have waited for its read index.
   */
  answer(request: RangeRequest, stream: Stream, call: Call): Promise<void> {
    this.#member.scheduler.noticeRead(call, request.serializable);
    return this.#open.pass(() => this.#answer(request, stream, call), call);
  }

  async #answer(request: RangeRequest, stream: Stream, call: Call): Promise<void> {
    // Check again, because permissions may have changed or damage may have been found during the wait for a slot.
    checkRead(this.#member, call, request.key, request.rangeEnd);
    this.#member.health.consistency.requireReadable();
    // Streams that have ended during the wait may have left their last parts unread.
    call.refuseBesideUnread?.(0);
    const sliced = this.#member.state.keys.rangeSliced(request);
    try {
      await this.#send(request, sliced, stream, call);
    } finally {
      sliced.close();
    }
  }

  async #send(request: RangeRequest, sliced: SlicedRange, stream: Stream, call: Call): Promise<void> {
    const header = this.#member.headers.field(sliced.revision);
    const partBytes = this.#requestBytesMax;
    let keysMax = firstPartKeys;
    let held: Uint8Array | undefined;
    for (;;) {
      const { encoded, done, more, count } = await this.#read(sliced, keysMax, 2 * partBytes, call);
      checkStillReadable(this.#member, call, request);
      if (encoded.length > 0) {
        if (held !== undefined && !stream.send(part([held]))) await this.#drained(stream, sliced, call);
        held = encoded;
        if (call.trace !== undefined) call.trace.streamedBytes += held.length;
        if (held.length < partBytes / 2) keysMax = Math.min(keysMax * 2, partKeysMax);
        else if (held.length > partBytes * 2) keysMax = Math.max(1, keysMax >> 1);
      }
      if (done) {
        const end = encodeRangeEnd(more, count);
        stream.send(part(held === undefined ? [header, end] : [header, held, end]));
        return;
      }
    }
  }

  /** Reads the next keys when it is this stream's turn. */
  #read(sliced: SlicedRange, keysMax: number, bytesMax: number, call: Call) {
    return this.#pace.step(call, () => {
      const { records, ...slice } = sliced.nextLazily(keysMax, bytesMax);
      return { ...slice, keys: records.length, encoded: encodeRecords(rangeRecordTag, records) };
    });
  }

  /**
   * Waits until the client can receive more. Throws if revision `at` has been compacted, and either its space is needed
   * or the client is stalled. A stalled client also loses its slot if other streams wait for one.
   */
  #drained(stream: Stream, { at }: SlicedRange, call: Call): Promise<void> {
    const { state, space } = this.#member;
    return this.#pace.waitForClient(call, stream.drained(), (isStalled) => {
      if (state.compactedRevision > at && (isStalled || space.held.isUrgent || !space.hasSpareBytes()))
        throw refuse("compacted");
      if (isStalled && this.#open.waiting > 0) throw refuse("overloaded");
    });
  }
}

/** Encodes a RangeStreamResponse from the encoded fields of its RangeResponse. */
function part(fields: readonly Uint8Array[]): EncodedMessage {
  const bytes = fields.reduce((sum, field) => sum + field.length, 0);
  const prefix = new Uint8Array(1 + varintSize(bytes));
  prefix[0] = 0x0a;
  writeVarint(prefix, 1, bytes);
  return new EncodedMessage([prefix, ...fields]);
}

/**
 * Refuses the ranges that etcd does not stream. Like etcd, it accepts a sort target without an order. etcd then sorts each
 * part separately, while here the parts together equal the response of Range.
 */
export function refuseUnstreamable(request: RangeRequest): void {
  const natural =
    request.sortOrder === SortOrder.NONE ||
    (request.sortTarget === SortTarget.KEY && request.sortOrder === SortOrder.ASCEND);
  if (!natural) {
    throw new StoreError(GrpcCode.unimplemented, "RangeStream does not support custom sort orders");
  }
  if (isFiltered(request)) {
    throw new StoreError(GrpcCode.unimplemented, "RangeStream does not support revision filters");
  }
}

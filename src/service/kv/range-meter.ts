import { type Trace, traceIdField } from "../../base/trace";
import type { MemberWith } from "../../member/member";
import { type SlowApplyFields, slowRange } from "../../member/slow-apply";
import type { RangeRequest } from "../../proto/gen/etcd/rpc_pb";
import type { RangeAnswer } from "../../state/mvcc/range";

/** One in this many single-key reads is timed. Must be a power of two. */
const timedEvery = 64;

/** The number of key-values that a range found, and their size. */
export interface Found {
  readonly keys: number;
  readonly bytes: number;
}

/**
 * Records Range durations in the metrics, and logs slow Ranges. Reading the clock costs as much as reading a key, so
 * only every 64th single-key read is timed, and those that are sampled for distributed tracing. The other single-key
 * reads report the last measured duration.
 */
export class RangeMeter {
  #keys = 0;
  #keyMs = 0;

  constructor(
    private readonly member: MemberWith,
    private readonly slow: (fields: SlowApplyFields) => void,
  ) {}

  /** Returns the start time, which {@link ended} needs. Undefined for a read that is not timed. */
  begins({ rangeEnd }: RangeRequest, trace: Trace | undefined): number | undefined {
    const isEstimated = rangeEnd.length === 0 && (++this.#keys & (timedEvery - 1)) !== 0;
    if (isEstimated && trace?.sample === undefined) return undefined;
    return this.member.monotonicMs();
  }

  /**
   * Records a finished range in the metrics, logs it if it was slow, and returns its duration in
   * milliseconds.
   */
  ended(
    request: RangeRequest,
    trace: Trace | undefined,
    beganAtMs: number | undefined,
    outcome: RangeAnswer | Found | Error,
  ): number {
    const tookMs = beganAtMs === undefined ? this.#keyMs : this.member.monotonicMs() - beganAtMs;
    if (request.rangeEnd.length === 0) this.#keyMs = tookMs;
    const { observer, warningApplyMs } = this.member.options;
    observer?.ranged(tookMs, !(outcome instanceof Error));
    if (beganAtMs === undefined || tookMs < warningApplyMs) return tookMs;
    const found = "records" in outcome ? sumOf(outcome.records) : outcome;
    this.slow({ ...slowRange(request, tookMs, warningApplyMs, found), ...traceIdField(trace) });
    return tookMs;
  }
}

function sumOf(records: readonly Uint8Array[]): Found {
  return { keys: records.length, bytes: records.reduce((sum, { length }) => sum + length, 0) };
}

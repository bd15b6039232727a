/** Decides which requests are traced, and limits what clients can add to that. */
import type { TraceHeaders } from "../api/call";
import type { Sample } from "../base/trace";
import { newTraceIdHex } from "./ids";
import { parseTraceparent, parseTracestate } from "./trace-context";

/** The limit on requests that are exported only because their callers marked them as sampled. */
export const forcedPerSecondMax = 1_000;
/** The limit on all requests without a login while authentication is on. They do not count against the other limit. */
export const strangersPerSecondMax = 10;

class PerSecondLimit {
  #sinceMs = -Infinity;
  #count = 0;

  constructor(private readonly countMax: number) {}

  admits(nowMs: number): boolean {
    if (nowMs - this.#sinceMs >= 1_000) [this.#sinceMs, this.#count] = [nowMs, 0];
    return ++this.#count <= this.countMax;
  }
}

export class Sampling {
  readonly #forced = new PerSecondLimit(forcedPerSecondMax);
  readonly #strangers = new PerSecondLimit(strangersPerSecondMax);

  constructor(
    private readonly samplesPerMillion: number,
    private readonly random: () => number = Math.random,
  ) {}

  /** Called when a request starts. As in etcd, the caller's decision comes first, also if it is against sampling. */
  decide({ traceparent, tracestate }: TraceHeaders): Sample | undefined {
    const parent = parseTraceparent(traceparent);
    if (parent?.isSampled === false) return undefined;
    const isDrawn = this.random() * 1_000_000 < this.samplesPerMillion;
    if (parent !== undefined) {
      const { traceId, spanId } = parent;
      return { traceId, parentSpanId: spanId, traceState: parseTracestate(tracestate), isForced: !isDrawn };
    }
    if (!isDrawn) return undefined;
    return { traceId: newTraceIdHex(), parentSpanId: undefined, traceState: "", isForced: false };
  }

  /** Whether a sampled request may be exported. Called when it ends, because its login is not verified at the start. */
  admits({ isForced }: Sample, isStranger: boolean, nowMs: number): boolean {
    if (isStranger) return this.#strangers.admits(nowMs);
    return !isForced || this.#forced.admits(nowMs);
  }
}

/** Timings and counts of one request, recorded as it passes through the member, to explain slow requests. */
import type { Message } from "@bufbuild/protobuf";
import type { StoreError } from "./errors";

/** The key or key range of a request. The fields mean the same as in etcd's API. */
export interface TracedKeys {
  readonly key: Uint8Array;
  readonly rangeEnd?: Uint8Array;
}

export const stageNames = ["receive", "consensus", "queue", "execute", "respond"] as const;
export type Stage = (typeof stageNames)[number];

/** The place of a sampled request in a distributed trace (`tracing/README.md`). IDs are in hex. */
export interface Sample {
  readonly traceId: string;
  /** The caller's span. Undefined if the trace starts at this member. */
  readonly parentSpanId: string | undefined;
  /** The caller's `tracestate` header, or empty. */
  readonly traceState: string;
  /** True if the request is sampled only because its caller asked for that. */
  readonly isForced: boolean;
}

/** A message on a long-lived stream that is exported like a request of its own. */
export interface SampledMessage {
  readonly trace: Trace;
  end(error?: StoreError): void;
}

/** Measures for how long committed entries have waited to be applied, in total. */
export class ApplyBacklogTime {
  #earlierMs = 0;
  #sinceMs: number | undefined;

  get isRunning(): boolean {
    return this.#sinceMs !== undefined;
  }

  start(atMs: number): void {
    this.#sinceMs ??= atMs;
  }

  stop(atMs: number): void {
    this.#earlierMs = this.totalMs(atMs);
    this.#sinceMs = undefined;
  }

  totalMs(atMs: number): number {
    return this.#earlierMs + Math.max(0, atMs - (this.#sinceMs ?? atMs));
  }
}

const systemNowMs = (): number => performance.now();

/**
 * A request is in one stage at a time, and may return to a stage. Every request has a trace, so it must be cheap: a
 * request that does not wait unusually only reuses clock readings that the member takes anyway. Times are monotonic.
 */
export class Trace {
  keys: TracedKeys | undefined = undefined;
  writes = false;
  /** When the request's last write was proposed, and when this member had applied it. 0 until then. */
  proposedAtMs = 0;
  appliedAtMs = 0;
  /** How long the request kept the event loop busy. The pauses between slices of long work do not count. */
  busyMs = 0;
  /** The number of keys that the request has read. */
  found = 0;
  /** The size of the response, if it was streamed in chunks. */
  streamedBytes = 0;
  /** The quotas that have counted this request (`member/quotas/limiter.ts`). */
  countedBy: object[] | undefined = undefined;
  /** Set if the request is sampled for distributed tracing. */
  sample: Sample | undefined = undefined;
  /** Set on a long-lived stream while distributed tracing is enabled. Returns undefined if the message is not sampled. */
  sampleMessage: ((request: Message) => SampledMessage | undefined) | undefined = undefined;

  /** Undefined until the request enters a stage. */
  #stage: Stage | undefined = undefined;
  /** The totals below cover the time up to here. */
  #sinceMs: number;
  /** When the last measured work ended. 0 if the request has entered a stage since. */
  #workedUntilMs = 0;
  #receiveMs = 0;
  #consensusMs = 0;
  #queueMs = 0;
  #executeMs = 0;
  /** See {@link waitsBehind}. Unset when the stage ends. */
  #backlog: ApplyBacklogTime | undefined = undefined;
  #backlogBeforeMs = 0;

  constructor(
    readonly startedAtMs: number,
    private readonly nowMs: () => number = systemNowMs,
  ) {
    this.#sinceMs = startedAtMs;
  }

  touches(keys: TracedKeys | undefined): void {
    this.keys = keys;
  }

  /**
   * Ends the current stage. Without `atMs`, only a sampled request reads the clock. Any other enters the stage at the
   * last time that it knows.
   */
  enter(stage: Stage, atMs = this.sample === undefined ? this.#workedUntilMs : this.nowMs()): void {
    if (atMs > this.#sinceMs) {
      const behindMs = this.#behindMs(atMs);
      const spentMs = atMs - this.#sinceMs - behindMs;
      this.#sinceMs = atMs;
      this.#queueMs += behindMs;
      const left = this.#stage ?? "receive";
      if (left === "receive") this.#receiveMs += spentMs;
      else if (left === "consensus") this.#consensusMs += spentMs;
      else if (left === "queue") this.#queueMs += spentMs;
      else if (left === "execute") this.#executeMs += spentMs;
    }
    this.#stage = stage;
    this.#workedUntilMs = 0;
    this.#backlog = undefined;
  }

  /**
   * Call this after entering the stage "consensus". While earlier entries wait to be applied, the request could not
   * continue even with a quorum, so that part of the stage counts as "queue".
   */
  waitsBehind(backlog: ApplyBacklogTime): void {
    this.#backlog = backlog;
    this.#backlogBeforeMs = backlog.totalMs(this.#sinceMs);
  }

  #behindMs(untilMs: number): number {
    if (this.#backlog === undefined) return 0;
    return Math.max(
      0,
      Math.min(this.#backlog.totalMs(untilMs) - this.#backlogBeforeMs, untilMs - this.#sinceMs),
    );
  }

  /** See {@link waitIn}. */
  waits(stage: Stage, wait: Promise<unknown>): void {
    this.enter(stage, this.nowMs());
    // If the wait fails, the request stays in its stage, and the caller handles the error.
    wait.then(
      () => this.enter("execute", this.nowMs()),
      () => undefined,
    );
  }

  proposed(atMs: number): void {
    this.writes = true;
    this.proposedAtMs = atMs;
    this.appliedAtMs = 0;
    this.enter("consensus", atMs);
  }

  applied(beganAtMs: number, tookMs: number): void {
    this.appliedAtMs = beganAtMs + tookMs;
    this.worked(beganAtMs, tookMs, 0);
  }

  /** Records time spent executing the request. `beganAtMs` is undefined if `tookMs` is only an estimate. */
  worked(beganAtMs: number | undefined, tookMs: number, found: number): void {
    this.busyMs += tookMs;
    this.found += found;
    if (beganAtMs === undefined) return;
    this.enter("execute", beganAtMs);
    this.#workedUntilMs = beganAtMs + tookMs;
  }

  /**
   * Splits the request's duration into stages. If the request failed midway, the remaining time is counted in the stage
   * where it failed. A request that never entered a stage has only executed.
   */
  stages(durationMs: number): Record<Stage, number> {
    const totals = {
      receive: this.#receiveMs,
      consensus: this.#consensusMs,
      queue: this.#queueMs,
      execute: this.#executeMs,
      respond: Infinity,
    };
    const lastStageUntilMs = this.#workedUntilMs || this.startedAtMs + durationMs;
    const behindMs = this.#behindMs(lastStageUntilMs);
    totals.queue += behindMs;
    totals[this.#stage ?? "execute"] += Math.max(0, lastStageUntilMs - this.#sinceMs - behindMs);
    // "respond" gets what is left, because a duration may exclude the waits for a slow client.
    let leftMs = durationMs;
    for (const stage of stageNames) {
      totals[stage] = Math.min(totals[stage], leftMs);
      leftMs -= totals[stage];
    }
    return totals;
  }
}

/** Returns `wait`, and counts the time until it resolves in `stage`. It reads the clock twice, so avoid it on a hot path. */
export function waitIn<Result>(
  stage: Stage,
  request: { readonly trace?: Trace | undefined } | undefined,
  wait: Promise<Result>,
): Promise<Result> {
  request?.trace?.waits(stage, wait);
  return wait;
}

/** The field that links a log line about a request to its distributed trace. Empty if the request is not sampled. */
export function traceIdField(trace: Trace | undefined): { readonly trace_id?: string } {
  return trace?.sample === undefined ? {} : { trace_id: trace.sample.traceId };
}

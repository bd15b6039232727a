/**
 * Counts the requests of all APIs, and samples some in detail. An unsampled request costs one subtraction and three
 * comparisons. See `service/status/activity/README.md` for the sampling rules.
 */
import type { TracedCall } from "../../../api/call";
import type { Clock } from "../../../base/ports";
import { spanOfKeys } from "./key-span";
import { Outcomes } from "./outcomes";
import { Periods } from "./periods";
import type { Row, SlowRequest, Subject } from "./report";

/** Each method gets this many samples per second, plus one for every `requestsPerExtraSample` requests. */
const samplesPerSecond = 20;
const requestsPerExtraSample = 500;
/** A request that takes at least this much processing time is always sampled. Sampling adds under 1 % to its cost. */
const costlyMs = 1;
const slowPerSecondMax = 4;
const nameCharactersMax = 64;

/** The groups of methods that have their own request rate in the console's charts. */
export const methodKinds = ["range", "put", "txn", "delete", "other"] as const;
export type MethodKind = (typeof methodKinds)[number];

/** The sizes of a request and its response. They are read only if the request is sampled or slow. */
export interface Sizes {
  readonly requestBytes: number;
  readonly answerBytes: number;
}

interface Sample {
  readonly row: Row;
  weight: number;
}

/** The sampling state of one method. Methods are sampled separately, so that a busy one does not hide the others. */
export class MethodCounter {
  /** `gap` is the number of requests from one sample to the next. `left` is how many of them are still to come. */
  left = 1;
  gap = 1;
  /** The mean number of requests per sample. */
  stride = 1;
  /** Requests in the current second. */
  requests = 0;
  samplesLeft = 2 * samplesPerSecond;
  last: Sample | undefined;

  constructor(
    readonly name: string,
    readonly kind: MethodKind,
  ) {}
}

interface SamplerOptions {
  readonly member: string;
  /** Requests that take this long are slow. */
  readonly slowMs: number;
  readonly clock: Pick<Clock, "monotonicMs" | "wallMs">;
  readonly random?: () => number;
}

export class Sampler {
  readonly slowMs: number;
  /** The total number of requests of each kind, as of the last {@link tick}. */
  readonly requests: Record<MethodKind, number> = { range: 0, put: 0, txn: 0, delete: 0, other: 0 };
  readonly periods = new Periods();
  readonly outcomes = new Outcomes();
  readonly #startedAtMs: number;
  readonly #counters = new Map<string, MethodCounter>();
  #samples: Sample[] = [];
  #slow: SlowRequest[] = [];
  #slowCount = 0;
  #slowFloorMs = 0;
  /** The time of the last {@link tick}, in milliseconds since the sampler was created. */
  #tickedAtMs = 0;

  constructor(private readonly options: SamplerOptions) {
    this.slowMs = options.slowMs;
    this.#startedAtMs = options.clock.monotonicMs();
  }

  /**
   * Returns the counter of a method. Counters are never removed, so `name` must not come from client input.
   */
  counter(name: string, kind: MethodKind = "other"): MethodCounter {
    let counter = this.#counters.get(name);
    if (counter === undefined) this.#counters.set(name, (counter = new MethodCounter(name, kind)));
    return counter;
  }

  /**
   * Counts a finished request. Pass undefined as `durationMs` if the duration does not reflect the server's speed, as
   * with a long-lived stream.
   */
  count(
    method: MethodCounter,
    call: TracedCall,
    sizes: Sizes,
    durationMs: number | undefined,
    error: string | undefined,
  ): void {
    if (durationMs !== undefined && durationMs >= this.slowMs) {
      this.#slowCount++;
      if (durationMs > this.#slowFloorMs) this.#keepSlow(method, call, sizes, durationMs, error);
    }
    if (call.trace.busyMs >= costlyMs) {
      this.requests[method.kind]++;
      this.#samples.push({ row: rowOf(method, call, sizes, durationMs, error), weight: 1 });
    } else if (--method.left === 0) this.#sample(method, rowOf(method, call, sizes, durationMs, error));
  }

  #sample(method: MethodCounter, row: Row): void {
    method.last = { row, weight: method.gap };
    method.requests += method.gap;
    this.#samples.push(method.last);
    if (--method.samplesLeft <= 0) {
      // This second's sample budget is used up, so halve the sampling rate.
      method.stride *= 2;
      method.samplesLeft = samplesPerSecond;
    }
    // Randomize the gap: with a periodic workload, a fixed one might always sample the same key.
    const random = this.options.random ?? Math.random;
    method.left = method.gap = 1 + Math.floor(random() * (2 * method.stride - 1));
  }

  #keepSlow(
    method: MethodCounter,
    call: TracedCall,
    sizes: Sizes,
    durationMs: number,
    error: string | undefined,
  ): void {
    const { trace } = call;
    this.#slow.push({
      of: subjectOf(method.name, call, call.remote),
      member: this.options.member,
      atMs: Math.round(this.options.clock.wallMs() - durationMs),
      durationMs,
      stagesMs: trace.stages(durationMs),
      found: trace.found,
      requestBytes: sizes.requestBytes,
      responseBytes: sizes.answerBytes + trace.streamedBytes,
      ...(error === undefined ? {} : { error }),
    });
    // Under overload, every request is slow. So once enough are recorded in this second, record only even slower ones.
    if (this.#slow.length >= slowPerSecondMax) this.#slowFloorMs = 1.25 * durationMs;
  }

  /** Called once a second. Moves the collected samples into `periods`, and adjusts each method's sampling rate. */
  tick(): void {
    const sinceMs = this.#tickedAtMs;
    this.#tickedAtMs = this.options.clock.monotonicMs() - this.#startedAtMs;
    for (const method of this.#counters.values()) {
      // The last sample also stands for the unsampled requests after it. This keeps each method's count exact.
      const after = method.gap - method.left;
      if (method.last !== undefined) method.last.weight += after;
      const requests = method.requests + after;
      const wanted = samplesPerSecond + requests / requestsPerExtraSample;
      this.requests[method.kind] += requests;
      method.stride = Math.max(1, Math.round(requests / wanted));
      method.samplesLeft = Math.ceil(2 * wanted);
      method.left = method.gap = 1;
      method.requests = 0;
      method.last = undefined;
    }
    for (const { row } of this.#samples)
      if (row.failed === 0 && row.of.key !== undefined) this.outcomes.remember(row.of);
    const failures = this.outcomes.tick();
    if (this.#samples.length === 0 && failures.length === 0) return;
    const tally = this.periods.current((sinceMs + this.#tickedAtMs) / 2);
    for (const { row, weight } of this.#samples) tally.addSample(row, weight);
    for (const { count, isLockedOut: _, ...of } of failures) tally.addErrors(of, count);
    tally.addSlow(this.#slow, this.#slowCount);
    this.#samples = [];
    this.#slow = [];
    this.#slowCount = this.#slowFloorMs = 0;
  }

  /**
   * Sums the request statistics over a time window. The window is `windowMs` long and ends at the last {@link tick}.
   */
  sum(windowMs: number): ReturnType<Periods["sum"]> {
    return this.periods.sum(windowMs, this.#tickedAtMs);
  }
}

/** The first word of a User-Agent header. The header is untrusted, so length and character set are restricted. */
export function agentName(header: string | undefined): string {
  const word = /^[\w.+/-]{1,40}/.exec(header ?? "")?.[0] ?? "";
  // If the header is long, copy the word. A plain substring keeps the whole header in memory.
  return header !== undefined && header.length > 256 ? Buffer.from(word).toString() : word;
}

export function userName(user: string): string {
  return user.length > nameCharactersMax ? `${user.slice(0, nameCharactersMax)}…` : user;
}

/** Removes the port from a client's address. */
export function hostOf(remote: string): string {
  const port = remote.lastIndexOf(":");
  return port === -1 ? remote : remote.slice(0, port);
}

function subjectOf(method: string, { trace, caller, userAgent }: TracedCall, client: string): Subject {
  const user = userName(caller.user);
  const agent = agentName(userAgent);
  if (trace.keys === undefined) return { method, client, user, agent };
  const { key, isPrefix } = spanOfKeys(trace.keys);
  return { method, client, user, agent, key, isPrefix };
}

function rowOf(
  method: MethodCounter,
  call: TracedCall,
  sizes: Sizes,
  durationMs: number | undefined,
  error: string | undefined,
): Row {
  const { trace, remote } = call;
  return {
    of: subjectOf(method.name, call, hostOf(remote)),
    requests: 1,
    samples: 1,
    writes: trace.writes ? 1 : 0,
    failed: error === undefined ? 0 : 1,
    found: trace.found,
    bytes: sizes.requestBytes + sizes.answerBytes + trace.streamedBytes,
    busyMs: trace.busyMs,
    timed: durationMs === undefined ? 0 : 1,
    totalMs: durationMs ?? 0,
    longestMs: durationMs ?? 0,
  };
}

/** Runs the benchmark: connects, prepares, measures and checks. */
import { openConnections, storeRevision } from "./client";
import type { Connection } from "../../client/grpc-connection";
import { runLeaseLoad } from "./lease-load";
import { type Limits, Measurement, Pace } from "./measurement";
import type { BenchOptions } from "./options";
import { type ProbeReport, startProbe } from "./probe";
import { keyChooser, requestTemplate, type RequestTemplate } from "./requests";
import { ProfileLoad } from "./profile-load";
import { isProfile, profiles } from "./profiles";
import { requestsFrom, runUnaryLoad } from "./unary-load";
import { timeBytes, watchedKeys, Watchers, writeTime } from "./watch-load";

/** A run is aborted when there is no response for this long. */
const responseTimeoutMs = 30_000;

interface RevisionCheck {
  readonly before: bigint;
  readonly after: bigint;
  /**
   * Bounds for `after - before`. `expectedMin` is the number of successful writes. `expectedMax` adds the failed writes
   * that may have taken effect.
   */
  readonly expectedMin: number;
  readonly expectedMax: number;
  readonly passed: boolean;
}

export interface BenchResult {
  readonly options: BenchOptions;
  readonly measurement: Measurement;
  readonly elapsedMs: number;
  /** Number of operations that succeeded during the warm-up. */
  readonly warmUpOperations: number;
  /** CPU time of this process during the measurement. */
  readonly generatorCpuMs: number;
  readonly probe: ProbeReport | undefined;
  readonly revision: RevisionCheck | undefined;
  readonly watch: WatchResult | undefined;
  /** Whether the run was aborted because the server stopped responding. */
  readonly gaveUp: boolean;
}

interface WatchResult {
  readonly watchers: number;
  /**
   * Bounds for the number of events that watchers should receive. `expectedMin` counts only successful puts.
   * `expectedMax` also counts failed puts that may have taken effect.
   */
  readonly expectedMin: number;
  readonly expectedMax: number;
  readonly passed: boolean;
  readonly delivered: number;
  readonly deliveryMs: number;
  readonly latency: Watchers["latency"];
  readonly failure: string | undefined;
}

/** Name of the phase before the measurement. */
export const warmingUp = "warming up";

/** Receives the progress of the run. */
export type Progress = (
  phase: string,
  finished: number,
  total: number | undefined,
  perSecond: number,
) => void;

/** What all phases of a run share. */
interface Run {
  readonly options: BenchOptions;
  readonly connections: readonly Connection[];
  readonly progress: Progress;
  readonly interrupted: AbortSignal;
}

/** Runs the benchmark, or rejects if it cannot start. If `interrupted` fires, returns the results so far. */
export async function runBenchmark(
  options: BenchOptions,
  progress: Progress,
  interrupted: AbortSignal,
): Promise<BenchResult> {
  const connections = await openConnections(options.targets, options.connections);
  try {
    return await measure({ options, connections, progress, interrupted });
  } finally {
    for (const connection of connections) connection.close();
  }
}

async function measure(run: Run): Promise<BenchResult> {
  const { options, connections } = run;
  const first = connections[0]!;
  if (options.workload === "range" && options.prepare) await prepareKeys(run);
  const mix = isProfile(options.workload) ? new ProfileLoad(profiles[options.workload], options) : undefined;
  await mix?.fillCache(first);
  const watched = mix?.watchedRanges() ?? (options.workload === "watch" ? watchedKeys(options) : []);
  const watchers = watched.length > 0 ? new Watchers(watched) : undefined;
  const watchConnections =
    watchers === undefined ? [] : await openConnections(options.targets, options.connections);
  try {
    const warm = await warmUp(run, mix);
    const writes = options.workload !== "range" && options.workload !== "lease-keepalive";
    const before = options.revisionCheck ? await storeRevision(first) : undefined;
    // Make each member catch up, with a linearizable read. A lagging member would send the new watchers events for
    // writes from before the measurement.
    await Promise.all(watchConnections.slice(0, options.targets.length).map(storeRevision));
    await watchers?.open(watchConnections);
    const probe = options.probe ? await startProbe(options.targets[0]!) : undefined;

    const measurement = new Measurement();
    const cpuBefore = process.cpuUsage();
    const beginMs = performance.now();
    const guard = new Guard(measurement, options, "measuring", run);
    const gaveUp = await guard.run(load(run, guard, mix));
    const elapsedMs = guard.pace?.elapsedMs ?? performance.now() - beginMs;

    const watch = watchers && (await watchResult(options, watchers, measurement, beginMs));
    const cpu = process.cpuUsage(cpuBefore);
    const probeReport = await probe?.stop();
    const revision =
      before === undefined || gaveUp
        ? undefined
        : revisionCheck(before, await storeRevision(first), writes ? { measurement, warm } : undefined);
    const generatorCpuMs = (cpu.user + cpu.system) / 1000;
    return {
      options,
      measurement,
      elapsedMs,
      warmUpOperations: warm.succeeded,
      generatorCpuMs,
      probe: probeReport,
      revision,
      watch,
      gaveUp,
    };
  } finally {
    watchers?.close();
    for (const connection of watchConnections) connection.close();
  }
}

/** Writes every key once, so that the benchmark's range requests find data. */
async function prepareKeys(run: Run): Promise<void> {
  const { options, connections, interrupted } = run;
  const measurement = new Measurement();
  const limits = { total: options.keySpace, durationMs: undefined, ratePerSecond: undefined };
  const guard = new Guard(measurement, limits, "writing keys", run);
  // The benchmark needs every key, so stop at the first failed put.
  measurement.onFailure = () => guard.pace?.stop();
  const gaveUp = await guard.run(
    runUnaryLoad({
      connections,
      clients: connections.length,
      inFlight: Math.max(1, Math.ceil(256 / connections.length)),
      next: requestsFrom(
        requestTemplate("put", options),
        keyChooser({ ...options, order: "sequential" }, options.keySpace),
      ),
      answerBytesMin: 0,
      pace: guard.start(),
      measurement,
    }),
  );
  const [error] = measurement.errors.values();
  const problem =
    error?.text ?? (gaveUp ? "the server did not respond" : interrupted.aborted && "interrupted");
  if (problem) throw new Error(`cannot write the keys: ${problem}`);
}

/** Runs the load without measuring it. Meanwhile caches fill, and a JIT build compiles its hot code. */
async function warmUp(run: Run, mix: ProfileLoad | undefined): Promise<Measurement> {
  const { options } = run;
  const measurement = new Measurement();
  if (options.warmUpMs === undefined) return measurement;
  const limits = { total: undefined, durationMs: options.warmUpMs, ratePerSecond: options.ratePerSecond };
  const guard = new Guard(measurement, limits, warmingUp, run);
  if (await guard.run(load(run, guard, mix))) {
    throw new Error("the server did not respond during the warm-up");
  }
  return measurement;
}

function load({ options, connections }: Run, guard: Guard, mix: ProfileLoad | undefined): Promise<void> {
  const { clients, inFlight, workload } = options;
  const common = { connections, clients, inFlight, measurement: guard.measurement };
  if (workload === "lease-keepalive")
    return runLeaseLoad({ ...common, ttlSeconds: options.leaseTtlSeconds, pace: () => guard.start() });
  if (isProfile(workload))
    return runUnaryLoad({ ...common, next: mix!.next, answerBytesMin: 1, pace: guard.start() });
  const watching = workload === "watch";
  const template = watching ? timedPuts(options) : requestTemplate(workload, options);
  const keys = workload === "range" ? options.keySpace - options.rangeKeys + 1 : options.keySpace;
  const answerBytesMin = workload === "range" ? options.rangeKeys * options.valueBytes : 1;
  return runUnaryLoad({
    ...common,
    next: requestsFrom(template, keyChooser(options, keys)),
    answerBytesMin,
    pace: guard.start(),
  });
}

/** A template for puts that carry their send time in the value. */
function timedPuts(options: BenchOptions): Pick<RequestTemplate, "path" | "at"> {
  const template = requestTemplate("put", options);
  const { valueBytes } = options;
  return {
    path: template.path,
    at(index) {
      const bytes = template.at(index) as Buffer;
      if (valueBytes >= timeBytes) writeTime(bytes, bytes.length - valueBytes);
      return bytes;
    },
  };
}

/** Reports progress, and ends a run that is interrupted or gets no more responses. */
class Guard {
  pace: Pace | undefined;

  constructor(
    readonly measurement: Measurement,
    private readonly limits: Limits,
    private readonly phase: string,
    private readonly shared: Run,
  ) {}

  /** Starts the clock of the run. */
  start(): Pace {
    this.pace = new Pace(this.limits);
    if (this.shared.interrupted.aborted) this.pace.stop();
    return this.pace;
  }

  /** Waits for the end of the load. Returns true when the run was aborted because there were no responses. */
  async run(load: Promise<void>): Promise<boolean> {
    const { promise, resolve } = Promise.withResolvers<boolean>();
    let quietSinceMs = performance.now();
    let lastMs = quietSinceMs;
    let lastFinished = 0;
    const timer = setInterval(() => {
      const nowMs = performance.now();
      const { finished } = this.measurement;
      if (this.shared.interrupted.aborted) this.pace?.stop();
      const due = this.limits.ratePerSecond === undefined ? 0 : 1000 / this.limits.ratePerSecond;
      if (finished !== lastFinished) {
        quietSinceMs = nowMs;
      } else if (nowMs - quietSinceMs > responseTimeoutMs + due) {
        this.pace?.stop();
        resolve(true);
      }
      const perSecond = ((finished - lastFinished) / (nowMs - lastMs)) * 1000;
      lastFinished = finished;
      lastMs = nowMs;
      this.shared.progress(this.phase, finished, this.limits.total, perSecond);
    }, 200);
    try {
      return await Promise.race([load.then(() => false), promise]);
    } finally {
      clearInterval(timer);
    }
  }
}

async function watchResult(
  options: BenchOptions,
  watchers: Watchers,
  measurement: Measurement,
  beginMs: number,
): Promise<WatchResult> {
  const perKey = isProfile(options.workload) ? 1 : options.watchers / options.keySpace;
  const expectedMin = measurement.written * perKey;
  const expectedMax = expectedMin + measurement.indefinite * perKey;
  await watchers.settle(expectedMin, 5000);
  return {
    watchers: watchers.ranges.length,
    expectedMin,
    expectedMax,
    passed:
      watchers.failure === undefined &&
      watchers.delivered >= expectedMin &&
      watchers.delivered <= expectedMax,
    delivered: watchers.delivered,
    deliveryMs: Math.max(0, watchers.lastDeliveryAtMs - beginMs),
    latency: watchers.latency,
    failure: watchers.failure,
  };
}

function revisionCheck(
  before: bigint,
  after: bigint,
  writes: { readonly measurement: Measurement; readonly warm: Measurement } | undefined,
): RevisionCheck {
  const expectedMin = writes?.measurement.written ?? 0;
  // A put that timed out in the warm-up may still take effect during the measurement.
  const expectedMax =
    expectedMin + (writes === undefined ? 0 : writes.measurement.indefinite + writes.warm.indefinite);
  const advanced = Number(after - before);
  return {
    before,
    after,
    expectedMin,
    expectedMax,
    passed: advanced >= expectedMin && advanced <= expectedMax,
  };
}

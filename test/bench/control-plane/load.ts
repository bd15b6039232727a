/** The load of a running control plane: one API server per member, which writes, reads, watches and compacts. */
import { setTimeout as sleep } from "node:timers/promises";
import { SeededRng } from "../../../src/base/rng";
import { Connection } from "../../../src/client/grpc-connection";
import { callOnce, openConnections, storeRevision } from "../../../src/command/bench/client";
import { Histogram } from "../../../src/command/bench/histogram";
import { KV } from "../../../src/proto/gen/etcd/rpc_pb";
import { until } from "../../tools/until";
import { expectEqual } from "../large/calls";
import { event, nodeLease, pod } from "../objects/kinds";
import { KubernetesObjects } from "../objects/objects";
import { ApiServer, Conflict } from "./api-server";
import type { Members } from "./members";
import { WatchLag } from "./watch-lag";

const saturatedInFlight = 128;
const usualInFlightMax = 4;
const nodeCount = 1_000;
const retryPauseMs = 25;
const attemptsMax = 200;

export class Latencies {
  readonly writes = new Histogram();
  /** End-to-end latency of a write, including any preceding get or lease grant. */
  readonly operations = new Histogram();
  readonly gets = new Histogram();
  /** Complete only after {@link ControlPlaneLoad.finish}. */
  readonly watchLags = new Histogram();
}

/** The objects of one kind that are updated. */
class Resource {
  readonly revisions: Float64Array;
  /** The indexes of those that are not being written. Two writes of one object would conflict. */
  readonly idle: number[];

  constructor(
    readonly name: string,
    readonly objects: KubernetesObjects,
    count: number,
  ) {
    this.revisions = new Float64Array(count);
    this.idle = [...this.revisions.keys()];
  }
}

const pods = new KubernetesObjects({ kind: pod, valueBytes: 5_200 });
const nodeLeases = new KubernetesObjects({ kind: nodeLease, workloads: 10 });
const events = new KubernetesObjects({ kind: event, workloads: 1_500 });

export class ControlPlaneLoad implements Disposable {
  /** The latencies of the current interval. Assign a new object to start the next one. */
  latencies = new Latencies();
  /** Number of requests that were retried during a rolling restart. */
  retries = 0;
  /** Set to false to skip the periodic compactions. */
  isCompacting = true;
  readonly #rng = new SeededRng(1);
  readonly #pods: Resource;
  readonly #nodeLeases = new Resource("leases", nodeLeases, nodeCount);
  readonly #lag: WatchLag;
  /** Aborted by the first failure. */
  readonly #ended = new AbortController();
  #isWriting = true;
  #isRetrying = false;
  #perSecond = 0;
  /** Incremented when the rate changes, which stops the writers of the previous rate. */
  #rateNumber = 0;
  #inFlight = 0;
  #writeCount = 0;
  #eventCount = 0;

  private constructor(
    private readonly apiServers: readonly ApiServer[],
    podCount: number,
  ) {
    this.#pods = new Resource("pods", pods, podCount);
    this.#lag = new WatchLag(apiServers.length);
  }

  /** Creates the objects and starts the load. */
  static async start(
    { targets }: Members,
    options: { readonly pods: number; readonly perSecond: number; readonly compactionMs: number },
  ): Promise<ControlPlaneLoad> {
    const connections = await openConnections(targets, targets.length);
    const load = new ControlPlaneLoad(
      connections.map((connection) => new ApiServer(connection)),
      options.pods,
    );
    for (const resource of [load.#pods, load.#nodeLeases]) await load.#createAndWatch(resource);
    load.add(load.#compact(options.compactionMs));
    load.setRate(options.perSecond);
    return load;
  }

  get perSecond(): number {
    return this.#perSecond;
  }

  /** Changes the number of writes per second. With Infinity, 128 requests are in flight. */
  setRate(perSecond: number): void {
    this.#perSecond = perSecond;
    const number = ++this.#rateNumber;
    const isCurrent = () => this.#isWriting && this.#rateNumber === number;
    if (perSecond < Infinity) this.add(this.#offer(perSecond, isCurrent));
    else for (let at = 0; at < saturatedInFlight; at++) this.add(this.#saturate(at, isCurrent));
  }

  /**
   * Performs a rolling restart, waiting `pauseMs` after each member. Each API server fails over to the next member
   * before its own is stopped. Enables retries for the rest of the run; latencies include them.
   */
  async restartEach(members: Members, pauseMs: number): Promise<void> {
    const { targets } = members;
    this.#isRetrying = true;
    for (const [position, apiServer] of this.apiServers.entries()) {
      await apiServer.moveTo(await Connection.open(targets[(position + 1) % targets.length]!));
      await members.restart(position);
      await apiServer.moveTo(await Connection.open(targets[position]!));
      await this.run(pauseMs);
    }
  }

  /** Registers a background task. If it rejects, the load fails. */
  add(work: Promise<unknown>): void {
    work.catch((error: unknown) => this.#ended.abort(error));
  }

  /** Lets the load run. Rejects when it fails or is disposed. */
  async run(durationMs: number): Promise<void> {
    const { signal } = this.#ended;
    await sleep(durationMs, undefined, { signal }).catch(() => signal.throwIfAborted());
  }

  /** Lets the load run until it has no backlog of writes. */
  async runUntilCaughtUp(): Promise<void> {
    while (this.#inFlight > usualInFlightMax) await this.run(5);
  }

  /** Stops writing, and checks that every watcher gets every event. */
  async finish(): Promise<void> {
    this.#isWriting = false;
    await until("every write has its response and its events", () => {
      this.#ended.signal.throwIfAborted();
      return this.#inFlight === 0 && this.#lag.incomplete === 0;
    });
  }

  [Symbol.dispose](): void {
    this.#isWriting = false;
    this.#ended.abort();
    for (const { connection } of this.apiServers) connection.close();
  }

  async #createAndWatch({ name, objects, revisions }: Resource): Promise<void> {
    const indexes = revisions.keys();
    const create = async (apiServer: ApiServer) => {
      for (const index of indexes)
        revisions[index] = await apiServer.write(objects.key(index), objects.value(index), 0);
    };
    await Promise.all(this.apiServers.flatMap((one) => Array.from({ length: 8 }, () => create(one))));
    const after = revisions.reduce((a, b) => Math.max(a, b));
    for (const apiServer of this.apiServers)
      this.add(apiServer.watch(name, after, (revision) => this.#lag.delivered(revision, performance.now())));
  }

  /** As in Kubernetes, each compaction is to the revision at the time of the previous one. */
  async #compact(intervalMs: number): Promise<void> {
    const apiServer = this.apiServers[0]!;
    for (let revision = await storeRevision(apiServer.connection); ;) {
      await this.run(intervalMs);
      if (!this.#isWriting) return;
      if (!this.isCompacting) continue;
      revision = await this.#retried(async (isRetry) => {
        // The failed compaction may have been applied, so it is not repeated.
        if (isRetry) return await storeRevision(apiServer.connection);
        return (await callOnce(apiServer.connection, KV.method.compact, { revision })).header!.revision;
      });
    }
  }

  /** Sends a request, and retries it on error if a rolling restart has enabled retries. */
  async #retried<Result>(send: (isRetry: boolean) => Promise<Result>): Promise<Result> {
    for (let attempt = 1; ; attempt++) {
      try {
        return await send(attempt > 1);
      } catch (error) {
        if (!this.#isRetrying || error instanceof Conflict || attempt === attemptsMax) throw error;
        this.retries++;
        await this.run(retryPauseMs);
      }
    }
  }

  /** Starts writes at random times (a Poisson process), whether or not earlier ones have finished. */
  async #offer(perSecond: number, isCurrent: () => boolean): Promise<void> {
    for (let dueAtMs = performance.now(); isCurrent();) {
      this.add(this.#write(this.apiServers[this.#rng.below(this.apiServers.length)]!));
      dueAtMs -= (1_000 / perSecond) * Math.log(1 - this.#rng.below(2 ** 30) / 2 ** 30);
      const earlyMs = dueAtMs - performance.now();
      if (earlyMs > 0) await Bun.sleep(earlyMs);
    }
  }

  async #saturate(position: number, isCurrent: () => boolean): Promise<void> {
    while (isCurrent()) await this.#write(this.apiServers[position % this.apiServers.length]!);
  }

  async #write(apiServer: ApiServer): Promise<void> {
    const startedAtMs = performance.now();
    this.#inFlight++;
    const tenth = this.#rng.below(10);
    if (tenth === 0) {
      const lease = await this.#retried(() => apiServer.eventLease());
      await this.#send(apiServer, events, this.#eventCount++, 0, lease);
    } else await this.#update(apiServer, tenth <= 4 ? this.#pods : this.#nodeLeases);
    this.latencies.operations.record(performance.now() - startedAtMs);
    this.#inFlight--;
  }

  async #update(apiServer: ApiServer, { objects, revisions, idle }: Resource): Promise<void> {
    while (idle.length === 0) await this.run(10);
    const at = this.#rng.below(idle.length);
    const index = idle[at]!;
    idle[at] = idle.at(-1)!;
    idle.pop();
    revisions[index] = await this.#send(apiServer, objects, index, revisions[index]!);
    this.#lag.responded(revisions[index], performance.now(), this.latencies.watchLags);
    idle.push(index);
  }

  /** Writes one object and returns its new revision. Half of the writes are preceded by a linearizable get. */
  async #send(apiServer: ApiServer, objects: KubernetesObjects, index: number, revision: number, lease = 0n) {
    const [key, version] = [objects.key(index), ++this.#writeCount];
    if (version % 2 === 0) {
      const askedAtMs = performance.now();
      expectEqual("revision of a linearizable get", await this.#retried(() => apiServer.get(key)), revision);
      this.latencies.gets.record(performance.now() - askedAtMs);
    }
    const value = objects.value(index, version);
    const sentAtMs = performance.now();
    const written = await this.#retried((isRetry) =>
      apiServer.write(key, value, revision, lease).catch((error: unknown) => {
        // No other client writes this key, so a conflict means that an earlier attempt was applied.
        if (isRetry && error instanceof Conflict) return apiServer.get(key);
        throw error;
      }),
    );
    this.latencies.writes.record(performance.now() - sentAtMs);
    return written;
  }
}

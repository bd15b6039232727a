/** Sends the requests of a load at once, and records what happens to them, to small reads and to the member. */
import { setMaxListeners } from "node:events";
import type { Agent } from "node:http";
import { KV } from "../../../src/proto/gen/etcd/rpc_pb";
import { unescaped } from "../../console/visitor";
import { GrpcClient } from "../../tools/grpc-client";
import { isFullLevel } from "../../tools/level";
import type { LimitedMember } from "./limited-member";
import { connect, type Payload, type Reply, send, type Sent } from "./requests";
import type { Scene } from "./scene";

export interface Load {
  /** The title of the test. Defaults to the first request. */
  readonly name?: string;
  /** A method and a target with the placeholders of `scene.ts`. The clients take turns if there are several. */
  readonly send: string | readonly string[];
  readonly clients: number;
  /** The body, which all clients share. With a list, they take turns. */
  readonly body?: (scene: Scene) => Payload | Promise<Payload | Payload[]>;
  readonly headers?: Readonly<Record<string, string>>;
  /** The statuses that mean success. Defaults to 200. */
  readonly succeeds?: readonly number[];
  /** The status of a request that loses against the others, if only a fixed number can run at a time. */
  readonly loses?: number;
  readonly reads?: "nothing" | (() => (chunk: Buffer) => boolean);
  /** Whether no request may be cut short or refused, at any level. */
  readonly servesAll?: true;
  /** Whether every request runs until it is answered or refused, at any level. */
  readonly waitsForAll?: true;
  /** Below the full level, how long the clients stay at most. Raise it if the load's memory grows slowly. */
  readonly crowdMs?: number;
  /** Runs when all clients have their response or its headers, and before they disconnect. */
  readonly meanwhile?: (scene: Scene) => Promise<void>;
  /** Whether the load replaces the whole store. As the manual says, even one such request makes all others wait. */
  readonly pausesStore?: true;
  /** Whether the load is too slow for CI. */
  readonly isFullOnly?: true;
}

export interface Result {
  /** What the member did wrong. */
  readonly faults: readonly string[];
  readonly statuses: Readonly<Record<string, number>>;
  readonly startBytes: number;
  readonly peakBytes: number;
  readonly durationMs: number;
  readonly slowestReadMs: number;
}

/** Below the full level, the clients disconnect after this time, once a request has succeeded. */
const shortFloodMs = 250;
/** If no request has succeeded by then, all clients but one disconnect. */
const crowdMsDefault = 500;
/** How long clients that read nothing wait for more responses. They may block the others for as long as they stay. */
const stallMs = isFullLevel ? 5_000 : 250;
/** These timeouts only detect hangs. */
const smallReadTimeoutMs = 60_000;
const floodTimeoutMs = isFullLevel ? 1_200_000 : 240_000;

export function requestsOf(load: Load): readonly string[] {
  return [load.send].flat();
}

export function titleOf(load: Load): string {
  return load.name ?? `${requestsOf(load)[0]}${load.reads === "nothing" ? ", never read" : ""}`;
}

/** The clients of one load. */
class Clients {
  readonly replies: Reply[] = [];
  readonly #connections: Agent[] = [];

  private constructor(
    readonly load: Load,
    private readonly requests: readonly Sent[],
  ) {}

  static async prepare(load: Load, scene: Scene): Promise<Clients> {
    const templates = requestsOf(load);
    const bodies = [await load.body?.(scene)].flat();
    const requests: Sent[] = [];
    for (let client = 0; client < load.clients; client++) {
      const [method = "", target = ""] = (
        await scene.resolve(templates[client % templates.length]!, client)
      ).split(" ");
      const body = bodies[client % bodies.length];
      requests.push({ method, target, ...body, headers: { ...body?.headers, ...load.headers } });
    }
    return new Clients(load, requests);
  }

  get hasSucceeded(): boolean {
    return this.replies.some((reply) => this.#isSuccess(reply));
  }

  #isSuccess({ status }: Reply): boolean {
    return (this.load.succeeds ?? [200]).includes(status);
  }

  #isRefusal({ status, hasRetryAfter }: Reply): boolean {
    return ((status === 429 && hasRetryAfter) || status === this.load.loses) && this.load.servesAll !== true;
  }

  async connect(url: string, socketPath: string): Promise<void> {
    const path = this.load.reads === "nothing" ? socketPath : undefined;
    // A Unix socket refuses connections while its backlog is full.
    for (let at = 0; at < this.requests.length; at += 200) {
      const batch = this.requests.slice(at, at + 200);
      this.#connections.push(...(await Promise.all(batch.map(() => connect(url, path)))));
    }
  }

  /** Resolves when the load has lasted long enough. Replies are recorded until `signal` is aborted. */
  async run(url: string, signal: AbortSignal): Promise<void> {
    const { reads, servesAll, waitsForAll, crowdMs = crowdMsDefault } = this.load;
    const served = Promise.withResolvers<void>();
    const crowdLeaves = new AbortController();
    const crowdSignal = AbortSignal.any([signal, crowdLeaves.signal]);
    setMaxListeners(0, crowdSignal);
    const ask = async (request: Sent, client: number): Promise<void> => {
      const sent = { ...request, ...(reads && { reads: reads === "nothing" ? reads : reads() }) };
      const own = client === 0 ? signal : crowdSignal;
      const reply = await send(url, sent, own, this.#connections.pop());
      if (own.aborted) return;
      this.replies.push(reply);
      if (this.#isSuccess(reply)) served.resolve();
    };
    const all = Promise.all(this.requests.map(ask)).then(async () => {
      // The work of other clients may have taken the whole budget. It must become free again.
      while (!signal.aborted && this.replies.every((reply) => this.#isRefusal(reply))) {
        await Bun.sleep(200);
        await ask(this.requests[0]!, 0);
      }
    });
    const first = Promise.race([all, served.promise]);
    if (reads === "nothing") return first.then(() => this.#stall(url));
    if (servesAll || waitsForAll || isFullLevel) return all;
    await Promise.race([all, Bun.sleep(shortFloodMs)]);
    // If the winner disconnected, no other request could succeed.
    if (this.load.loses !== undefined) return first;
    const timer = setTimeout(() => crowdLeaves.abort(), crowdMs - shortFloodMs);
    await first;
    clearTimeout(timer);
  }

  /** Waits until the member has stopped starting further responses. */
  async #stall(url: string): Promise<void> {
    for (let before = -1; this.replies.length > before;) {
      before = this.replies.length;
      await Bun.sleep(stallMs);
      // A blocked member starts no responses either.
      (await connect(url)).destroy();
    }
  }

  faults(): string[] {
    const wrong = this.replies.filter((reply) => !this.#isSuccess(reply) && !this.#isRefusal(reply));
    const faults = [...Map.groupBy(wrong, ({ status }) => status)].map(([status, [first, ...others]]) => {
      const text = unescaped(first!.text.replace(/^[\s\S]*<main\b[^>]*>|<[^>]*>/g, " ")).replace(/\s+/g, " ");
      const hint = status === 429 && !first!.hasRetryAfter ? " without Retry-After" : "";
      return `${others.length + 1} got ${status || "no complete response"}${hint}: ${text.slice(0, 300)}`;
    });
    if (!this.hasSucceeded) faults.push("no request succeeded");
    return faults.map((fault) => `${titleOf(this.load)}: ${fault}`);
  }
}

/** Reads a small key over REST and gRPC until `signal` is aborted, and once more after that. */
async function readSmallKey(
  url: string,
  signal: AbortSignal,
  mayTimeOut: boolean,
): Promise<{ slowestMs: number; faults: string[] }> {
  const client = new GrpcClient(url);
  const readers = {
    REST: async (): Promise<string> => {
      const response = await fetch(`${url}/api/v1/kv//small`, {
        signal: AbortSignal.timeout(smallReadTimeoutMs),
      });
      return response.text();
    },
    gRPC: async (): Promise<string> => {
      const { kvs } = await client.call(
        KV.method.range,
        { key: Buffer.from("/small") },
        { timeoutMs: smallReadTimeoutMs },
      );
      return Buffer.from(kvs[0]!.value).toString();
    },
  };
  const result = { slowestMs: 0, faults: [] as string[] };
  const keepReading = async ([api, read]: [string, () => Promise<string>]): Promise<void> => {
    for (let isLast = false; !isLast;) {
      isLast = signal.aborted;
      const startMs = performance.now();
      const value = await read().catch(String);
      result.slowestMs = Math.max(result.slowestMs, performance.now() - startMs);
      if (mayTimeOut && !isLast && value.includes("request timed out")) continue;
      if (value !== "small") return void result.faults.push(`a small read over ${api} failed: ${value}`);
      if (!signal.aborted) await Bun.sleep(20);
    }
  };
  await Promise.all(Object.entries(readers).map(keepReading));
  client.close();
  return result;
}

/** Runs the loads at the same time. */
export async function flood(member: LimitedMember, scene: Scene, loads: readonly Load[]): Promise<Result> {
  const server = await member.running();
  const killsBefore = member.oomKills();
  const groups: Clients[] = [];
  for (const load of loads) groups.push(await Clients.prepare(load, scene));
  await Promise.all(groups.map((clients) => clients.connect(scene.url, member.socketPath)));

  const [startMs, startBytes] = [performance.now(), member.anonymousBytes()];
  let peakBytes = startBytes;
  const sampler = setInterval(() => (peakBytes = Math.max(peakBytes, member.anonymousBytes())), 10);
  const [clientsLeave, readersLeave] = [new AbortController(), new AbortController()];
  const reading = Promise.race([
    readSmallKey(
      scene.url,
      readersLeave.signal,
      loads.some(({ pausesStore }) => pausesStore),
    ),
    server.exit().then(() => ({ slowestMs: 0, faults: [] })),
  ]);
  const faults: string[] = [];
  const note = (error: unknown): void => void faults.push(String(error));
  const watchdog = setTimeout(() => {
    note(`requests were still unanswered after ${floodTimeoutMs} ms`);
    clientsLeave.abort();
  }, floodTimeoutMs);
  const run = async (clients: Clients): Promise<void> => {
    // Each load leaves by itself, so that clients that read nothing do not block another load for ever.
    const leave = new AbortController();
    const signal = AbortSignal.any([leave.signal, clientsLeave.signal]);
    await clients.run(scene.url, signal);
    await clients.load.meanwhile?.(scene).catch(note);
    leave.abort();
  };
  await Promise.all(groups.map(run));
  clearTimeout(watchdog);
  await scene.settle(isFullLevel ? Infinity : shortFloodMs).catch(note);
  readersLeave.abort();
  const reads = await reading;
  clearInterval(sampler);

  const isKilled = member.oomKills() > killsBefore;
  if (isKilled) await server.kill();
  // Everything else fails with the member, and would only hide the cause.
  const exit = isKilled
    ? "was killed for lack of memory"
    : server.exited && `exited: ${server.log().slice(-2_000)}`;
  const statuses = Map.groupBy(
    groups.flatMap(({ replies }) => replies),
    ({ status }) => status || "broken",
  );
  return {
    faults: exit
      ? [`the member ${exit}`]
      : [...faults, ...reads.faults, ...groups.flatMap((clients) => clients.faults())],
    statuses: Object.fromEntries([...statuses].map(([status, { length }]) => [status, length])),
    startBytes,
    peakBytes,
    durationMs: performance.now() - startMs,
    slowestReadMs: reads.slowestMs,
  };
}

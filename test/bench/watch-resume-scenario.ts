/** Many watchers resume at different revisions, as after a restart of their member. */
import { create, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import { SeededRng } from "../../src/base/rng";
import type { Connection } from "../../src/client/grpc-connection";
import { callOnce, openConnections } from "../../src/command/bench/client";
import { benchValue, methodPaths } from "../../src/command/bench/requests";
import { eachField } from "../../src/command/bench/watch-response";
import { KV, WatchRequestSchema } from "../../src/proto/gen/etcd/rpc_pb";
import { readVarint } from "../../src/proto/wire";
import type { Server } from "../tools/server";
import { processCpuMs, targetOf } from "./load";
import { type Bench, lower, outcomeOf, type Scenario } from "./scenario";

const watcherCount = 1_000;
const connectionCount = 10;
const value = benchValue(85, 1);
const timeoutMs = 180_000;

interface Write {
  readonly key: string;
  readonly revision: number;
}

interface Phase {
  readonly name: string;
  readonly title: string;
  /** What watcher number `at` watches. A name that ends with "/" is a prefix. */
  readonly watched: (at: number) => string;
  readonly ratioGoal?: number;
  /** By default, 1,000 watchers share 10 streams. */
  readonly streams?: number;
  readonly watchers?: number;
  readonly prevKv?: true;
}

const oneKey = (at: number): string => `keys/${at}`;
const narrow = (at: number): string => `teams/${at % 10}/${at}/`;
const phases: readonly Phase[] = [
  { name: "keys", title: "keys", watched: oneKey, ratioGoal: 0.5 },
  {
    name: "keys-streams",
    title: "keys, a stream each",
    watched: oneKey,
    streams: watcherCount,
    ratioGoal: 0.5,
  },
  { name: "prefixes", title: "prefixes", watched: narrow, ratioGoal: 1 },
  {
    name: "prefixes-streams",
    title: "prefixes, a stream each",
    watched: narrow,
    streams: watcherCount,
    ratioGoal: 1,
  },
  {
    name: "nested",
    title: "nested prefixes with prev_kv",
    watched: (at) => (at % 7 === 0 ? `teams/${at % 10}/` : narrow(at)),
    prevKv: true,
    ratioGoal: 1,
  },
  { name: "quiet", title: "one quiet prefix of 50,000 keys", watched: () => "quiet/", ratioGoal: 1 },
  { name: "busy", title: "one prefix with 5 % of the writes", watched: () => "teams/", ratioGoal: 1 },
  {
    name: "lone",
    title: "one watcher of 89 % of the writes",
    watched: () => "other/",
    watchers: 1,
    ratioGoal: 1,
  },
];

function drawKey(rng: SeededRng, quietKeys: number): string {
  const share = rng.below(1_000);
  if (share < 50) return oneKey(rng.below(watcherCount));
  if (share < 100) return `${narrow(rng.below(watcherCount))}${rng.below(5)}`;
  return share < 110 ? `quiet/${rng.below(quietKeys)}` : `other/${rng.below(50_000)}`;
}

/** Puts each key in a revision of its own. Returns the writes in the order of their revisions. */
async function putAll(connection: Connection, keys: readonly string[]): Promise<Write[]> {
  const writes: Write[] = [];
  const remaining = keys.values();
  const putRemaining = async (): Promise<void> => {
    for (const key of remaining) {
      const { header } = await callOnce(connection, KV.method.put, { key: Buffer.from(key), value });
      writes.push({ key, revision: Number(header!.revision) });
    }
  };
  await Promise.all(Array.from({ length: 500 }, putRemaining));
  return writes.sort((a, b) => a.revision - b.revision);
}

/** Writes the history. It ends with a write for each watcher, so that a watcher with all its events has caught up. */
async function writeHistory(server: Server, count: number, quietKeys: number): Promise<Write[]> {
  const [connection] = await openConnections([targetOf(server)], 1);
  for (let first = 0; first < quietKeys; first += 100) {
    const success = Array.from({ length: 100 }, (_, at) => ({
      request: { case: "requestPut" as const, value: { key: Buffer.from(`quiet/${first + at}`), value } },
    }));
    await callOnce(connection!, KV.method.txn, { success });
  }
  const rng = new SeededRng(1);
  const drawn = Array.from({ length: count }, () => drawKey(rng, quietKeys));
  const last = Array.from({ length: watcherCount }, (_, at) => [oneKey(at), `${narrow(at)}0`]).flat();
  const writes = [
    ...(await putAll(connection!, drawn)),
    ...(await putAll(connection!, [...last, "quiet/0", "other/0"])),
  ];
  connection!.close();
  return writes;
}

/** The revisions that changed each key, and each prefix that ends with "/". */
function revisionsByName(writes: readonly Write[]): Map<string, number[]> {
  const revisions = new Map<string, number[]>();
  for (const { key, revision } of writes)
    for (let end = 1; end <= key.length; end++)
      if (end === key.length || key[end - 1] === "/")
        revisions.getOrInsert(key.slice(0, end), []).push(revision);
  return revisions;
}

interface Resumed {
  readonly request: MessageInitShape<typeof WatchRequestSchema>;
  /** The revisions of all changes in its range, and the index of the one that it must receive next. */
  readonly revisions: readonly number[];
  next: number;
}

/** Each watcher starts in the first half of the writes. Its watch id is its index plus one. */
function watchersOf(phase: Phase, writes: readonly Write[], count: number): Resumed[] {
  const rng = new SeededRng(2);
  const byName = revisionsByName(writes);
  return Array.from({ length: phase.watchers ?? watcherCount }, (_, at) => {
    const name = phase.watched(at);
    const start = writes[at === 0 ? 0 : rng.below(count / 2)]!.revision;
    const createRequest = {
      key: Buffer.from(name),
      rangeEnd: Buffer.from(name.endsWith("/") ? `${name.slice(0, -1)}0` : ""),
      startRevision: BigInt(start),
      watchId: BigInt(at + 1),
      prevKv: phase.prevKv ?? false,
    };
    const revisions = byName.get(name)!;
    const next = revisions.findIndex((revision) => revision >= start);
    return { request: { requestUnion: { case: "createRequest", value: createRequest } }, revisions, next };
  });
}

const fieldOf = { watchId: 2, canceled: 4, events: 11, kv: 2, modRevision: 3 };

/** Checks a WatchResponse without decoding its values. Returns true if it completes its watcher's events. */
function receive(bytes: Uint8Array, watchers: readonly Resumed[]): boolean {
  const received: number[] = [];
  let watchId = 0;
  const inKeyValue: Parameters<typeof eachField>[3] = (field, _, from, to) => {
    if (field === fieldOf.modRevision) received.push(readVarint(bytes, from, to));
  };
  const inEvent: typeof inKeyValue = (field, _, from, to) => {
    if (field === fieldOf.kv) eachField(bytes, from, to, inKeyValue);
  };
  eachField(bytes, 0, bytes.length, (field, _, from, to) => {
    if (field === fieldOf.watchId) watchId = readVarint(bytes, from, to);
    else if (field === fieldOf.events) eachField(bytes, from, to, inEvent);
    else if (field === fieldOf.canceled) throw new Error(`the server canceled watcher ${watchId}`);
  });
  const watcher = watchers[watchId - 1]!;
  for (const revision of received) {
    const expected = watcher.revisions[watcher.next++];
    if (revision !== expected)
      throw new Error(`watcher ${watchId} got revision ${revision}, not ${expected}`);
  }
  return received.length > 0 && watcher.next === watcher.revisions.length;
}

/** Returns the server's CPU time from opening the streams until every watcher has received exactly its events. */
async function resume(server: Server, watchers: readonly Resumed[], streamCount: number): Promise<number> {
  const connections = await openConnections([targetOf(server)], connectionCount);
  const { promise: caughtUp, resolve, reject } = Promise.withResolvers<void>();
  let behind = watchers.length;
  const handler = {
    message(bytes: Uint8Array): void {
      try {
        if (receive(bytes, watchers) && --behind === 0) resolve();
      } catch (error) {
        reject(error);
      }
    },
    end: (code: number, text: string) => reject(new Error(`a watch stream ended with ${code}: ${text}`)),
  };
  const timer = setTimeout(() => reject(new Error(`${behind} watchers did not catch up`)), timeoutMs);
  const beforeMs = processCpuMs(server.pid);
  try {
    const streams = await Promise.all(
      Array.from({ length: streamCount }, (_, at) =>
        connections[at % connectionCount]!.openStream(methodPaths.watch, handler),
      ),
    );
    for (const [at, { request }] of watchers.entries())
      streams[at % streamCount]!.send(toBinary(WatchRequestSchema, create(WatchRequestSchema, request)));
    await caughtUp;
    return processCpuMs(server.pid) - beforeMs;
  } finally {
    clearTimeout(timer);
    for (const connection of connections) connection.close();
  }
}

/** Waits until the server has finished its background work, such as that of the writes or of closed streams. */
export async function settle({ pid }: Server): Promise<void> {
  for (let tries = 0; tries < 20; tries++) {
    const beforeMs = processCpuMs(pid);
    await Bun.sleep(500);
    if (processCpuMs(pid) - beforeMs <= 10) return;
  }
}

function resumeScenario(name: string, writeCount: number): Scenario {
  const behind = writeCount.toLocaleString("en");
  return {
    name,
    pairs: 3,
    phases: phases.map((phase) => phase.name),
    rows: phases.map((phase) =>
      lower(phase.name, `CPU time to resume behind ${behind} writes: ${phase.title}`, "ms", phase.ratioGoal),
    ),
    async run(bench: Bench) {
      const count = bench.quick ? writeCount / 10 : writeCount;
      const server = await bench.start();
      const writes = await writeHistory(server, count, bench.quick ? 5_000 : 50_000);
      const cpuMs: Record<string, number> = {};
      for (const phase of phases.filter((one) => bench.runs(one.name))) {
        const watchers = watchersOf(phase, writes, count);
        await settle(server);
        cpuMs[phase.name] = await resume(server, watchers, phase.streams ?? connectionCount);
      }
      return outcomeOf(cpuMs);
    },
  };
}

export const watchResumeScenarios: readonly Scenario[] = [
  resumeScenario("resume-20k", 20_000),
  resumeScenario("resume-200k", 200_000),
];

/**
 * Clients with watches. The checker in `src/watch/test-support/checker.ts` compares each stream with what really happened.
 * If a member stops, its watchers continue on another one from the same revision.
 */
import { create } from "@bufbuild/protobuf";
import { concatBytes } from "../../src/base/bytes";
import type { Revision } from "../../src/base/ids";
import {
  type WatchCreateRequest,
  WatchCreateRequest_FilterType as FilterType,
  WatchCreateRequestSchema,
  WatchRequestSchema,
} from "../../src/proto/gen/etcd/rpc_pb";
import type { Rng } from "../../src/base/rng";
import type { EncodedMessage } from "../../src/proto/encoded-message";
import {
  type ReceivedEvent,
  type ReceivedMessage,
  StreamChecker,
} from "../../src/watch/test-support/checker";
import { WatchClient } from "./client-streams";
import type { VirtualClock } from "./clock";
import { recordResponse } from "./contents";
import type { SimulatedHost } from "./host";
import type { Shown } from "./operations";
import type { WorkloadOptions } from "./options";
import { Fields, revisionOf } from "./replies";
import type { Truth } from "./truth";
import { claim } from "./violation";

/** What a client watches. It stays the same when the client changes to another stream. */
interface Watched {
  readonly key: Uint8Array;
  readonly rangeEnd: Uint8Array;
  readonly prevKv: boolean;
  readonly progressNotify: boolean;
  readonly fragment: boolean;
  readonly filters: FilterType[];
  /** The revision from which the next watch begins. 0 means the current one. */
  next: Revision;
}

interface Stream {
  readonly client: WatchClient;
  readonly checker: StreamChecker;
  readonly host: SimulatedHost;
  readonly life: number;
  /** Watches that were requested and not confirmed yet, in order. */
  readonly asked: Watched[];
  readonly live: Map<bigint, Watched>;
  checks: number;
}

interface WatchersContext {
  readonly clock: VirtualClock;
  readonly rng: Rng;
  readonly truth: Truth;
  readonly shown: Shown;
  readonly workload: WorkloadOptions;
  /** Returns a member that serves, if there is one. */
  someHost(): SimulatedHost | undefined;
  /** Runs work in an event of a host. */
  at(host: SimulatedHost, work: () => void): void;
  trace(host: SimulatedHost, what: string): void;
}

/** The most watchers of one stream. */
const watchersMax = 8;

/**
 * An event is encoded only once for all its watchers. So the decoded event is also
 * kept and used for all of them.
 */
const readPieces = new WeakMap<Uint8Array, readonly ReceivedEvent[]>();
const readMessages = new WeakMap<EncodedMessage, ReceivedMessage>();

const fieldOf = {
  header: 1,
  watchId: 2,
  created: 3,
  canceled: 4,
  compactRevision: 5,
  fragment: 7,
  events: 11,
};
const eventFieldOf = { type: 1, kv: 2, prevKv: 3 };

function eventsOf(fields: Fields): ReceivedEvent[] {
  return fields.pieces(fieldOf.events).map((bytes) => {
    const event = new Fields(bytes);
    return {
      type: event.number(eventFieldOf.type),
      kv: event.piece(eventFieldOf.kv),
      prevKv: event.piece(eventFieldOf.prevKv),
    };
  });
}

/** Returns the events in a piece of a message. Undefined if it contains anything else. */
function eventsOfPiece(bytes: Uint8Array): readonly ReceivedEvent[] | undefined {
  let events = readPieces.get(bytes);
  if (events !== undefined) return events;
  const fields = new Fields(bytes);
  if (!fields.hasOnly(fieldOf.events)) return undefined;
  readPieces.set(bytes, (events = eventsOf(fields)));
  return events;
}

/**
 * Decodes a message that consists of several pieces. Only the first one contains other fields than events.
 */
export function read(message: EncodedMessage): ReceivedMessage {
  let received = readMessages.get(message);
  if (received !== undefined) return received;
  recordResponse(message);
  const { chunks } = message;
  const pieces = chunks.slice(1).map(eventsOfPiece);
  received = pieces.every((events) => events !== undefined)
    ? readWhole(chunks[0]!, pieces)
    : readWhole(concatBytes(chunks), []);
  readMessages.set(message, received);
  return received;
}

function readWhole(bytes: Uint8Array, more: readonly (readonly ReceivedEvent[])[]): ReceivedMessage {
  const fields = new Fields(bytes);
  const events = eventsOf(fields);
  for (const piece of more) events.push(...piece);
  return {
    header: { revision: BigInt(revisionOf(fields)) },
    watchId: fields.bigint(fieldOf.watchId),
    created: fields.number(fieldOf.created) === 1,
    canceled: fields.number(fieldOf.canceled) === 1,
    compactRevision: fields.bigint(fieldOf.compactRevision),
    fragment: fields.number(fieldOf.fragment) === 1,
    events,
  };
}

export class Watchers {
  readonly counts = {
    streams: 0,
    resumed: 0,
    created: 0,
    events: 0,
    compacted: 0,
    progresses: 0,
    canceled: 0,
  };
  readonly #context: WatchersContext;
  readonly #streams = new Set<Stream>();
  /** The number of streams that are about to be opened. */
  #opening = 0;
  #stopped = false;

  constructor(context: WatchersContext) {
    this.#context = context;
  }

  start(): void {
    const { workload } = this.#context;
    for (let i = 0; i < workload.watchStreams; i++) {
      const wanted = Array.from({ length: workload.watchersPerStream }, () => this.#draw());
      this.#openLater(wanted);
    }
    if (workload.watchStreams > 0) this.#fidget();
  }

  /** Clients change nothing any more. Their current watches continue. */
  stop(): void {
    this.#stopped = true;
  }

  #later(work: () => void): void {
    const { clock, rng } = this.#context;
    clock.after(5 + rng.below(500), work);
  }

  #draw(): Watched {
    const { rng, shown, workload } = this.#context;
    const single = rng.below(3) === 0;
    const key = Buffer.from(`k${String(rng.below(workload.keys)).padStart(2, "0")}`);
    // The watch begins at the current revision, an earlier one, the oldest one, or a future one.
    const begin = [0, 0, Math.max(1, shown.revision - rng.below(300)), shown.revision + 1 + rng.below(60)];
    return {
      key: single ? key : rng.below(2) === 0 ? Uint8Array.of(0) : key,
      rangeEnd: single ? new Uint8Array(0) : Uint8Array.of(0),
      prevKv: rng.below(3) === 0,
      progressNotify: rng.below(2) === 0,
      fragment: rng.below(4) === 0,
      filters: rng.below(5) === 0 ? [rng.below(2) === 0 ? FilterType.NOPUT : FilterType.NODELETE] : [],
      next: begin[rng.below(begin.length)]!,
    };
  }

  #openLater(wanted: Watched[]): void {
    this.#opening++;
    this.#later(() => {
      this.#opening--;
      this.#open(wanted);
    });
  }

  #open(wanted: Watched[]): void {
    const { rng, truth, workload, clock } = this.#context;
    const host = this.#context.someHost();
    if (host?.services === undefined) {
      this.#openLater(wanted);
      return;
    }
    this.#context.at(host, () => {
      this.counts.streams++;
      const checker = new StreamChecker(truth);
      const stream: Stream = {
        checker,
        host,
        life: host.life,
        asked: [],
        live: new Map(),
        checks: 0,
        client: new WatchClient(host.services!.watch, {
          capacity: workload.watchCapacity,
          received: (message) => this.#received(stream, message),
          // When the run is about to end, no reader is slow any more.
          full: () => void clock.after(this.#stopped ? 1 : 1 + rng.below(300), () => this.#makeRoom(stream)),
          ended: () => this.#ended(stream),
        }),
      };
      this.#streams.add(stream);
      for (const watched of wanted) this.#create(stream, watched);
    });
  }

  #create(stream: Stream, watched: Watched): void {
    const request = create(WatchCreateRequestSchema, {
      key: watched.key,
      rangeEnd: watched.rangeEnd,
      startRevision: BigInt(watched.next),
      prevKv: watched.prevKv,
      progressNotify: watched.progressNotify,
      fragment: watched.fragment,
      filters: watched.filters,
    }) satisfies WatchCreateRequest;
    stream.asked.push(watched);
    stream.checker.asked(request);
    stream.client.ask(
      create(WatchRequestSchema, { requestUnion: { case: "createRequest", value: request } }),
    );
  }

  #makeRoom(stream: Stream): void {
    if (!this.#streams.has(stream)) return;
    this.#at(stream, () => stream.client.makeRoom());
  }

  /** Runs work only while the stream's member still runs. */
  #at(stream: Stream, work: () => void): void {
    const { host, life } = stream;
    if (host.life !== life || host.state !== "up") return this.#ended(stream);
    this.#context.at(host, work);
  }

  #received(stream: Stream, encoded: EncodedMessage): void {
    const message = read(encoded);
    stream.checker.received(message);
    const revision = Number(message.header?.revision);
    if (message.created) {
      const watched = stream.asked.shift()!;
      if (message.canceled) return;
      if (watched.next === 0) watched.next = revision + 1;
      stream.live.set(message.watchId, watched);
      this.counts.created++;
      return;
    }
    if (message.canceled) {
      const watched = stream.live.get(message.watchId)!;
      stream.live.delete(message.watchId);
      this.counts.canceled++;
      if (message.compactRevision === 0n) return;
      this.counts.compacted++;
      // The client would read the keys again here, and continue from that revision.
      watched.next = Number(message.compactRevision);
      this.#create(stream, watched);
      return;
    }
    const about = message.watchId === -1n ? [...stream.live.values()] : [stream.live.get(message.watchId)!];
    if (message.events.length === 0) {
      this.counts.progresses++;
      for (const watched of about) this.#advance(watched, revision);
    } else if (!message.fragment) {
      this.counts.events += message.events.length;
      const last = new Fields(message.events.at(-1)!.kv as Uint8Array).number(3);
      for (const watched of about) this.#advance(watched, last);
      this.#context.shown.see(last);
    }
  }

  /** A restore changes keys without events, so a watcher must be canceled instead of getting past it. */
  #advance(watched: Watched, revision: Revision): void {
    claim(
      !this.#context.truth.restores.isBetween(watched.next, revision),
      () => `P9: a watcher got from revision ${watched.next} to ${revision} without learning of a restore`,
    );
    watched.next = Math.max(watched.next, revision + 1);
  }

  /** Called when a stream or its member has ended. The watchers continue on another member. */
  #ended(stream: Stream): void {
    if (!this.#streams.delete(stream)) return;
    stream.client.close();
    const wanted = [...stream.live.values(), ...stream.asked];
    if (wanted.length === 0) return;
    this.counts.resumed++;
    this.#openLater(wanted);
  }

  /** Called when a host has ended. Its streams end without a message. */
  hostEnded(host: SimulatedHost): void {
    for (const stream of Array.from(this.#streams)) if (stream.host === host) this.#ended(stream);
  }

  /**
   * Lets a client do something random: request progress, cancel, begin again, or change to another member.
   */
  #fidget(): void {
    if (this.#stopped) return;
    const { rng } = this.#context;
    const streams = [...this.#streams];
    const stream = streams[rng.below(Math.max(1, streams.length))];
    this.#later(() => this.#fidget());
    if (stream === undefined) return;
    this.#at(stream, () => {
      const ids = [...stream.live.keys()];
      const id = ids[rng.below(Math.max(1, ids.length))];
      const draw = rng.below(10);
      if (draw < 4) {
        stream.client.ask(
          create(WatchRequestSchema, { requestUnion: { case: "progressRequest", value: {} } }),
        );
      } else if (draw < 6 && id !== undefined) {
        stream.checker.canceling(id);
        stream.client.ask(
          create(WatchRequestSchema, { requestUnion: { case: "cancelRequest", value: { watchId: id } } }),
        );
        if (ids.length + stream.asked.length < watchersMax) this.#create(stream, this.#draw());
      } else if (draw < 7 && ids.length + stream.asked.length < watchersMax) {
        // Opens and closes watches quickly one after the other while there are writes (etcd #20655).
        for (let i = 0; i < 3; i++) this.#create(stream, this.#draw());
      } else if (draw === 7) {
        this.#ended(stream);
      }
    });
  }

  /** True when every watcher has received all events. */
  get caughtUp(): boolean {
    const { truth } = this.#context;
    if (this.#opening > 0) return false;
    for (const { live, asked } of this.#streams) {
      if (asked.length > 0) return false;
      for (const watched of live.values()) if (this.#misses(watched, truth.revision)) return false;
    }
    return true;
  }

  #misses({ key, rangeEnd, next, filters }: Watched, revision: Revision): boolean {
    const { log, restores } = this.#context.truth;
    if (restores.isBetween(next, revision)) return true;
    const [low, end] = [key, rangeEnd].map((bytes) => Buffer.from(bytes).toString("latin1"));
    for (let at = log.length - 1; at >= 0 && log[at]!.revision >= next; at--) {
      for (const change of log[at]!.changes) {
        const dropped = change.type === "put" ? FilterType.NOPUT : FilterType.NODELETE;
        if (filters.includes(dropped)) continue;
        if (end === "" ? change.key === low : change.key >= low!) return true;
      }
    }
    return false;
  }

  /** Runs the last checks: the newest events must have been delivered too. */
  finish(): void {
    for (const { checker } of this.#streams) checker.finish();
  }

  close(): void {
    for (const { client } of this.#streams) client.close();
    this.#streams.clear();
  }
}

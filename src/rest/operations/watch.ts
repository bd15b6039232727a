/**
 * Streams changes as they happen, in one message for each revision. The message's id is the revision, so that
 * a client can continue after it on any member.
 *
 * A revision of more than 1 MiB is split into parts with the ids "revision.part.query". `query` is a hash of
 * the watched range and filters, because these determine which events a part contains.
 */
import { rulesOf } from "../../api/methods";
import { createHash } from "node:crypto";
import { create } from "@bufbuild/protobuf";
import { Type } from "@sinclair/typebox";
import { type Event, Event_EventType as EventType } from "../../proto/gen/etcd/kv_pb";
import {
  Watch,
  WatchCreateRequest_FilterType as Filter,
  WatchCreateRequestSchema,
  type WatchRequest,
  WatchRequestSchema,
  type WatchResponse,
  WatchResponseSchema,
} from "../../proto/gen/etcd/rpc_pb";
import { isRefusal, type QuotaError, type RefusalName, refusals, refuse } from "../../base/errors";
import { int64Max } from "../../base/ids";
import { type Answer, type BodyWriter } from "../../api/http/answer";
import { keyValueJson, metadataJson } from "../../api/http/key-json";
import { byteField } from "../../api/http/byte-fields";
import { operation, type Read, type RestRequest } from "../operation";
import { choice, decimal, flag, word } from "../parameters";
import { Problem } from "../../api/http/problem";
import { eventMemory } from "../../api/memory-needs";
import { pacer } from "../../api/pacer";
import { PullStream } from "../../api/pull-stream";
import { StreamMemory } from "../../api/stream-memory";
import { checkNotEmpty, keysOfQuery, keysParameters } from "../ranges";
import * as field from "../fields";
import { changeProperties, Decimal, named, PreviousKey } from "../schemas";
import { secondsParameter } from "../seconds";
import { pointParameter, revisionAt } from "../times";
import type { ApiServices } from "../../service/services";
import { frameOf, pieceOf, streamedItems } from "../json-pieces";

/** A message longer than this is split into several. A single event is never split. */
const partCharactersMax = 1024 * 1024;
const heartbeatSecondsDefault = 15;
const idPattern = "^[1-9][0-9]{0,18}(\\.[1-9][0-9]{0,8}\\.[0-9a-f]{8})?$";

const query = {
  ...keysParameters,
  revision: decimal(
    "Start at this revision (inclusive). Cannot be combined with `after`. By default, only new changes are sent.",
    1n,
  ),
  time: pointParameter("Send the changes after this point in history, instead of starting at `revision`."),
  after: word(
    "Resume after the message with this ID. Equivalent to the Last-Event-ID header.",
    idPattern,
    "41",
  ),
  prev: flag("Include the previous version of each key."),
  only: choice(["put", "delete"], "Send only events of this type."),
  heartbeatSeconds: secondsParameter("The heartbeat interval. Default 15 seconds.", 1, 3_600),
} as const;

type WatchQuery = Read<typeof query>;

const KeyChange = named("KeyChange", {
  ...changeProperties,
  prev: Type.Optional(PreviousKey),
});
const WatchMessage = Type.Union([
  named("WatchRevision", {
    id: Type.String(),
    revision: Decimal,
    events: Type.Array(KeyChange),
    part: Type.Optional(Type.Integer()),
    last: field.optionalBoolean("Whether this is the last part of the revision."),
  }),
  named("WatchProgress", { id: Type.String(), progress: Decimal }),
  named("WatchHeartbeat", { heartbeat: Type.Literal(true) }),
  named("WatchCompacted", { compacted: Type.Literal(true), oldestRevision: Decimal }),
]);

/**
 * A watch starts at `revision`. A large revision is sent as several messages. `partsSeen` is how many of those messages
 * the client has already received.
 */
interface Start {
  readonly revision: bigint;
  readonly partsSeen: number;
  /**
   * A hash of the watched range and filters, taken from the last message id that the client saw. Absent if that id is a
   * plain revision.
   */
  readonly query?: string;
}

async function startOf(
  request: RestRequest<unknown, WatchQuery, unknown>,
  services: ApiServices,
): Promise<Start> {
  const { revision, time, after } = request.query;
  if (time !== undefined && (revision ?? after) !== undefined)
    throw new Problem("bad-parameter", "Specify only one of time, revision and after.");
  const header = request.header("last-event-id");
  // The header overrides the URL parameters: a browser reconnects with the original URL plus Last-Event-ID.
  const seen = header === undefined || header === "" ? after : header;
  if (seen === undefined && time !== undefined)
    return { revision: (await revisionAt(time, request.call(), services)) + 1n, partsSeen: 0 };
  if (seen === undefined) return { revision: revision ?? 0n, partsSeen: 0 };
  if (revision !== undefined && header === undefined)
    throw new Problem("bad-parameter", "Specify either revision or after, not both.");
  const found = new RegExp(idPattern).test(seen) ? seen.split(".") : undefined;
  const whole = found === undefined ? 0n : BigInt(found[0]!);
  if (whole === 0n || whole >= int64Max)
    throw new Problem("bad-parameter", "Last-Event-ID is not a valid message ID.");
  return found![1] === undefined
    ? { revision: whole + 1n, partsSeen: 0 }
    : { revision: whole, partsSeen: Number(found![1]), query: found![2]! };
}

function eventJson({ type, kv, prevKv }: Event, withPrevious: boolean) {
  const previous = withPrevious ? { prev: prevKv === undefined ? null : keyValueJson(prevKv) } : {};
  if (type === EventType.DELETE) {
    return {
      type: "delete" as const,
      ...byteField("key", kv!.key),
      modRevision: kv!.modRevision,
      ...previous,
    };
  }
  return { type: "put" as const, ...metadataJson(kv!), ...byteField("value", kv!.value), ...previous };
}

/** Writes messages as lines of JSON or as server-sent events. */
class MessageWriter {
  /** How many messages wait for the client to read. No heartbeat may be written then: it could split a message. */
  stalled = 0;

  constructor(
    readonly writer: BodyWriter,
    readonly lines: boolean,
  ) {}

  /** Writes one message. `text` is its JSON. */
  message(kind: string, id: string | undefined, text: string): Promise<void> {
    return this.messageOf(kind, id, [text]);
  }

  /** Writes one message whose JSON may be too large to build at once. */
  async messageOf(kind: string, id: string | undefined, pieces: Iterable<string>): Promise<void> {
    let text = this.lines ? "" : `event: ${kind}\n${id === undefined ? "" : `id: ${id}\n`}data: `;
    for (const piece of pieces) {
      if (text.length >= partCharactersMax) {
        this.writer.write(text);
        text = "";
        await this.#drained();
        if (this.writer.over) return;
      }
      text += piece;
    }
    if (!this.writer.write(text + (this.lines ? "\n" : "\n\n"))) await this.#drained();
  }

  async #drained(): Promise<void> {
    this.stalled++;
    await this.writer.drained();
    this.stalled--;
  }
}

/**
 * Converts the events of the watch service to messages, one for each revision, or one for each part of a large
 * revision. Clients resume by part number, so the split must be the same every time. That is why the size ignores the
 * events' previous values: they may be gone after a compaction.
 */
class RevisionMessages {
  /** The part that is being filled: its number, and its events with their JSON without previous values. */
  #number = 1;
  #part: { readonly event: Event; readonly plain: string }[] = [];
  #characters = 0;

  constructor(
    readonly out: MessageWriter,
    readonly start: Start,
    readonly withPrevious: boolean,
    /** A hash of the watched range and filters. It goes into the message ids of a revision that is split. */
    readonly query: string,
  ) {}

  /** Writes the events of one response. The last revision of a fragment may continue in the next response. */
  async write({ events, fragment }: WatchResponse): Promise<void> {
    const pause = pacer();
    for (const event of events) {
      const plain = pieceOf(KeyChange, eventJson(event, false));
      const open = this.#part[0]?.event.kv!.modRevision;
      if (open !== undefined) {
        const isLast = open !== event.kv!.modRevision;
        if (isLast || this.#characters + plain.length > partCharactersMax) await this.#send(isLast);
      }
      this.#part.push({ event, plain });
      this.#characters += plain.length;
      await pause();
      if (this.out.writer.over) return;
    }
    if (!fragment) await this.#send(true);
  }

  async #send(isLast: boolean): Promise<void> {
    const [part, number] = [this.#part, this.#number];
    this.#part = [];
    this.#characters = 0;
    this.#number = isLast ? 1 : number + 1;
    const revision = part[0]!.event.kv!.modRevision;
    if (revision === this.start.revision && number <= this.start.partsSeen) return;
    const whole = isLast && number === 1;
    const id = whole ? String(revision) : `${revision}.${number}.${this.query}`;
    const about = whole ? {} : { part: number, last: isLast };
    const { start, end } = frameOf(WatchMessage, { id, revision, ...about, events: streamedItems });
    const { withPrevious } = this;
    function* pieces(): Generator<string> {
      yield start;
      for (const [at, { event, plain }] of part.entries())
        yield `${at === 0 ? "" : ","}${withPrevious ? pieceOf(KeyChange, eventJson(event, true)) : plain}`;
      yield end;
    }
    await this.out.messageOf("change", id, pieces());
  }
}

function requestOf(request: RestRequest<unknown, WatchQuery, unknown>, start: Start): WatchRequest {
  const asked = request.query;
  const range = keysOfQuery(asked);
  checkNotEmpty(range);
  return create(WatchRequestSchema, {
    requestUnion: {
      case: "createRequest",
      value: create(WatchCreateRequestSchema, {
        key: range.key,
        rangeEnd: range.rangeEnd,
        startRevision: start.revision,
        prevKv: asked.prev ?? false,
        filters: asked.only === "put" ? [Filter.NODELETE] : asked.only === "delete" ? [Filter.NOPUT] : [],
        watchId: 1n,
        // Decoding a large revision as one response would block the event loop.
        fragment: true,
      }),
    },
  });
}

/** Returns the query hash for message ids. It covers the watched range and the filters. */
function queryName({ requestUnion }: WatchRequest): string {
  if (requestUnion.case !== "createRequest") return "";
  const { key, rangeEnd, filters } = requestUnion.value;
  const hash = createHash("sha256").update(`${key.length} ${rangeEnd.length} ${filters.join()}\n`);
  return hash.update(key).update(rangeEnd).digest("hex").slice(0, 8);
}

const progressRequest = create(WatchRequestSchema, {
  requestUnion: { case: "progressRequest", value: {} },
});

type Responses = PullStream<typeof WatchRequestSchema, typeof WatchResponseSchema>;

/** Returns the authentication or permission error that canceled a watch. Undefined for any other reason. */
function denialIn({ cancelReason }: WatchResponse): RefusalName | undefined {
  const denials = ["permissionDenied", "invalidAuthToken", "authOldRevision", "userEmpty"] as const;
  return denials.find((name) => cancelReason.endsWith(refusals[name].text));
}

function oldestOf({ compactRevision }: WatchResponse): bigint {
  return compactRevision > 0n ? compactRevision : 1n;
}

async function watch(
  request: RestRequest<unknown, WatchQuery, unknown>,
  services: ApiServices,
): Promise<Answer> {
  const start = await startOf(request, services);
  const asked = requestOf(request, start);
  const query = queryName(asked);
  if (start.query !== undefined && start.query !== query) {
    throw new Problem(
      "bad-parameter",
      "The message ID refers to a partial revision from a different query.",
      {
        fix:
          "Resume with the original query. Alternatively, replay the entire revision: subtract 1 from the number before " +
          "the first dot, and use the result as the ID.",
      },
    );
  }
  const call = request.call(Watch.method.watch);
  let overQuota: QuotaError | undefined;
  const stream: Responses = new PullStream<typeof WatchRequestSchema, typeof WatchResponseSchema>(
    WatchResponseSchema,
    [asked],
    true,
    new StreamMemory(eventMemory, {
      caller: call.caller,
      remote: call.remote,
      connection: request.connection,
    }),
  ).start((self) => services.watch.watch(self, call, (error) => (overQuota = error)));
  call.onCancel(() => stream.close());
  const created = await stream.next();
  // If the start revision is compacted, the service says so at once in a second response.
  const second = stream.poll();
  const refused = second?.canceled === true ? second : created?.canceled === true ? created : undefined;
  if (refused !== undefined) {
    call.cancel();
    if (overQuota !== undefined) throw overQuota;
    const denial = denialIn(refused);
    if (denial !== undefined) throw refuse(denial);
    if (refused.cancelReason.endsWith(refusals.tooManyWatchers.text)) throw refuse("tooManyWatchers");
    if (refused.compactRevision > 0n || refused === second) {
      throw new Problem("compacted", "The start revision of this watch has been compacted.", {
        more: { oldestRevision: oldestOf(refused) },
      });
    }
    throw new Problem("bad-parameter", refused.cancelReason);
  }
  const lines = request.prefers("application/x-ndjson", "text/event-stream");
  const heartbeatMs = 1_000 * (request.query.heartbeatSeconds ?? heartbeatSecondsDefault);
  const withPrevious = request.query.prev ?? false;
  return {
    status: 200,
    headers: {
      "content-type": lines ? "application/x-ndjson" : "text/event-stream",
      "cache-control": "no-store",
      "x-accel-buffering": "no",
      "keelson-revision": String(created?.header?.revision ?? 0n),
    },
    body: async (writer) => {
      const out = new MessageWriter(writer, lines);
      stream.isConsumerBlocked = () => out.stalled > 0;
      const messages = new RevisionMessages(out, start, withPrevious, query);
      const progress = new Heartbeats(out, stream, heartbeatMs);
      // Send the current revision first, so that the client can resume even if it disconnects before the first change.
      const now = created!.header!.revision;
      if (start.revision === 0n) await out.message("progress", String(now), progressText(now));
      try {
        for (let next = second ?? (await stream.next()); next !== undefined; next = await stream.next()) {
          if (next.canceled) {
            // If the client has lost access, just end the stream. The client gets the HTTP error when it reconnects.
            if (denialIn(next) !== undefined) return;
            // Any other reason is no compaction, and must not be reported as one. This resets the connection.
            if (next.cancelReason !== "") throw new Error(next.cancelReason);
            await out.message(
              "compacted",
              undefined,
              pieceOf(WatchMessage, { compacted: true, oldestRevision: oldestOf(next) }),
            );
            return;
          }
          if (next.events.length > 0) await messages.write(next);
          else await progress.answered(next.header!.revision);
          if (writer.over) return;
        }
      } catch (error) {
        // The login has ended or is now required. As above, the client gets the HTTP error when it reconnects.
        if (!isRefusal(error, "invalidAuthToken", "tokenExpired", "authJustEnabled")) throw error;
      } finally {
        progress.stop();
        call.cancel();
      }
    },
  };
}

const heartbeatText = pieceOf(WatchMessage, { heartbeat: true });

function progressText(revision: bigint): string {
  return pieceOf(WatchMessage, { id: String(revision), progress: revision });
}

/**
 * Sends progress requests to the watch service at an interval. The service does not answer while the watch is
 * behind. The client then gets a heartbeat instead, which only shows that the connection works.
 */
class Heartbeats {
  readonly #timer: ReturnType<typeof setInterval>;
  #due = false;

  constructor(
    readonly out: MessageWriter,
    stream: Responses,
    intervalMs: number,
  ) {
    this.#timer = setInterval(() => {
      // If `#due` is still set, the previous progress request got no answer. The watch is then catching up, or waiting
      // for a future revision.
      if (this.#due && out.stalled === 0) void out.message("heartbeat", undefined, heartbeatText);
      this.#due = true;
      stream.ask(progressRequest);
    }, intervalMs);
  }

  async answered(revision: bigint): Promise<void> {
    this.#due = false;
    await this.out.message("progress", String(revision), progressText(revision));
  }

  stop(): void {
    clearInterval(this.#timer);
  }
}

export const watchOperations = [
  operation({
    id: "watch",
    method: "GET",
    path: "/watch",
    memory: "small",
    summary: "Watch a key or a range",
    description:
      "Streams one message per revision, as server-sent events or, with Accept: application/x-ndjson, as JSON lines. " +
      "After a disconnect, resume from the last message ID on any member; no events are lost or repeated. A revision " +
      "larger than 1 MiB is split into parts, whose IDs are valid only for the same query. A progress message confirms that all events up to its ID have been sent.",
    rules: rulesOf(Watch.method.watch),
    endless: true,
    query,
    headers: {
      "Last-Event-ID": {
        description: "Resume after this message ID. Browsers send this header automatically.",
      },
    },
    answers: {
      200: {
        description:
          "A stream of messages. It ends when the client disconnects or loses permission, or when the required history is compacted.",
        headers: {
          "X-Accel-Buffering": { description: "Set to `no` to disable proxy buffering." },
          "Keelson-Revision": { description: "The store revision when the watch started." },
        },
        content: [
          {
            kind: "stream",
            mediaType: "text/event-stream",
            schema: WatchMessage,
            description: "Server-sent events. The schema describes the data field.",
          },
          {
            kind: "stream",
            mediaType: "application/x-ndjson",
            schema: WatchMessage,
            description: "One JSON object per line.",
          },
        ],
      },
    },
    problems: ["bad-parameter", "empty-key", "compacted"],
    examples: [{ summary: "Watch a prefix", target: "/watch?prefix=folder/" }],
    handle: watch,
  }),
];

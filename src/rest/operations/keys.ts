/** Operations on many keys: lists, which are read at one revision and streamed, and range deletes. */
import { rulesOf } from "../../api/methods";
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { Type } from "@sinclair/typebox";
import { countOf } from "../../base/text/format";
import { waitIn } from "../../base/trace";
import type { KeyValue } from "../../proto/gen/etcd/kv_pb";
import {
  DeleteRangeRequestSchema,
  DeleteRangeResponseSchema,
  KV,
  RangeRequest_SortOrder as Order,
  RangeRequest_SortTarget as Target,
  type RangeRequest,
  RangeRequestSchema,
  type RangeResponse,
  RangeResponseSchema,
  type RangeStreamResponse,
  RangeStreamResponseSchema,
} from "../../proto/gen/etcd/rpc_pb";
import { type Call, decodeAnswer } from "../../api/call";
import type { KeyParts } from "../../service/kv/kv";
import { type BodyWriter, json, jsonHeaders } from "../../api/http/answer";
import type { PlainCall } from "../../api/plain-call";
import { type Cursor, decodeCursor, encodeCursor } from "../cursor";
import { keyValueJson, metadataJson } from "../../api/http/key-json";
import { jsonAnswer, operation, type Read, type RestRequest } from "../operation";
import { confirmHeader } from "./protection";
import { base64Parameter, choice, decimal, either, flag, integer, textParameter, word } from "../parameters";
import { Problem } from "../../api/http/problem";
import { pacer } from "../../api/pacer";
import { PullStream } from "../../api/pull-stream";
import { rangeOf, rangeParameters } from "../ranges";
import * as field from "../fields";
import { Decimal, Key, named } from "../schemas";
import type { ApiServices } from "../../service/services";
import { revisionOf, readPointParameter } from "../times";
import { DeleteResult } from "./kv";
import { answerInPieces, frameOf, pieceOf, streamedItems } from "../json-pieces";

const pageKeysDefault = 1_000;
const pageKeysMax = 10_000;
/**
 * The most keys that a sorted list returns over all its pages. The default order, ascending by key, has no such limit.
 * Sorting by value is refused if the range contains more keys than this.
 */
const sortedKeysMax = 10_000;
/** A search scans at most this many keys per page. */
const searchedKeysMax = 100_000;
/** JSON is sent in pieces of about this many characters. */
const pieceCharacters = 32 * 1024;

/** Runs a Range as one step of a REST request. */
export async function readRange(
  request: Pick<ListRequest, "call">,
  { kv }: ApiServices,
  range: MessageInitShape<typeof RangeRequestSchema>,
): Promise<RangeResponse> {
  const answer = await kv.range(create(RangeRequestSchema, range), request.call(KV.method.range));
  return decodeAnswer(RangeResponseSchema, answer);
}

const query = {
  ...rangeParameters,
  contains: textParameter(
    "Return only keys that contain this text. Each request scans up to 100,000 keys, so a page may be " +
      "empty even if more pages follow.",
  ),
  contains64: base64Parameter("Same as `contains`, in base64url."),
  limit: integer(
    "Maximum number of keys per page. Default: 1,000 for JSON, unlimited for NDJSON.",
    1,
    pageKeysMax,
  ),
  cursor: word("The cursor from the previous page.", "^[A-Za-z0-9_-]{1,49152}$", "MQ"),
  keysOnly: flag("Omit values."),
  countOnly: flag("Return only the number of keys."),
  sort: choice(
    ["key", "version", "create", "mod", "value"],
    "The field to sort by. Sorting by value is limited to 10,000 keys.",
  ),
  order: choice(["asc", "desc"], "The sort order. Default: asc."),
  revision: decimal("List the keys as of this revision.", 1n),
  time: readPointParameter,
  serializable: flag("Read from this member's local data, which may be stale."),
} as const;

type ListRequest = RestRequest<unknown, Read<typeof query>, unknown>;

const targets = {
  key: Target.KEY,
  version: Target.VERSION,
  create: Target.CREATE,
  mod: Target.MOD,
  value: Target.VALUE,
} as const;

const pageEnd = {
  revision: Decimal,
  count: Decimal,
  more: field.boolean("True if more pages follow."),
  cursor: field.optionalText("The cursor for the next page."),
};
export const KeyList = named("KeyList", { keys: Type.Array(Key), ...pageEnd });
export const KeyListLine = Type.Union([Key, named("KeyListEnd", { end: Type.Literal(true), ...pageEnd })]);

/** The parameters of a list, read from the request. */
interface ListPlan {
  readonly cursor: Cursor | undefined;
  readonly hash: string;
  readonly limit: number;
  readonly keysOnly: boolean;
  readonly contains: Uint8Array | undefined;
  readonly lines: boolean;
  readonly base: RangeRequest;
}

async function planOf(request: ListRequest, services: ApiServices): Promise<ListPlan> {
  const { query: asked } = request;
  const hash = request.queryHash(["cursor", "limit"]);
  const cursor = asked.cursor === undefined ? undefined : decodeCursor(asked.cursor, hash);
  const lines = request.prefers("application/x-ndjson", "application/json");
  const range = rangeOf(asked);
  const contains = either(asked, "contains");
  return {
    cursor,
    hash,
    lines,
    limit: asked.limit ?? (lines ? Infinity : pageKeysDefault),
    keysOnly: asked.keysOnly ?? false,
    contains: contains?.length === 0 ? undefined : contains,
    base: create(RangeRequestSchema, {
      key: range.key,
      rangeEnd: range.rangeEnd,
      revision:
        cursor === undefined ? await revisionOf(asked, request.call(), services) : BigInt(cursor.revision),
      keysOnly: asked.keysOnly ?? false,
      serializable: asked.serializable ?? false,
    }),
  };
}

async function list(request: ListRequest, services: ApiServices) {
  const { countOnly = false, sort = "key", order = "asc" } = request.query;
  const plan = await planOf(request, services);
  if (countOnly) {
    if (plan.contains !== undefined)
      throw new Problem("bad-parameter", "countOnly cannot be combined with contains.");
    const { revision, count } = await pin(request, plan, services);
    return json(200, { revision, count: String(count), keys: [], more: false });
  }
  return sort === "key" && order === "asc"
    ? listInOrder(request, plan, services)
    : listSorted(request, plan, services, targets[sort], order === "desc");
}

/** The revision that all pages of a list share, and the number of keys in the range at that revision. */
interface Pinned {
  readonly revision: bigint;
  readonly count: number;
}

/**
 * For the first page, counts the keys in the range. The whole list then uses the revision of that read.
 * Later pages take the count and the revision from the cursor.
 */
async function pin(request: ListRequest, plan: ListPlan, services: ApiServices): Promise<Pinned> {
  if (plan.cursor !== undefined) return { revision: plan.base.revision, count: plan.cursor.count };
  const answer = await readRange(request, services, { ...plan.base, countOnly: true, keysOnly: false });
  return { revision: plan.base.revision || answer.header!.revision, count: Number(answer.count) };
}

type RangeStream = PullStream<typeof RangeRequestSchema, typeof RangeStreamResponseSchema>;

/**
 * Lists keys in ascending key order. They are streamed, so that only a small part of the list is in memory.
 */
async function listInOrder(request: ListRequest, plan: ListPlan, services: ApiServices) {
  const pinned = await pin(request, plan, services);
  const call = request.call(KV.method.rangeStream);
  const last = plan.cursor?.lastKey;
  const asked = create(RangeRequestSchema, {
    ...plan.base,
    revision: pinned.revision,
    serializable: plan.base.serializable || plan.cursor === undefined,
    ...(last === undefined ? {} : { key: Buffer.concat([last, Uint8Array.of(0)]) }),
    limit: plan.contains === undefined && plan.limit !== Infinity ? BigInt(plan.limit) : 0n,
  });
  const stream: RangeStream = new PullStream<typeof RangeRequestSchema, typeof RangeStreamResponseSchema>(
    RangeStreamResponseSchema,
    [asked],
  ).start((self) => services.kv.rangeStream(self, call));
  // Read the first chunk of keys before sending headers, so that an early error can still set the HTTP status.
  const first = await stream.next();
  return answerInPieces(KeyList, {
    headers: listHeaders(plan, pinned),
    body: (writer) => writeInOrder(new ListWriter(writer, plan, pinned), stream, first, call),
  });
}

function listHeaders(plan: ListPlan, { revision }: Pinned): Record<string, string> {
  return {
    ...jsonHeaders,
    "keelson-revision": String(revision),
    ...(plan.lines ? { "content-type": "application/x-ndjson" } : {}),
  };
}

/** Streams the listed keys in chunks, either as one JSON object or as NDJSON. */
class ListWriter {
  #text = "";
  written = 0;

  constructor(
    readonly writer: BodyWriter,
    readonly plan: ListPlan,
    readonly pinned: Pinned,
  ) {
    if (!plan.lines)
      this.#text = frameOf(KeyList, { ...this.#head(), keys: streamedItems, more: false }).start;
  }

  #head() {
    return { revision: this.pinned.revision, count: String(this.pinned.count) };
  }

  /** Adds a key, and waits if the response buffer is full. Returns false if the client has disconnected. */
  async add(kv: KeyParts): Promise<boolean> {
    const text = this.plan.keysOnly ? pieceOf(Key, metadataJson(kv)) : pieceOf(Key, keyValueJson(kv));
    this.#text += this.plan.lines ? `${text}\n` : `${this.written > 0 ? "," : ""}${text}`;
    this.written++;
    return this.#text.length < pieceCharacters || this.#flush();
  }

  async #flush(): Promise<boolean> {
    const piece = this.#text;
    this.#text = "";
    if (!this.writer.write(piece)) await this.writer.drained();
    return !this.writer.over;
  }

  /** Ends this page of the list. `place` says where the next page begins, or is undefined if this is the last page. */
  async end(
    place: { readonly lastKey: Uint8Array | undefined; readonly skipped: number } | undefined,
  ): Promise<void> {
    const { revision, count } = this.pinned;
    const more = {
      more: place !== undefined,
      cursor: place && encodeCursor({ revision: Number(revision), count, ...place }, this.plan.hash),
    };
    this.#text += this.plan.lines
      ? `${pieceOf(KeyListLine, { end: true, ...this.#head(), ...more })}\n`
      : `${frameOf(KeyList, { ...this.#head(), keys: streamedItems, ...more }).end}\n`;
    await this.#flush();
  }
}

async function writeInOrder(
  out: ListWriter,
  stream: RangeStream,
  first: RangeStreamResponse | undefined,
  call: PlainCall,
): Promise<void> {
  const { contains, limit } = out.plan;
  // A search with no limit has only one page, so it scans all keys.
  const lookMax = contains === undefined || limit === Infinity ? Infinity : searchedKeysMax;
  let looked = 0;
  let lastKey: Uint8Array | undefined;
  let more = false;
  try {
    for (let chunk = first; chunk !== undefined; chunk = await waitIn("queue", call, stream.next())) {
      for (const kv of chunk.rangeResponse?.kvs ?? []) {
        if (out.written >= limit || looked >= lookMax) {
          more = true;
          break;
        }
        looked++;
        lastKey = kv.key;
        if (contains !== undefined && !Buffer.from(kv.key).includes(contains)) continue;
        // The next slice may be queued at the same time, but the request is busy with this one.
        call.trace?.enter("respond");
        if (!(await out.add(kv))) return;
      }
      if (more) break;
      if (chunk.rangeResponse?.more === true) more = true;
    }
  } finally {
    call.cancel();
    stream.close();
  }
  await out.end(more ? { lastKey, skipped: 0 } : undefined);
}

/**
 * Lists keys in any order except ascending by key. The range is sorted again for every page, which is why
 * `sortedKeysMax` limits the list.
 */
async function listSorted(
  request: ListRequest,
  plan: ListPlan,
  services: ApiServices,
  sortTarget: Target,
  descending: boolean,
) {
  if (plan.contains !== undefined) {
    throw new Problem(
      "bad-parameter",
      "contains cannot be combined with sort or order; results are sorted by key.",
    );
  }
  const skipped = plan.cursor?.skipped ?? 0;
  const limit = Math.min(plan.limit, pageKeysDefault, sortedKeysMax - skipped);
  if (skipped >= sortedKeysMax) {
    throw new Problem("unprocessable", `A sorted list is limited to ${countOf(sortedKeysMax)} keys.`, {
      fix: "Narrow the range, or use the default sort order.",
    });
  }
  const pinned = await pin(request, plan, services);
  if (sortTarget === Target.VALUE && pinned.count > sortedKeysMax) {
    throw new Problem(
      "unprocessable",
      `Sorting by value is limited to ${countOf(sortedKeysMax)} keys, but the range contains ${countOf(pinned.count)}.`,
      { fix: "Narrow the range." },
    );
  }
  const found = await readRange(request, services, {
    ...plan.base,
    revision: pinned.revision,
    serializable: plan.base.serializable || plan.cursor === undefined,
    limit: BigInt(skipped + limit),
    // All values together could take a gigabyte. So `withValue` reads each one just before it is sent.
    keysOnly: true,
    sortTarget,
    sortOrder: descending ? Order.DESCEND : Order.ASCEND,
  });
  const page = found.kvs.slice(skipped);
  const call = request.call();
  return answerInPieces(KeyList, {
    headers: listHeaders(plan, pinned),
    body: async (writer) => {
      const out = new ListWriter(writer, plan, pinned);
      const pace = pacer();
      for (const kv of page) {
        if (!(await out.add(plan.keysOnly ? kv : await withValue(kv, pinned, services, call)))) return;
        await pace();
      }
      await out.end(found.more ? { lastKey: undefined, skipped: skipped + page.length } : undefined);
    },
  });
}

/** Reads a key's value at the list's revision. Throws if the revision has been compacted, which aborts the list. */
async function withValue(
  { key }: KeyValue,
  { revision }: Pinned,
  { kv }: ApiServices,
  call: Call,
): Promise<KeyParts> {
  const request = create(RangeRequestSchema, { key, revision, serializable: true });
  const found = (await kv.getKey(request, call)).kv;
  if (found === undefined) throw new Error("listed key not found at the revision of the list");
  return found;
}

const deleteQuery = {
  ...rangeParameters,
  all: flag("Allow deleting an unbounded range."),
} as const;

export const keysOperations = [
  operation({
    id: "listKeys",
    method: "GET",
    path: "/keys",
    memory: "large",
    summary: "List keys",
    description:
      "Lists keys by prefix or range. All pages are read at the same revision, and a cursor is valid on " +
      "any member until that revision is compacted. With Accept: application/x-ndjson, the response has " +
      'one line per key and a final line with "end": true. If that line is missing, the response was ' +
      "truncated.",
    rules: rulesOf(KV.method.range),
    query,
    answers: {
      200: {
        description: "The keys.",
        content: [
          { kind: "json", schema: KeyList },
          {
            kind: "stream",
            mediaType: "application/x-ndjson",
            schema: KeyListLine,
            description: "One JSON object per line.",
          },
        ],
      },
    },
    problems: ["bad-parameter", "compacted", "unprocessable"],
    examples: [
      { summary: "List keys with the prefix gr", target: "/keys?prefix=gr&keysOnly=true", after: ["putKey"] },
    ],
    handle: list,
  }),
  operation({
    id: "deleteKeys",
    method: "DELETE",
    path: "/keys",
    memory: "small",
    summary: "Delete a range of keys",
    description:
      "Requires a non-empty prefix, or both from and to. To delete an unbounded range, pass all=true.",
    rules: rulesOf(KV.method.deleteRange),
    write: "replicated",
    query: deleteQuery,
    headers: confirmHeader,
    answers: { 200: jsonAnswer("The keys were deleted.", DeleteResult) },
    problems: ["bad-parameter", "protected", "corrupt"],
    examples: [{ summary: "Delete all keys with a prefix", target: "/keys?prefix=folder/" }],
    async handle(request, { kv }) {
      const range = rangeOf(request.query);
      if (!range.bounded && request.query.all !== true) {
        throw new Problem("bad-parameter", "The range to delete is unbounded.", {
          fix: "Specify a non-empty prefix, or both from and to, or pass all=true.",
        });
      }
      const { key, rangeEnd } = range;
      const answer = decodeAnswer(
        DeleteRangeResponseSchema,
        await kv.deleteRange(
          create(DeleteRangeRequestSchema, { key, rangeEnd }),
          request.call(KV.method.deleteRange),
        ),
      );
      return json(200, { revision: answer.header!.revision, deleted: answer.deleted });
    },
  }),
];

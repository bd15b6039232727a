/**
 * One REST request. Parses and validates its path, query, headers and body against the operation's declaration (see
 * `rest/operation.ts`).
 */
import { createHash } from "node:crypto";
import type { DescMethod } from "@bufbuild/protobuf";
import type { Idempotency } from "../base/domain/idempotency";
import { Trace } from "../base/trace";
import { type Caller, nobody } from "../api/caller";
import type { ClientConnection, Reservation } from "../api/memory-budget";
import { bytesNeeded, mediumRequestBytes, parsedBodyFactor, rawBodyFactor } from "../api/memory-needs";
import { pacedStart } from "../api/paced-starts";
import { PlainCall } from "../api/plain-call";
import { basePath } from "../api/paths";
import type { Operation, RestRequest } from "./operation";
import type { RequestLine } from "./path-advice";
import { decompressed } from "./compressed-body";
import { Problem } from "../api/http/problem";
import { parseJson } from "../api/http/strict-json";
import type { PlainRequest } from "../transport/http/plain-request";
import { announcedBodyBytes, reserveMemory, unreservedBytesMax } from "../transport/http/request-memory";
import type { ApiServices } from "../service/services";
import { percentDecode, queryParameters, rawTarget } from "../api/http/raw-target";

/**
 * Headers that change the effect of a write. A retry with the same Idempotency-Key must send the same values.
 */
const meaningfulHeaders = ["if-match", "if-none-match"] as const;
export const idempotencyKeyPattern = /^[\x21-\x7e]{1,128}$/;
const noBytes = new Uint8Array(0);

export class Exchange implements RestRequest<Record<string, unknown>, Record<string, unknown>, unknown> {
  readonly method: string;
  /** The whole path, exactly as the client sent it. */
  readonly rawPath: string;
  /** The part of `rawPath` after {@link basePath}. */
  readonly #relativePath: string;
  readonly #rawQuery: string;
  /** The operation that handles the request. */
  operation: Operation | undefined;
  caller: Caller = nobody;
  path: Record<string, unknown> = {};
  query: Record<string, unknown> = {};
  body: unknown = undefined;
  tail: Uint8Array = noBytes;
  /** True if the body of the response is a stream. */
  streaming = false;
  readonly trace = new Trace(performance.now());
  /** Why the request failed. */
  problem: Problem | undefined;
  /** Absent if the request needs little memory. */
  memory: Reservation | undefined;
  requestBytes = 0;
  answerBytes = 0;
  readonly #calls: PlainCall[] = [];
  /** The RPCs that were called with the idempotency key so far. */
  readonly #steps: DescMethod[] = [];
  #query = new Map<string, Uint8Array[]>();
  #idempotency: Idempotency | undefined;
  #gone = false;

  constructor(
    readonly plain: PlainRequest,
    readonly requestId: string,
    /** See `RestApi.ask`. It is not a part of the latency, because a password check is slow on purpose. */
    readonly loginMs = 0,
  ) {
    const { path, query } = rawTarget(plain.target) ?? { path: "", query: "" };
    // The response to a HEAD request gets the same headers as for GET. The listener leaves out the body.
    this.method = plain.method === "HEAD" ? "GET" : plain.method;
    this.rawPath = path;
    this.#relativePath = path.slice(basePath.length);
    this.#rawQuery = query;
  }

  /** The method, and the target as the client wrote it. */
  get line(): RequestLine {
    return { method: this.method, path: this.#relativePath, query: this.#rawQuery };
  }

  get confirm(): string | undefined {
    return this.header("keelson-confirm");
  }

  get remote(): string {
    return this.plain.remote ?? "@";
  }

  get connection(): ClientConnection | undefined {
    return this.plain.connection;
  }

  get userAgent(): string | undefined {
    return this.header("user-agent");
  }

  header(name: string): string | undefined {
    return this.plain.header(name);
  }

  /** Whether the query string sets `serializable`. This does not validate the query; `read` does that later. */
  isSerializable({ query }: Operation): boolean {
    if (this.#rawQuery === "" || query["serializable"] === undefined) return false;
    return this.#rawQuery.split("&").some((part) => {
      const text = Buffer.from(percentDecode(part, true) ?? noBytes).toString("latin1");
      return /^serializable(?:=(?:true)?)?$/i.test(text);
    });
  }

  /**
   * Parses and validates the path, query, headers and body against `operation`. Throws a `Problem` if one is invalid.
   */
  async read(operation: Operation, bytesMax: number, services: ApiServices): Promise<void> {
    const { tail } = operation;
    const rawTail = tail === undefined ? "" : this.#relativePath.slice(operation.path.indexOf("{"));
    if (tail === undefined) this.#readPath(operation);
    else this.tail = tail.read(rawTail);
    this.#readQuery(operation);
    if (
      operation.method !== "GET" &&
      operation.headers?.["If-Match"] === undefined &&
      meaningfulHeaders.some((name) => this.header(name) !== undefined)
    )
      throw new Problem("bad-parameter", "This operation does not support If-Match or If-None-Match.", {
        fix: "For a conditional write, use /kv/{key}, or /txn with a comparison.",
      });
    if (operation.body?.kind === "json") this.#checkMediaType(operation.body.optional === true);
    const bytes = await this.#readWithinMemory(operation, bytesMax, services);
    if (operation.body?.kind === "raw") this.body = bytes;
    else if (operation.body !== undefined)
      this.body = bytes.length === 0 && operation.body.optional === true ? {} : parseJson(bytes);
    this.#readIdempotency(operation, rawTail, bytes);
    this.plain.onClose(() => this.cancel());
  }

  /** Reserves the request's memory, and returns its body when it is the request's turn to start. */
  async #readWithinMemory(
    operation: Operation,
    bytesMax: number,
    services: ApiServices,
  ): Promise<Uint8Array> {
    const bodyBytes = announcedBodyBytes(this.plain);
    const declaredBytes = bytesNeeded(operation.memory, { query: this.query, bodyBytes, services });
    const bodyFactor = bodyFactorOf(operation);
    // A body that announces more than the limit is refused unread.
    const isRefused = bodyBytes > bytesMax && bodyBytes !== Infinity;
    const neededBytes = Math.max(declaredBytes, isRefused ? 0 : bodyFactor * Math.min(bodyBytes, bytesMax));
    if (neededBytes > unreservedBytesMax) this.memory = await reserveMemory(this.plain, this, neededBytes);
    let bytes = noBytes as Uint8Array;
    if (operation.body !== undefined) bytes = await this.#receiveBody(operation, bytesMax);
    else if (operation.method !== "GET") await this.#checkUnusedBody(operation, bytesMax);
    const usedBytes = Math.max(declaredBytes, bodyFactor * bytes.length);
    this.memory?.shrink(usedBytes);
    if (usedBytes >= mediumRequestBytes) await pacedStart(this);
    return bytes;
  }

  /** Returns the body after decompression. A streamed body is left to the handler. */
  async #receiveBody(operation: Operation, bytesMax: number): Promise<Uint8Array> {
    if (this.header("content-range") !== undefined) throw partialBody();
    const coding = this.header("content-encoding");
    let bytes = noBytes as Uint8Array;
    if (!isStreamed(operation)) bytes = await this.plain.readBody(bytesMax);
    else if (coding !== undefined)
      throw new Problem("unsupported-encoding", "This operation does not accept a compressed request body.", {
        fix: "Send the body uncompressed.",
      });
    this.requestBytes = bytes.length;
    return coding === undefined ? bytes : decompressed(bytes, coding, bytesMax);
  }

  /** Rejects options in a body that the operation would ignore. Other content is accepted. */
  async #checkUnusedBody({ query }: Operation, bytesMax: number): Promise<void> {
    if ((this.header("transfer-encoding") ?? this.header("content-length") ?? "0") === "0") return;
    const text = Buffer.from(await this.plain.readBody(bytesMax)).toString();
    const names = ["dry[-_]?run", "search", ...Object.keys(query).filter((name) => !this.#query.has(name))];
    // A field of a form or of JSON, from which a shell may have removed the quotes.
    const field = new RegExp(String.raw`\b(${names.join("|")})["']?\s*(?:$|&|[:=](?!\s*false))`, "i");
    const name = field.exec(text)?.[1];
    if (name === undefined) return;
    throw new Problem("bad-request", `This operation does not accept "${name}" in the request body.`, {
      fix: `Supported query parameters: ${Object.keys(query).join(", ") || "none"}.`,
    });
  }

  #readPath(operation: Operation): void {
    const wanted = operation.path.split("/");
    const given = this.#relativePath.split("/");
    wanted.forEach((segment, at) => {
      if (!segment.startsWith("{")) return;
      const name = segment.slice(1, -1);
      const parameter = operation.pathParameters[name];
      if (parameter === undefined) return;
      const bytes = percentDecode(given[at]!, false);
      if (bytes === undefined)
        throw new Problem("bad-escape", `Invalid percent-encoding in the path parameter "${name}".`);
      this.path[name] = parameter.read(bytes, name);
    });
  }

  #readQuery(operation: Operation): void {
    if (this.#rawQuery === "") return;
    this.#query = queryParameters(this.#rawQuery);
    for (const [name, values] of this.#query) {
      const parameter = Object.hasOwn(operation.query, name) ? operation.query[name] : undefined;
      if (parameter === undefined) {
        const known = Object.keys(operation.query).join(", ") || "none";
        throw new Problem("bad-parameter", `Unknown parameter ${JSON.stringify(name)}.`, {
          fix: `Supported parameters: ${known}.`,
        });
      }
      if (values.length > 1)
        throw new Problem("bad-parameter", `Duplicate parameter ${JSON.stringify(name)}.`);
      this.query[name] = parameter.read(values[0]!, name);
    }
  }

  /**
   * Requires the JSON content type, to prevent CSRF. Browsers send cross-site text/plain requests without asking, but
   * JSON requests only after a CORS preflight.
   */
  #checkMediaType(optional: boolean): void {
    const type = this.header("content-type");
    if (type === undefined && optional && (this.header("content-length") ?? "0") === "0") return;
    if (/^application\/json\s*(?:;|$)/i.test(type ?? "")) return;
    throw new Problem(
      "unsupported-media-type",
      `Content-Type must be application/json, but is ${type ?? "missing"}.`,
    );
  }

  #readIdempotency(operation: Operation, rawTail: string, body: Uint8Array): void {
    const given = this.header("idempotency-key");
    if (given === undefined || operation.write === "no") return;
    if (operation.write === "local") {
      throw new Problem("bad-parameter", "This operation does not support Idempotency-Key.");
    }
    if (!idempotencyKeyPattern.test(given)) {
      throw new Problem(
        "bad-parameter",
        "Idempotency-Key must be 1 to 128 printable ASCII characters without spaces.",
      );
    }
    // Never change how this hash is computed: a retry may reach a member that runs another release.
    const path = rawTail === "" ? this.#relativePath : `${this.#relativePath.slice(0, -rawTail.length)}_`;
    const hash = createHash("sha256");
    for (const part of [operation.id, path, rawTail, this.#rawQuery]) hash.update(`${part}\n`);
    for (const name of meaningfulHeaders) hash.update(`${name}:${this.header(name) ?? ""}\n`);
    this.#idempotency = { key: Buffer.from(given, "latin1"), requestHash: hash.update(body).digest() };
  }

  async *pieces(): AsyncIterable<Uint8Array> {
    for await (const piece of this.plain.pieces?.() ?? [await this.plain.readBody(Infinity)]) {
      this.requestBytes += piece.length;
      yield piece;
    }
  }

  call(rpc?: DescMethod): PlainCall {
    const call = new PlainCall(this.caller, this.#stepIdempotency(rpc), this);
    call.memory = this.memory;
    this.#calls.push(call);
    if (this.#gone) call.cancel();
    return call;
  }

  /**
   * Returns a distinct idempotency key for the next write, because one request can make several. The key consists of
   * the client's Idempotency-Key, the RPC's name and a counter.
   */
  #stepIdempotency(rpc: DescMethod | undefined): Idempotency | undefined {
    if (this.#idempotency === undefined || rpc === undefined) return undefined;
    const earlier = this.#steps.filter((step) => step === rpc).length;
    this.#steps.push(rpc);
    const { key, requestHash } = this.#idempotency;
    return { key: Buffer.concat([key, Buffer.from(` ${rpc.name} ${earlier}`)]), requestHash };
  }

  /** Called when the client has disconnected or the server stops. Cancels all calls of this request. */
  cancel(): void {
    this.#gone = true;
    for (const call of this.#calls) call.cancel();
  }

  get gone(): boolean {
    return this.#gone;
  }

  queryHash(without: readonly string[]): string {
    const hash = createHash("sha256");
    for (const name of [...this.#query.keys()].sort()) {
      if (!without.includes(name)) hash.update(`${name}=`).update(this.#query.get(name)![0]!).update("\n");
    }
    return hash.digest("base64url").slice(0, 16);
  }

  prefers(mediaType: string, over: string): boolean {
    const accept = this.header("accept");
    if (accept === undefined) return false;
    return quality(accept, mediaType) > quality(accept, over);
  }
}

function isStreamed({ body }: Operation): boolean {
  return body?.kind === "raw" && body.streamed === true;
}

function bodyFactorOf(operation: Operation): number {
  if (operation.method === "GET" || isStreamed(operation)) return 0;
  return operation.body?.kind === "json" ? parsedBodyFactor : rawBodyFactor;
}

/**
 * The error for a request with Content-Range, such as a resumed upload. Storing its partial body would
 * replace the whole value (RFC 9110, 14.5).
 */
function partialBody(): Problem {
  return new Problem("bad-request", "Partial uploads (Content-Range) are not supported.", {
    fix: "Send the complete body without a Content-Range header. With curl, omit -C.",
  });
}

/** The weight of a media type in an Accept header, from 0 to 1 (RFC 9110, section 12.5.1). */
function quality(accept: string, mediaType: string): number {
  let best = 0;
  let closest = -1;
  for (const range of accept.split(",")) {
    const [type = "", ...parameters] = range.split(";").map((part) => part.trim().toLowerCase());
    const near =
      type === mediaType ? 2 : type === `${mediaType.split("/")[0]}/*` ? 1 : type === "*/*" ? 0 : -1;
    if (near <= closest) continue;
    closest = near;
    const q = parameters.find((parameter) => parameter.startsWith("q="));
    best = q === undefined ? 1 : Number(q.slice(2)) || 0;
  }
  return best;
}

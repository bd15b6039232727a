/** Logs slow unary calls. The message and its fields are the same as in etcd, so that existing log searches work. */
import { create, type DescMessage, fromBinary, type MessageShape, toBinary } from "@bufbuild/protobuf";
import { concatBytes, emptyBytes } from "../base/bytes";
import { formatGoDuration } from "../base/text/duration";
import type { LogFields, Logger } from "../base/log";
import type { GrpcCode } from "../base/errors";
import { type Trace, traceIdField } from "../base/trace";
import {
  DeleteRangeResponseSchema,
  KV,
  RangeRequestSchema,
  RangeResponseSchema,
  RequestOpSchema,
  type TxnRequest,
  TxnResponseSchema,
} from "../proto/gen/etcd/rpc_pb";
import { loggable } from "../proto/loggable";
import { type Answer } from "../api/call";
import { EncodedMessage } from "../proto/encoded-message";
import type { HandledCall, HttpRequest } from "../api/observer";
import type { Method } from "../api/methods";

/**
 * At most this many slow calls are logged per second, so that logging adds little load. The next line that is logged
 * says how many were skipped.
 */
const linesPerSecond = 50;

export class SlowCallLog {
  #secondBeganMs = -Infinity;
  #lines = 0;
  #leftOut = 0;

  constructor(
    readonly warningMs: number,
    private readonly log: Logger,
  ) {}

  rpc(method: Method, code: GrpcCode, durationMs: number, call: HandledCall, trace: Trace): void {
    this.#report(() => ({ ...statsOf(method, durationMs, call), code, ...traceIdField(trace) }));
  }

  /** Logs a slow REST request for keys in the same format as a slow RPC. */
  rest(
    name: string,
    status: number,
    durationMs: number,
    { trace, remote, requestBytes, answerBytes }: HttpRequest,
  ): void {
    const { key = emptyBytes, rangeEnd = emptyBytes } = trace.keys ?? {};
    this.#report(() => ({
      ...timesOf(durationMs),
      remote,
      "response type": name,
      "request count": trace.writes ? 1 : 0,
      "request size": requestBytes,
      "response count": trace.found,
      "response size": answerBytes,
      "request content": loggable(RangeRequestSchema, create(RangeRequestSchema, { key, rangeEnd })),
      status,
      ...traceIdField(trace),
    }));
  }

  #report(fields: () => LogFields): void {
    const nowMs = performance.now();
    if (nowMs - this.#secondBeganMs >= 1_000) {
      this.#secondBeganMs = nowMs;
      this.#lines = 0;
    }
    if (++this.#lines > linesPerSecond) {
      this.#leftOut++;
      return;
    }
    this.log.warn(
      "request stats",
      this.#leftOut === 0 ? fields() : { ...fields(), suppressed: this.#leftOut },
    );
    this.#leftOut = 0;
  }
}

function timesOf(durationMs: number): LogFields {
  return {
    "start time": new Date(Date.now() - durationMs).toISOString(),
    "time spent": formatGoDuration(durationMs),
  };
}

/**
 * Builds the fields of etcd's log line. As in etcd, calls outside the KV service are logged with -1 for all counts.
 * Their content is omitted, because it might be secret.
 */
function statsOf({ desc, path }: Method, durationMs: number, call: HandledCall): LogFields {
  const known = desc.parent === KV && desc !== KV.method.compact;
  const counted = known ? countsOf(desc, call) : undefined;
  return {
    ...timesOf(durationMs),
    remote: call.remote,
    "response type": path,
    "request count": counted?.written ?? -1,
    "request size": counted?.requestBytes ?? -1,
    "response count": counted?.found ?? -1,
    "response size": known ? call.answerBytes : -1,
    "request content": known && call.request !== undefined ? loggable(desc.input, call.request) : "",
  };
}

interface Counts {
  readonly written: number;
  readonly requestBytes: number;
  /** Number of keys that were found or deleted. */
  readonly found: number;
}

function countsOf(desc: Method["desc"], { request, requestBytes, answer }: HandledCall): Counts {
  const nothing = { written: 0, requestBytes, found: 0 };
  if (desc === KV.method.put) return { ...nothing, written: 1 };
  if (answer === undefined) return nothing;
  if (desc === KV.method.range) {
    return { ...nothing, found: Number(numbersOf(RangeResponseSchema, answer, 0, -1).count) };
  }
  if (desc === KV.method.deleteRange) {
    return { ...nothing, found: Number(numbersOf(DeleteRangeResponseSchema, answer, 0, 1).deleted) };
  }
  const { success, failure } = request as TxnRequest;
  // Count only the operations of the branch that ran.
  const ops = numbersOf(TxnResponseSchema, answer, 0).succeeded ? success : failure;
  const opsBytes = ops.reduce((sum, op) => sum + toBinary(RequestOpSchema, op).length, 0);
  return { written: ops.length, requestBytes: opsBytes, found: 0 };
}

/**
 * Decodes only the summary fields of a response, such as `count`, and skips the key-values. If the response is an
 * `EncodedMessage`, `places` lists the indexes of the chunks that contain the summary fields.
 */
function numbersOf<Schema extends DescMessage>(
  schema: Schema,
  answer: Answer<DescMessage>,
  ...places: readonly number[]
): MessageShape<Schema> {
  if (!(answer instanceof EncodedMessage)) return answer as MessageShape<Schema>;
  const chunks = places.map((place) => answer.chunks.at(place)).filter((chunk) => chunk !== undefined);
  return fromBinary(schema, concatBytes(chunks));
}

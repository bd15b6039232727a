/**
 * The names and attributes of spans. Those of RPCs are the same as in etcd 3.7. Everything that a span says about a
 * request is listed here: it may name keys, but never a value, a password, a token or the text of an arbitrary error.
 */
import type { Message } from "@bufbuild/protobuf";
import type { TracedRpc } from "../api/call";
import type { Method } from "../api/methods";
import { emptyBytes } from "../base/bytes";
import { GrpcCode, grpcCodeNames, refusals, type StoreError } from "../base/errors";
import type { TracedKeys } from "../base/trace";
import type * as rpc from "../proto/gen/etcd/rpc_pb";
import { isReadOnlyTxn } from "../state/txn/validate";

/** An attribute that is undefined is left out. Numbers must be integers. */
export type Attributes = Readonly<Record<string, string | boolean | number | bigint | undefined>>;

export interface Description {
  readonly name: string;
  readonly attributes: Attributes;
  /** Set if the span has the status Error. */
  readonly error?: string | undefined;
}

const keyBytesMax = 512;
const lossyDecoder = new TextDecoder("utf-8", { ignoreBOM: true });

/** A collector refuses a whole batch for one string that is not UTF-8, so invalid bytes become U+FFFD. */
function keyText(key: Uint8Array = emptyBytes): string {
  return key.length <= keyBytesMax
    ? lossyDecoder.decode(key)
    : `${lossyDecoder.decode(key.subarray(0, keyBytesMax))}…`;
}

/** Such as "DEADLINE_EXCEEDED". gRPC spells one of the names differently than its Go package does. */
const statusNames = grpcCodeNames.map((name) =>
  name === "Canceled" ? "CANCELLED" : name.replaceAll(/(?<=[a-z])(?=[A-Z])/g, "_").toUpperCase(),
);

/** The codes that OpenTelemetry counts as errors of the server. */
const serverErrors: ReadonlySet<GrpcCode> = new Set([
  GrpcCode.unknown,
  GrpcCode.deadlineExceeded,
  GrpcCode.unimplemented,
  GrpcCode.internal,
  GrpcCode.unavailable,
  GrpcCode.dataLoss,
]);

/** `code` is undefined for a stream that has only been opened. */
export function describeRpc(
  method: Method,
  { local }: TracedRpc,
  code?: GrpcCode,
  error?: StoreError,
): Description {
  const name = method.path.slice(1);
  const attributes = {
    "rpc.method": name,
    "rpc.system.name": "grpc",
    "server.address": local?.address,
    "server.port": local?.port,
    "rpc.response.status_code": code === undefined ? undefined : statusNames[code],
  };
  if (code === undefined || !serverErrors.has(code)) return { name, attributes };
  // Only the texts of refusals are fixed. Any other may quote the request.
  return {
    name,
    attributes,
    error: error?.refusal === undefined ? grpcCodeNames[code] : refusals[error.refusal].text,
  };
}

/** Follows OpenTelemetry's conventions for HTTP servers, except that the URL is left out: its query may have values. */
export function describeHttp(
  method: string,
  route: string | undefined,
  status: number,
  keys: TracedKeys | undefined,
): Description {
  return {
    name: route === undefined ? method : `${method} ${route}`,
    attributes: {
      "http.request.method": method,
      "http.route": route,
      "http.response.status_code": status,
      key: keys && keyText(keys.key),
      range_end: keys?.rangeEnd?.length ? keyText(keys.rangeEnd) : undefined,
    },
    error: status >= 500 ? `HTTP ${status}` : undefined,
  };
}

type Operation =
  | rpc.RangeRequest
  | rpc.PutRequest
  | rpc.DeleteRangeRequest
  | rpc.TxnRequest
  | rpc.CompactionRequest
  | rpc.LeaseGrantRequest
  | rpc.LeaseRevokeRequest
  | rpc.LeaseKeepAliveRequest
  | rpc.WatchCreateRequest;

/** The span that etcd has below that of the RPC. Undefined for requests that have none. */
export function describeOperation(
  method: Method,
  message: Message,
  response?: unknown,
): Description | undefined {
  const request = message as Operation;
  switch (request.$typeName) {
    case "etcdserverpb.RangeRequest":
      return describeRange(request, method.kind !== "unary");
    case "etcdserverpb.PutRequest":
      return { name: "put", attributes: { key: keyText(request.key) } };
    case "etcdserverpb.DeleteRangeRequest":
      return {
        name: "delete_range",
        attributes: { range_begin: keyText(request.key), range_end: keyText(request.rangeEnd) },
      };
    case "etcdserverpb.TxnRequest":
      return describeTxn(request);
    case "etcdserverpb.CompactionRequest":
      return { name: "compact", attributes: { is_physical: request.physical, rev: request.revision } };
    case "etcdserverpb.LeaseGrantRequest": {
      const id = (response as rpc.LeaseGrantResponse | undefined)?.ID ?? request.ID;
      return { name: "lease_grant", attributes: { id, ttl: request.TTL } };
    }
    case "etcdserverpb.LeaseRevokeRequest":
      return { name: "lease_revoke", attributes: { id: request.ID } };
    case "etcdserverpb.LeaseKeepAliveRequest":
      return { name: "lease_renew", attributes: { id: request.ID } };
    case "etcdserverpb.WatchCreateRequest":
      return describeWatch(request);
    default:
      return undefined;
  }
}

function describeRange(request: rpc.RangeRequest, isStreamed: boolean): Description {
  return {
    name: isStreamed ? "range_streaming" : "range",
    attributes: {
      range_begin: keyText(request.key),
      range_end: keyText(request.rangeEnd),
      rev: request.revision,
      limit: request.limit,
      count_only: request.countOnly,
      keys_only: isStreamed ? undefined : request.keysOnly,
    },
  };
}

const operationTypes = {
  requestRange: "range",
  requestPut: "put",
  requestDeleteRange: "delete_range",
  requestTxn: "txn",
} as const;

function describeTxn(txn: rpc.TxnRequest): Description {
  const { compare, success, failure } = txn;
  const operations = success.map(({ request }) => request).filter((one) => one.case !== undefined);
  const keys = operations.map((one) => (one.case === "requestTxn" ? emptyBytes : one.value.key));
  return {
    name: "txn",
    attributes: {
      compare_first_key: keyText(compare.find(({ key }) => key.length > 0)?.key),
      success_first_key: keyText(keys.find((key) => key.length > 0)),
      success_first_type: operations[0] === undefined ? "" : operationTypes[operations[0].case],
      success_first_lease: operations.find((one) => one.case === "requestPut")?.value.lease ?? -1n,
      compare_len: compare.length,
      success_len: success.length,
      failure_len: failure.length,
      read_only: isReadOnlyTxn(txn),
    },
  };
}

function describeWatch({
  key,
  rangeEnd,
  startRevision,
  progressNotify,
  prevKv,
  fragment,
}: rpc.WatchCreateRequest): Description {
  // etcd reports these after it has replaced an empty key by a zero byte, and an open end by an empty one.
  const isOpenEnded = rangeEnd.length === 1 && rangeEnd[0] === 0;
  return {
    name: "watch",
    attributes: {
      key: keyText(key) || "\0",
      range_end: isOpenEnded ? "" : keyText(rangeEnd),
      start_rev: startRevision,
      progress_notify: progressNotify,
      prev_kv: prevKv,
      fragment,
    },
  };
}

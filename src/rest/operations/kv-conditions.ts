/** Turns the If-Match and If-None-Match headers of a request for one key into a transaction. */
import { create } from "@bufbuild/protobuf";
import type { KeyValue } from "../../proto/gen/etcd/kv_pb";
import {
  Compare_CompareResult as Result,
  Compare_CompareTarget as Target,
  type Compare,
  CompareSchema,
  RangeRequestSchema,
  type RequestOp,
  RequestOpSchema,
  type TxnRequest,
  TxnRequestSchema,
  type TxnResponse,
} from "../../proto/gen/etcd/rpc_pb";
import type { KeyParts } from "../../service/kv/kv";
import { type TagList, tagList } from "../../api/http/etag";
import { keyHeaders, metadataJson } from "../../api/http/key-json";
import { Problem } from "../../api/http/problem";

export interface Conditions {
  readonly ifMatch: TagList | undefined;
  readonly ifNoneMatch: TagList | undefined;
}

export function conditionsOf(request: { header(name: string): string | undefined }): Conditions {
  return {
    ifMatch: tagList(request.header("if-match"), "If-Match"),
    ifNoneMatch: tagList(request.header("if-none-match"), "If-None-Match"),
  };
}

function compareOf(
  key: Uint8Array,
  target: Target.CREATE | Target.MOD,
  result: Result,
  revision: bigint,
): Compare {
  return create(CompareSchema, {
    key,
    target,
    result,
    targetUnion:
      target === Target.CREATE
        ? { case: "createRevision", value: revision }
        : { case: "modRevision", value: revision },
  });
}

const metadataOnly = (key: Uint8Array): RequestOp =>
  create(RequestOpSchema, {
    request: { case: "requestRange", value: create(RangeRequestSchema, { key, keysOnly: true }) },
  });

/**
 * Creates a transaction that runs `then` if the conditions hold. Both branches end by reading the key's metadata.
 * If-Match holds if any of its ETags matches, but a transaction has no OR. So each ETag after the first needs a nested
 * transaction.
 */
export function guarded(
  key: Uint8Array,
  { ifMatch, ifNoneMatch }: Conditions,
  then: readonly RequestOp[],
): TxnRequest {
  const always: Compare[] = [];
  if (ifNoneMatch === "*") always.push(compareOf(key, Target.CREATE, Result.EQUAL, 0n));
  else for (const tag of ifNoneMatch ?? []) always.push(compareOf(key, Target.MOD, Result.NOT_EQUAL, tag));
  if (ifMatch === "*") always.push(compareOf(key, Target.CREATE, Result.GREATER, 0n));
  const success = [...then, metadataOnly(key)];
  const failure = [metadataOnly(key)];
  if (ifMatch === undefined || ifMatch === "*") {
    return create(TxnRequestSchema, { compare: always, success, failure });
  }
  // If If-Match has no usable tag, the condition must fail. So compare with -1, which is never a mod
  // revision.
  const [first, ...rest] = ifMatch.length > 0 ? ifMatch : [-1n];
  let txn = create(TxnRequestSchema, {
    compare: [...always, compareOf(key, Target.MOD, Result.EQUAL, first!)],
    success,
    failure,
  });
  for (const tag of rest) {
    txn = create(TxnRequestSchema, {
      compare: [...always, compareOf(key, Target.MOD, Result.EQUAL, tag)],
      success,
      failure: [create(RequestOpSchema, { request: { case: "requestTxn", value: txn } })],
    });
  }
  return txn;
}

/**
 * The result of a transaction built by `guarded`. `responses` come from the branch that ran. `after` is the key's
 * metadata after the transaction.
 */
interface Outcome {
  readonly succeeded: boolean;
  readonly revision: bigint;
  readonly responses: TxnResponse["responses"];
  readonly after: KeyValue | undefined;
}

export function outcomeOf(response: TxnResponse): Outcome {
  const revision = response.header?.revision ?? 0n;
  let inner = response;
  for (;;) {
    const last = inner.responses.at(-1)?.response;
    if (last?.case === "responseTxn") {
      inner = last.value;
      continue;
    }
    const after = last?.case === "responseRange" ? last.value.kvs[0] : undefined;
    return { succeeded: inner.succeeded, revision, responses: inner.responses, after };
  }
}

/**
 * The error for a condition that does not hold. It contains the key's current metadata, but never its value.
 */
export function preconditionFailed(revision: bigint, kv: KeyParts | undefined): Problem {
  const detail =
    kv === undefined
      ? "The key does not exist."
      : `The key is at revision ${kv.modRevision}, which does not satisfy the condition.`;
  return new Problem("precondition-failed", detail, {
    more: { current: kv === undefined ? null : metadataJson(kv) },
    headers: kv === undefined ? { "keelson-revision": String(revision) } : keyHeaders(revision, kv),
  });
}

/** REST operations on single keys. The HTTP body is the raw value. Conditional requests use ETags. */
import { rulesOf } from "../../api/methods";
import { create } from "@bufbuild/protobuf";
import { Type } from "@sinclair/typebox";
import { hex16, type LeaseId } from "../../base/ids";
import { leaseTtlSecondsMax } from "../../base/limits";
import type { KeyValue } from "../../proto/gen/etcd/kv_pb";
import {
  DeleteRangeRequestSchema,
  KV,
  type PutRequest,
  type RangeRequest,
  RangeRequestSchema,
  RequestOpSchema,
  TxnRequestSchema,
  TxnResponseSchema,
} from "../../proto/gen/etcd/rpc_pb";
import { type Call, decodeAnswer } from "../../api/call";
import { basePath } from "../../api/paths";
import { type Answer, json } from "../../api/http/answer";
import { entityTag, matches } from "../../api/http/etag";
import { keyHeaders, keyValueJson } from "../../api/http/key-json";
import {
  jsonAnswer,
  operation,
  rawOperation,
  type MemoryInput,
  type RestRequest,
  type TailParameter,
} from "../operation";
import { decimal, flag, leaseParameter } from "../parameters";
import { escapeKey, prefixOf } from "../path-advice";
import { Problem, problemKinds } from "../../api/http/problem";
import { base64UrlPattern, Decimal, HexId, named, PreviousKey } from "../schemas";
import { type Conditions, conditionsOf, guarded, outcomeOf, preconditionFailed } from "./kv-conditions";
import { secondsParameter } from "../seconds";
import type { ApiServices } from "../../service/services";
import { revisionOf, readPointParameter, timeText } from "../times";
import { keyOfPath, keyOfPath64 } from "../../api/http/raw-target";

export const plainKey: TailParameter = {
  name: "key",
  description:
    "The rest of the path after /kv/, percent-decoded once. Slashes may be literal or %2F, and + is not decoded. " +
    "Leading, repeated and trailing slashes are significant: the key /a is at /kv//a. For keys with . or .. segments, use /kv64.",
  example: "greeting",
  read: keyOfPath,
};
export const codedKey: TailParameter = {
  name: "key",
  description: "The key in base64url, with optional padding. This form supports any key.",
  example: "Z3JlZXRpbmc",
  pattern: base64UrlPattern,
  read: keyOfPath64,
};

const conditionHeaders = {
  "If-Match": {
    description:
      "Proceed only if the key's current ETag matches one of these values. With *, proceed only if the key exists.",
    example: "*",
  },
  "If-None-Match": {
    description:
      "Proceed only if the key's current ETag matches none of these values. With *, proceed only if the " +
      "key does not exist.",
  },
} as const;

const metadataHeaders = {
  ETag: { description: "The quoted mod revision of the key.", example: '"42"' },
  "Keelson-Revision": { description: "The store revision at the time of the response." },
  "Keelson-Mod-Revision": { description: "The revision that last changed the key." },
  "Keelson-Create-Revision": { description: "The revision that created the key." },
  "Keelson-Version": { description: "The number of puts since the key was created." },
  "Keelson-Time": {
    description: "The time of the key's last modification, accurate to one second, if available.",
  },
  "Keelson-Lease": { description: "The lease that the key is attached to, if any." },
} as const;

const PutResult = named("PutResult", {
  revision: Decimal,
  created: Type.Boolean(),
  version: Decimal,
  lease: Type.Optional({ ...HexId, description: "With `ttl`: the ID of the lease that was granted." }),
  ttl: Type.Optional({ ...Decimal, description: "With `ttl`: the granted TTL in seconds." }),
  prev: Type.Optional(PreviousKey),
});
export const DeleteResult = named("DeleteResult", {
  revision: Decimal,
  deleted: Decimal,
  prev: Type.Optional(PreviousKey),
});

const valueHeaders = {
  "content-type": "application/octet-stream",
  "cache-control": "no-cache",
  // Browsers must not interpret the value as a page or a script.
  "x-content-type-options": "nosniff",
} as const;

/** A template for range requests. Copying it is cheaper than calling `create` for each request. */
const emptyRange = create(RangeRequestSchema);

/** Whether the key exists, and the caller may know that. */
function isVisible(key: Uint8Array, call: Call, { rights, store }: ApiServices): boolean {
  if (key.length === 0 || !rights.of(call).read(key)) return false;
  return store.keys.range({ ...emptyRange, key, countOnly: true }).count > 0;
}

/** Returns a hint if the key exists with a leading slash added or removed, or without its trailing slash. */
function slashAdvice(key: Uint8Array, call: Call, services: ApiServices): string | undefined {
  const pathOf = (other: Uint8Array): string => `${basePath}/kv/${escapeKey(other)}`;
  const hasSlash = key[0] === 0x2f;
  const other = hasSlash ? key.subarray(1) : Buffer.concat([Buffer.from("/"), key]);
  if (isVisible(other, call, services)) {
    return hasSlash
      ? `The key exists without the leading slash. Use a single slash: ${pathOf(other)}`
      : `The key exists with a leading slash, which requires a double slash in the path: ${pathOf(other)}`;
  }
  const shorter = key.subarray(0, -1);
  return key.at(-1) === 0x2f && isVisible(shorter, call, services)
    ? `The key exists without the trailing slash: ${pathOf(shorter)}`
    : undefined;
}

/** It does not look for keys with the prefix, because that would add a range read to every miss. */
function missingKeyAdvice({ key, revision }: RangeRequest, call: Call, services: ApiServices): string {
  const prefix = prefixOf(key);
  const query = `prefix=${prefix ?? "PREFIX"}${revision === 0n ? "" : `&revision=${revision}`}`;
  const list = `Use GET ${basePath}/keys?${query} to list the keys with ${prefix === undefined ? "a" : "this"} prefix.`;
  const slash = revision === 0n ? slashAdvice(key, call, services) : undefined;
  if (prefix === undefined) return slash ?? `${problemKinds["key-not-found"].fix} ${list}`;
  return slash === undefined ? list : `${list} ${slash}`;
}

async function get(
  request: RestRequest<unknown, { revision: bigint; time: string; serializable: boolean }, unknown>,
  services: ApiServices,
): Promise<Answer> {
  const conditions = conditionsOf(request);
  const call = request.call();
  const range = { ...emptyRange };
  range.key = request.tail;
  range.revision = await revisionOf(request.query, call, services);
  range.serializable = request.query.serializable ?? false;
  const answer = await services.kv.getKey(range, call);
  const revision = BigInt(answer.revision);
  const found = answer.kv;
  const { ifMatch, ifNoneMatch } = conditions;
  // If the key does not exist, the conditions are ignored (RFC 9110, 13.2.1).
  if (found === undefined) {
    const isCurrent = range.revision === 0n;
    throw new Problem("key-not-found", `The key does not exist${isCurrent ? "" : " at that revision"}.`, {
      fix: missingKeyAdvice(range, call, services),
      headers: { "keelson-revision": String(revision) },
    });
  }
  if (ifMatch !== undefined && !matches(ifMatch, found.modRevision))
    throw preconditionFailed(revision, found);
  const headers = keyHeaders(revision, found);
  const time = timeText(found.modRevision, services);
  if (time !== undefined) headers["keelson-time"] = time;
  if (ifNoneMatch !== undefined && matches(ifNoneMatch, found.modRevision)) {
    return { status: 304, headers: { ...headers, "cache-control": "no-cache" } };
  }
  return { status: 200, headers: Object.assign(headers, valueHeaders), body: found.value };
}

interface PutQuery {
  lease: bigint;
  ttl: number;
  ignoreLease: boolean;
  prev: boolean;
}
type PutHttpRequest = RestRequest<unknown, PutQuery, Uint8Array>;

const ttlParameter = {
  ...secondsParameter(
    "Expire the key after this time. The key is attached to a new lease, which is revoked automatically once no " +
      "key uses it. Cannot be combined with `lease` or `ignoreLease`.",
    1,
    leaseTtlSecondsMax,
  ),
  example: "90s",
};

function putMessage({ tail, body, query }: PutHttpRequest, lease: LeaseId): PutRequest {
  return {
    $typeName: "etcdserverpb.PutRequest",
    key: tail,
    value: body,
    lease,
    prevKv: query.prev ?? false,
    ignoreValue: false,
    ignoreLease: query.ignoreLease ?? false,
  };
}

/** Whether the put requires no transaction, and so no permission to read the key. */
function isPlainPut({ query }: PutHttpRequest, { ifMatch, ifNoneMatch }: Conditions): boolean {
  return ifMatch === undefined && ifNoneMatch === undefined && !query.ignoreLease && !query.prev;
}

/** `revision` is that of the put: the key's mod revision, and for a new key also its create revision. */
function putHeaders(revision: number, version: number, lease: LeaseId): Record<string, string> {
  const headers: Record<string, string> = {
    etag: entityTag(BigInt(revision)),
    "keelson-revision": String(revision),
    "keelson-mod-revision": String(revision),
    "keelson-version": String(version),
  };
  if (version === 1) headers["keelson-create-revision"] = String(revision);
  if (lease !== 0n) headers["keelson-lease"] = hex16(lease);
  return headers;
}

/** The result of a put. `after` and `prev` are known only if it ran in a transaction. */
interface Written {
  readonly revision: number;
  readonly version: number;
  readonly after?: KeyValue;
  readonly prev?: ReturnType<typeof keyValueJson> | null;
}

async function guardedPut(
  request: PutHttpRequest,
  conditions: Conditions,
  lease: LeaseId,
  { kv }: ApiServices,
): Promise<Written> {
  const op = create(RequestOpSchema, { request: { case: "requestPut", value: putMessage(request, lease) } });
  const answer = await kv.txn(guarded(request.tail, conditions, [op]), request.call(KV.method.txn));
  const { succeeded, revision, responses, after } = outcomeOf(decodeAnswer(TxnResponseSchema, answer));
  if (!succeeded || after === undefined) throw preconditionFailed(revision, after);
  const first = responses[0]?.response;
  const previous = first?.case === "responsePut" ? first.value.prevKv : undefined;
  return {
    revision: Number(revision),
    version: Number(after.version),
    after,
    ...(request.query.prev && { prev: previous === undefined ? null : keyValueJson(previous) }),
  };
}

function putAnswer({ revision, version, after, prev }: Written, lease: LeaseId, ttl?: bigint) {
  const created = version === 1;
  const result = {
    revision: String(revision),
    created,
    version: String(version),
    ...(ttl !== undefined && { ...(lease !== 0n && { lease: hex16(lease) }), ttl }),
    ...(prev !== undefined && { prev }),
  };
  const headers =
    after === undefined ? putHeaders(revision, version, lease) : keyHeaders(BigInt(revision), after);
  return created ? json(201, result, headers) : json(200, result, headers);
}

async function putWithTtl(
  request: PutHttpRequest,
  conditions: Conditions,
  ttlSeconds: number,
  services: ApiServices,
) {
  if (request.query.lease !== undefined || request.query.ignoreLease === true) {
    const other = request.query.lease === undefined ? "ignoreLease" : "lease";
    throw new Problem("bad-parameter", `Specify either ttl or ${other}, not both.`, {
      fix: "Use ttl to grant a new lease for this key, or omit it to use an existing lease.",
    });
  }
  const write = (lease: LeaseId): Promise<Written> =>
    isPlainPut(request, conditions)
      ? services.kv.putVersion(putMessage(request, lease), request.call(KV.method.put))
      : guardedPut(request, conditions, lease, services);
  const done = await services.ttlLeases.put(request.tail, ttlSeconds, request.call(), write);
  return putAnswer(done.result, done.result.after?.lease ?? done.lease ?? 0n, done.ttlSeconds);
}

async function put(request: PutHttpRequest, services: ApiServices) {
  const { lease = 0n, ttl } = request.query;
  const conditions = conditionsOf(request);
  if (ttl !== undefined) return putWithTtl(request, conditions, ttl, services);
  if (!isPlainPut(request, conditions))
    return putAnswer(await guardedPut(request, conditions, lease, services), lease);
  const message = putMessage(request, lease);
  return putAnswer(await services.kv.putVersion(message, request.call(KV.method.put)), lease);
}

async function remove(request: RestRequest<unknown, { prev: boolean }, unknown>, { kv }: ApiServices) {
  const { prev = false } = request.query;
  const key = request.tail;
  const message = create(DeleteRangeRequestSchema, { key, prevKv: prev });
  const op = create(RequestOpSchema, { request: { case: "requestDeleteRange", value: message } });
  const conditions = conditionsOf(request);
  // `guarded` reads the key, which needs read permission. So a delete without conditions does not use `guarded`.
  const isPlain = conditions.ifMatch === undefined && conditions.ifNoneMatch === undefined;
  const deletion = isPlain ? create(TxnRequestSchema, { success: [op] }) : guarded(key, conditions, [op]);
  const txn = decodeAnswer(TxnResponseSchema, await kv.txn(deletion, request.call(KV.method.txn)));
  const { succeeded, revision, responses, after } = outcomeOf(txn);
  if (!succeeded) throw preconditionFailed(revision, after);
  const first = responses[0]?.response;
  const { deleted = 0n, prevKvs = [] } = first?.case === "responseDeleteRange" ? first.value : {};
  const previous = prevKvs[0];
  return json(
    200,
    { revision, deleted, ...(prev ? { prev: previous === undefined ? null : keyValueJson(previous) } : {}) },
    { "keelson-revision": String(revision) },
  );
}

/** The previous value is read, encoded, decoded and written as JSON, while the new one is still in memory. */
function previousValueMemory({ query, services }: MemoryInput<{ prev: boolean }>): number {
  return query.prev === true ? 10 * services.store.longestRecordBytes : 0;
}

function operationsAt(tail: TailParameter, suffix: "" | "64", expiring: string) {
  const path = `/kv${suffix}/{key}` as const;
  const target = `/kv${suffix}/${tail.example}`;
  return [
    operation({
      id: `getKey${suffix}`,
      method: "GET",
      path,
      memory: "small",
      summary: "Read a key",
      description:
        "Returns the value as the response body. Reads are linearizable unless `serializable` is set.",
      rules: rulesOf(KV.method.range),
      tail,
      query: {
        revision: decimal("Read the key as of this revision.", 1n),
        time: readPointParameter,
        serializable: flag("Read from this member's local state, which may be stale."),
      },
      headers: conditionHeaders,
      answers: {
        200: {
          description: "The value.",
          headers: metadataHeaders,
          content: [{ kind: "raw", mediaType: "application/octet-stream", description: "The raw value." }],
        },
        304: { description: "The key has not been modified.", headers: metadataHeaders },
      },
      problems: ["bad-parameter", "key-not-found", "precondition-failed", "compacted"],
      examples: [{ summary: "Read a key", target, after: [`putKey${suffix}`] }],
      handle: get,
    }),
    rawOperation({
      id: `putKey${suffix}`,
      method: "PUT",
      path,
      memory: previousValueMemory,
      summary: "Write a key",
      description: "Stores the request body as the value, regardless of its content type.",
      rules: rulesOf(KV.method.put),
      write: "replicated",
      tail,
      query: {
        lease: leaseParameter("Attach the key to this lease."),
        ttl: ttlParameter,
        ignoreLease: flag("Keep the key's current lease. The key must exist."),
        prev: flag("Include the previous version of the key in the response."),
      },
      headers: conditionHeaders,
      body: { kind: "raw", description: "The value.", mayBeEmpty: true },
      answers: {
        200: jsonAnswer("The key was updated.", PutResult, metadataHeaders),
        201: jsonAnswer("The key was created.", PutResult, metadataHeaders),
      },
      problems: [
        "bad-parameter",
        "precondition-failed",
        "lease-not-found",
        "key-not-found",
        "no-space",
        "corrupt",
      ],
      examples: [
        { summary: "Write a key", target, body: "hello", status: 201 },
        {
          summary: "Write a key that expires after 90 seconds",
          target: `/kv${suffix}/${expiring}?ttl=90s`,
          body: "online",
          status: 201,
        },
      ],
      handle: put,
    }),
    operation({
      id: `deleteKey${suffix}`,
      method: "DELETE",
      path,
      memory: previousValueMemory,
      summary: "Delete a key",
      description: "If the key does not exist, the request succeeds and `deleted` is 0.",
      rules: rulesOf(KV.method.deleteRange),
      write: "replicated",
      tail,
      query: { prev: flag("Include the previous version of the key in the response.") },
      headers: conditionHeaders,
      answers: {
        200: jsonAnswer("The key was deleted or did not exist.", DeleteResult, {
          "Keelson-Revision": metadataHeaders["Keelson-Revision"],
        }),
      },
      problems: ["bad-parameter", "precondition-failed", "corrupt"],
      examples: [{ summary: "Delete a key", target, after: [`putKey${suffix}`] }],
      handle: remove,
    }),
  ];
}

export const kvOperations = [
  ...operationsAt(plainKey, "", "presence"),
  ...operationsAt(codedKey, "64", "c2Vzc2lvbg"),
];

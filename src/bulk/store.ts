/** Helpers for reading keys and for conditional writes. They call the same services as the other APIs. */
import { create } from "@bufbuild/protobuf";
import { emptyBytes, prefixRangeEnd } from "../base/bytes";
import type { KeyValue } from "../proto/gen/etcd/kv_pb";
import {
  Compare_CompareResult as Result,
  Compare_CompareTarget as Target,
  type Compare,
  CompareSchema,
  type RangeRequest,
  RangeRequestSchema,
  RangeResponseSchema,
  type RequestOp,
  RequestOpSchema,
  type TxnResponse,
  TxnRequestSchema,
  TxnResponseSchema,
} from "../proto/gen/etcd/rpc_pb";
import { type Call, decodeAnswer } from "../api/call";
import type { ApiServices } from "../service/services";

/** The services, and the call that identifies the user on whose behalf they are used. */
export interface ServiceAccess {
  readonly services: ApiServices;
  readonly call: Call;
}

/** A range of keys, as in etcd's requests. */
export interface Range {
  readonly key: Uint8Array;
  readonly rangeEnd: Uint8Array;
}

/** The range of all keys with a prefix. An empty prefix means all keys. */
export function prefixRange(prefix: Uint8Array): Range {
  const start = prefix.length === 0 ? new Uint8Array(1) : prefix;
  return { key: start, rangeEnd: prefix.length === 0 ? new Uint8Array(1) : prefixRangeEnd(prefix) };
}

interface Found {
  /** The revision of the store at the read. */
  readonly revision: number;
  readonly kv: KeyValue | undefined;
}

const serializableGet = create(RangeRequestSchema, { serializable: true });

/** Copies a template, because `create` takes longer than the lookup of a key. */
function getRequest(key: Uint8Array, revision: number): RangeRequest {
  return { ...serializableGet, key, revision: BigInt(revision) };
}

/**
 * Reads a key with a serializable read, so the value may be stale. To let this member catch up first, call `confirm` in
 * `service/browse/key-browser.ts`.
 */
export async function getKey(
  { services, call }: ServiceAccess,
  key: Uint8Array,
  revision = 0,
): Promise<Found> {
  const answer = decodeAnswer(RangeResponseSchema, await services.kv.range(getRequest(key, revision), call));
  return { revision: Number(answer.header!.revision), kv: answer.kvs[0] };
}

export type KeyReader = (key: Uint8Array, revision?: number) => Promise<KeyValue | undefined>;

/**
 * Returns a function that reads many keys as {@link getKey} does. After a missing key, it first looks for the next one in
 * the key index, which is several times faster than a request. A read that may be refused always uses a request.
 */
export function keyReader(access: ServiceAccess): KeyReader {
  const { services, call } = access;
  let wasMissing = false;
  return async (key, revision = 0) => {
    const asksIndex = wasMissing && !call.canceled && services.rights.of(call).read(key);
    if (asksIndex && services.store.keys.range(getRequest(key, revision)).count === 0) return undefined;
    const { kv } = await getKey(access, key, revision);
    wasMissing = kv === undefined;
    return kv;
  };
}

/** Counts the keys in a range at a revision. */
export async function countKeys(
  { services, call }: ServiceAccess,
  range: Range,
  revision = 0,
): Promise<number> {
  const request = create(RangeRequestSchema, {
    ...range,
    countOnly: true,
    revision: BigInt(revision),
    serializable: true,
  });
  const answer = decodeAnswer(RangeResponseSchema, await services.kv.range(request, call));
  return Number(answer.count);
}

/** A transaction condition: the key was last changed at `modRevision`. Pass 0 to require that the key is absent. */
export function unchanged(key: Uint8Array, modRevision: bigint): Compare {
  return create(CompareSchema, {
    key,
    target: Target.MOD,
    result: Result.EQUAL,
    targetUnion: { case: "modRevision", value: modRevision },
  });
}

/** A transaction condition: no key in the range was written after `revision`. It does not detect deletions. */
export function quietSince({ key, rangeEnd }: Range, revision: bigint): Compare {
  return create(CompareSchema, {
    key,
    rangeEnd,
    target: Target.MOD,
    result: Result.LESS,
    targetUnion: { case: "modRevision", value: revision + 1n },
  });
}

export function putOp(key: Uint8Array, value: Uint8Array, ignoreLease = false, lease = 0n): RequestOp {
  return create(RequestOpSchema, {
    request: { case: "requestPut", value: { key, value, ignoreLease, lease } },
  });
}

export function deleteOp({ key, rangeEnd }: Range): RequestOp {
  return create(RequestOpSchema, { request: { case: "requestDeleteRange", value: { key, rangeEnd } } });
}

/** A range of one key. */
export function oneKey(key: Uint8Array): Range {
  return { key, rangeEnd: emptyBytes };
}

/** Runs the operations in a transaction if all conditions hold. Throws StoreErrors. */
export async function guarded(
  { services, call }: ServiceAccess,
  compare: readonly Compare[],
  success: readonly RequestOp[],
): Promise<TxnResponse> {
  const request = create(TxnRequestSchema, { compare: [...compare], success: [...success] });
  return decodeAnswer(TxnResponseSchema, await services.kv.txn(request, call));
}

/** The default of the Kubernetes API server's `--etcd-prefix`, and the prefixes of OpenShift. */
const knownPrefixes = ["/registry/", "/kubernetes.io/", "/openshift.io/"];
/** Secrets below any prefix, and OpenShift's OAuth tokens and clients. */
const secretPattern = /^\/(?:[^/]+\/)+secrets\/|^\/openshift\.io\/oauth\//;
const inspectedBytesMax = 256;

function startOf(key: Uint8Array): string {
  return Buffer.from(key.subarray(0, inspectedBytesMax)).toString("latin1");
}

/**
 * Pages hide the value of a "secret" until the user asks to see it. "registry" is any other key below a known prefix of
 * Kubernetes.
 */
export function kubernetesPart(key: Uint8Array): "secret" | "registry" | undefined {
  if (secretPattern.test(startOf(key))) return "secret";
  return kubernetesPrefixOf(key) === undefined ? undefined : "registry";
}

/** The known prefix of Kubernetes with which the key starts. */
export function kubernetesPrefixOf(key: Uint8Array): string | undefined {
  const text = startOf(key);
  return knownPrefixes.find((prefix) => text.startsWith(prefix));
}

/** Whether the keys with this prefix may include secrets of Kubernetes. */
export function coversSecrets(prefix: Uint8Array): boolean {
  const text = startOf(prefix);
  const folders = [...knownPrefixes.map((known) => `${known}secrets/`), "/openshift.io/oauth/"];
  return secretPattern.test(text) || folders.some((folder) => folder.startsWith(text));
}

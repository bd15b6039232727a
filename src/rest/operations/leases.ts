/** Operations on leases, and locks that are built on them. */
import { rulesOf } from "../../api/methods";
import { create } from "@bufbuild/protobuf";
import { type Static, Type } from "@sinclair/typebox";
import { prefixRangeEnd } from "../../base/bytes";
import { afterEffect, GrpcCode, refuse, StoreError } from "../../base/errors";
import { Lock, LockRequestSchema } from "../../proto/gen/etcd/lock_pb";
import {
  DeleteRangeRequestSchema,
  DeleteRangeResponseSchema,
  KV,
  Lease,
  LeaseGrantRequestSchema,
  type LeaseGrantResponse,
  LeaseKeepAliveRequestSchema,
  LeaseKeepAliveResponseSchema,
  LeaseRevokeRequestSchema,
  RangeRequest_SortTarget as Target,
} from "../../proto/gen/etcd/rpc_pb";
import { type Call, decodeAnswer } from "../../api/call";
import { json, jsonHeaders } from "../../api/http/answer";
import { byteField } from "../../api/http/byte-fields";
import { pacer } from "../../api/pacer";
import { hex16, int64Max } from "../../base/ids";
import { queuePrefix } from "../../service/locks/queue";
import { jsonAnswer, operation, type RestRequest } from "../operation";
import { leaseSorts } from "../../service/browse/lease-browser";
import { searchOf } from "./browse";
import { readRange } from "./keys";
import { choice, flag, integer, leaseParameter, textParameter } from "../parameters";
import { basePath } from "../../api/paths";
import { Problem } from "../../api/http/problem";
import { PullStream } from "../../api/pull-stream";
import { bytesProperties, Decimal, HexId, HexIdIn, named } from "../schemas";
import { secondsField } from "../seconds";
import type { ApiServices } from "../../service/services";
import { keyOfPath } from "../../api/http/raw-target";
import { answerInPieces, frameOf, pieceOf, streamedItems } from "../json-pieces";

const id = leaseParameter("The lease ID.");
const ttlField = secondsField(
  "ttl",
  "The TTL. Values below the cluster's minimum are rounded up.",
  1,
  9_000_000_000,
);
const waitField = secondsField("waitSeconds", "How long to wait if the lock is held. Default 0.", 0, 300);
const KeyName = named("KeyName", bytesProperties("key", "The key"));
const LeaseShape = named("Lease", {
  id: HexId,
  grantedTtl: Decimal,
  remaining: Decimal,
  keys: Type.Array(KeyName),
  moreKeys: Type.Boolean(),
});
export type LeaseJson = Static<typeof LeaseShape>;
const LeaseList = named("LeaseList", {
  leases: Type.Array(LeaseShape),
  count: Decimal,
  more: Type.Boolean(),
});
const GrantedLease = named("GrantedLease", { id: HexId, ttl: Decimal, revision: Decimal });
/** A response lists at most this many of a lease's keys. */
const keysOfLeaseMax = 1_000;
const leaseListCharactersMax = 16 * 1024 ** 2;
/** How many leases of a list are looked up at once. On a follower, each lookup asks the leader. */
const leasesPerBatch = 16;

type AnyRequest = RestRequest<unknown, unknown, unknown>;

function leaseId(text: string): bigint {
  const value = BigInt(`0x${text}`);
  if (value === 0n || value > int64Max)
    throw new Problem("bad-body", "A lease ID must be greater than 0 and less than 2^63.");
  return value;
}

/** Returns the current state of a lease. Undefined if it does not exist. */
async function describe({ lease }: ApiServices, ID: bigint, call: Call) {
  const found = await lease.describe(ID, keysOfLeaseMax, call);
  if (found === undefined) return undefined;
  return {
    id: hex16(ID),
    grantedTtl: BigInt(found.grantedTtlSeconds),
    remaining: BigInt(found.remainingSeconds),
    keys: found.keys.map((key) => byteField("key", key)),
    moreKeys: found.moreKeys,
  };
}

/** Returns the JSON of each lease that still exists. Once the list is large, further leases come without their keys. */
async function leasesJson(services: ApiServices, ids: readonly bigint[], call: Call): Promise<string[]> {
  const texts: string[] = [];
  const pace = pacer();
  let characters = 0;
  for (let from = 0; from < ids.length; from += leasesPerBatch) {
    const batch = ids.slice(from, from + leasesPerBatch);
    for (const lease of await Promise.all(batch.map((ID) => describe(services, ID, call)))) {
      if (lease === undefined) continue;
      const omitsKeys = characters > leaseListCharactersMax && lease.keys.length > 0;
      const text = pieceOf(LeaseShape, omitsKeys ? { ...lease, keys: [], moreKeys: true } : lease);
      texts.push(text);
      characters += text.length;
      await pace();
    }
  }
  return texts;
}

function grant(
  request: AnyRequest,
  { lease }: ApiServices,
  TTL: number,
  ID = 0n,
): Promise<LeaseGrantResponse> {
  return lease.leaseGrant(
    create(LeaseGrantRequestSchema, { TTL: BigInt(TTL), ID }),
    request.call(Lease.method.leaseGrant),
  );
}

/** Renews a lease once. Returns its remaining seconds, or 0 if it no longer exists. */
async function renew(request: AnyRequest, { lease }: ApiServices, ID: bigint): Promise<bigint> {
  const call = request.call(Lease.method.leaseKeepAlive);
  const asked = create(LeaseKeepAliveRequestSchema, { ID });
  const stream = new PullStream<typeof LeaseKeepAliveRequestSchema, typeof LeaseKeepAliveResponseSchema>(
    LeaseKeepAliveResponseSchema,
    [asked],
  ).start((self) => lease.leaseKeepAlive(self, call));
  return (await stream.next())?.TTL ?? 0n;
}

export const leaseOperations = [
  operation({
    id: "grantLease",
    method: "POST",
    path: "/leases",
    memory: "small",
    summary: "Grant a lease",
    description: "Keys written with ?lease= are deleted when the lease expires or is revoked.",
    rules: rulesOf(Lease.method.leaseGrant),
    write: "replicated",
    body: {
      kind: "json",
      schema: named("LeaseRequest", { ttl: ttlField.schema, id: Type.Optional(HexIdIn) }),
    },
    answers: {
      201: jsonAnswer("The lease was granted.", GrantedLease, {
        Location: { description: "The URL of the lease." },
      }),
    },
    problems: ["bad-parameter", "conflict", "no-space", "corrupt"],
    examples: [
      {
        summary: "Grant a lease with a TTL of one minute",
        target: "/leases",
        body: { ttl: 60, id: "694d71ddacfda227" },
        status: 201,
      },
    ],
    async handle(request, services) {
      const given = request.body.id;
      const granted = await grant(
        request,
        services,
        ttlField.read(request.body.ttl),
        given === undefined ? 0n : leaseId(given),
      );
      const id = hex16(granted.ID);
      return json(
        201,
        { id, ttl: granted.TTL, revision: granted.header!.revision },
        { location: `${basePath}/leases/${id}` },
      );
    },
  }),
  operation({
    id: "listLeases",
    method: "GET",
    path: "/leases",
    memory: "large",
    summary: "List leases",
    description:
      "Returns the leases whose keys the caller has permission to read, with their keys and remaining TTL.",
    rules: { ...rulesOf(Lease.method.leaseLeases), permission: "user" },
    query: {
      limit: integer("Maximum number of leases to return. Default: 100.", 1, 1_000),
      offset: integer("The number of leases to skip.", 0, 1_000_000_000),
      search: textParameter(
        "Search terms, all of which must occur in the lease ID or in one attached key. Case-insensitive.",
      ),
      sort: choice(
        leaseSorts,
        "Sort by remaining time (default), order of creation, granted TTL or number of keys.",
      ),
      order: choice(["asc", "desc"], "The sort order. Default: asc."),
    },
    answers: {
      200: jsonAnswer("The leases.", LeaseList),
    },
    problems: ["bad-parameter"],
    examples: [{ summary: "List all leases", target: "/leases" }],
    async handle(request, services) {
      const { limit = 100, offset = 0, search, sort = "expiry", order } = request.query;
      const call = request.call();
      const ids = await services.browser.leases.select(
        { search: search?.length ? searchOf(search).text : "", sort, descending: order === "desc" },
        call,
      );
      const leases = await leasesJson(services, ids.slice(offset, offset + limit), call);
      const more = ids.length > offset + limit;
      const { start, end } = frameOf(LeaseList, { leases: streamedItems, count: String(ids.length), more });
      return answerInPieces(LeaseList, { headers: jsonHeaders, body: `${start}${leases.join()}${end}\n` });
    },
  }),
  operation({
    id: "getLease",
    method: "GET",
    path: "/leases/{id}",
    memory: "large",
    summary: "Get a lease",
    rules: rulesOf(Lease.method.leaseTimeToLive),
    pathParameters: { id },
    answers: { 200: jsonAnswer("The lease.", LeaseShape) },
    problems: ["bad-parameter", "lease-not-found"],
    examples: [{ summary: "Get a lease by ID", target: "/leases/694d71ddacfda227", after: ["grantLease"] }],
    async handle(request, services) {
      const lease = await describe(services, request.path.id, request.call());
      if (lease === undefined) throw refuse("leaseNotFound");
      return json(200, lease);
    },
  }),
  operation({
    id: "keepLeaseAlive",
    method: "POST",
    path: "/leases/{id}/keepalive",
    memory: "small",
    summary: "Renew a lease",
    description: "Resets the remaining time to the granted TTL.",
    rules: rulesOf(Lease.method.leaseKeepAlive),
    write: "local",
    pathParameters: { id },
    answers: {
      200: jsonAnswer("The lease was renewed.", named("RenewedLease", { id: HexId, ttl: Decimal })),
    },
    problems: ["bad-parameter", "lease-not-found"],
    examples: [
      { summary: "Renew a lease", target: "/leases/694d71ddacfda227/keepalive", after: ["grantLease"] },
    ],
    async handle(request, services) {
      const ttl = await renew(request, services, request.path.id);
      if (ttl <= 0n) throw refuse("leaseNotFound");
      return json(200, { id: hex16(request.path.id), ttl });
    },
  }),
  operation({
    id: "revokeLease",
    method: "DELETE",
    path: "/leases/{id}",
    memory: "small",
    summary: "Revoke a lease",
    description: "Deletes the lease and all attached keys atomically.",
    rules: rulesOf(Lease.method.leaseRevoke),
    write: "replicated",
    pathParameters: { id },
    answers: { 200: jsonAnswer("The lease was revoked.", named("RevokedLease", { revision: Decimal })) },
    problems: ["bad-parameter", "lease-not-found", "corrupt"],
    examples: [{ summary: "Revoke a lease", target: "/leases/694d71ddacfda227", after: ["grantLease"] }],
    async handle(request, { lease }) {
      const answer = await lease.leaseRevoke(
        create(LeaseRevokeRequestSchema, { ID: request.path.id }),
        request.call(Lease.method.leaseRevoke),
      );
      return json(200, { revision: answer.header!.revision });
    },
  }),
];

const lockName = {
  name: "name",
  description: "The lock name: the rest of the path after /locks/, percent-decoded once.",
  example: "nightly-job",
  read: keyOfPath,
} as const;

const LockHolder = named("LockHolder", { lease: HexId, fencingRevision: Decimal });

export const lockOperations = [
  operation({
    id: "acquireLock",
    memory: "small",
    endless: true,
    method: "POST",
    path: "/locks/{name}",
    summary: "Acquire a lock",
    description:
      "The lock is attached to an existing or new lease, which the client must renew. A client may not " +
      "notice that its lease has expired, so guard writes with the fencing revision, which increases " +
      "with each new holder.",
    rules: rulesOf(Lock.method.lock),
    write: "replicated",
    tail: lockName,
    body: {
      kind: "json",
      optional: true,
      schema: named("LockRequest", {
        ttl: Type.Optional(ttlField.schema),
        lease: Type.Optional(HexIdIn),
        waitSeconds: Type.Optional(waitField.schema),
      }),
    },
    answers: {
      200: jsonAnswer(
        "The caller holds the lock.",
        named("HeldLock", {
          ...bytesProperties("key", "The holder's key"),
          lease: HexId,
          fencingRevision: Decimal,
          revision: Decimal,
        }),
      ),
    },
    problems: ["bad-parameter", "conflict", "locked", "lease-not-found", "no-space", "corrupt"],
    examples: [
      { summary: "Acquire a lock with a TTL of 30 seconds", target: "/locks/nightly-job", body: { ttl: 30 } },
    ],
    handle: (request, services) => acquire(request, services),
  }),
  operation({
    id: "getLock",
    method: "GET",
    path: "/locks/{name}",
    memory: "small",
    summary: "Get the holder and waiters of a lock",
    rules: rulesOf(KV.method.range),
    tail: lockName,
    answers: {
      200: jsonAnswer(
        "The holder (null if the lock is free) and the waiters in queue order.",
        named("Lock", {
          revision: Decimal,
          holder: Type.Union([LockHolder, Type.Null()]),
          waiting: Type.Array(LockHolder),
        }),
      ),
    },
    examples: [{ summary: "Get the state of a lock", target: "/locks/nightly-job" }],
    async handle(request, services) {
      const prefix = queuePrefix(request.tail);
      const answer = await readRange(request, services, {
        key: prefix,
        rangeEnd: prefixRangeEnd(prefix),
        limit: 1_000n,
        keysOnly: true,
        sortTarget: Target.CREATE,
        sortOrder: 1,
      });
      const [holder = null, ...waiting] = answer.kvs
        .filter(
          ({ key, lease }) =>
            lease !== 0n &&
            /^[0-9a-f]{1,16}$/.test(Buffer.from(key.subarray(prefix.length)).toString("latin1")),
        )
        .map(({ lease, createRevision }) => ({ lease: hex16(lease), fencingRevision: createRevision }));
      return json(200, { revision: answer.header!.revision, holder, waiting });
    },
  }),
  operation({
    id: "releaseLock",
    method: "DELETE",
    path: "/locks/{name}",
    memory: "small",
    summary: "Release a lock",
    rules: rulesOf(Lock.method.unlock),
    write: "replicated",
    tail: lockName,
    query: {
      lease: { ...leaseParameter("The ID of the lease that holds the lock."), required: true },
      revoke: flag("Also revoke the lease."),
    },
    answers: {
      200: jsonAnswer(
        "The lock was released, or was not held.",
        named("ReleasedLock", { released: Type.Boolean(), revision: Decimal }),
      ),
    },
    problems: ["bad-parameter", "lease-not-found", "corrupt"],
    examples: [{ summary: "Release a lock", target: "/locks/nightly-job?lease=694d71ddacfda227" }],
    async handle(request, { kv, lease }) {
      const held = request.query.lease;
      if (held === undefined)
        throw new Problem(
          "bad-parameter",
          'The parameter "lease" is required: pass the ID of the lease that holds the lock.',
        );
      const key = Buffer.concat([queuePrefix(request.tail), Buffer.from(held.toString(16))]);
      const removed = decodeAnswer(
        DeleteRangeResponseSchema,
        await kv.deleteRange(create(DeleteRangeRequestSchema, { key }), request.call(KV.method.deleteRange)),
      );
      let { revision } = removed.header!;
      if (request.query.revoke === true) {
        try {
          const answer = await lease.leaseRevoke(
            create(LeaseRevokeRequestSchema, { ID: held }),
            request.call(Lease.method.leaseRevoke),
          );
          revision = answer.header!.revision;
        } catch (error) {
          throw removed.deleted > 0n ? afterEffect(error) : error;
        }
      }
      return json(200, { released: removed.deleted > 0n, revision });
    },
  }),
];

interface LockBody {
  readonly ttl?: number | string;
  readonly lease?: string;
  readonly waitSeconds?: number | string;
}

async function acquire(request: RestRequest<unknown, unknown, LockBody>, services: ApiServices) {
  const { ttl, lease } = request.body;
  const waitSeconds = waitField.read(request.body.waitSeconds ?? 0);
  if (ttl !== undefined && lease !== undefined)
    throw new Problem("bad-body", "Specify either ttl or lease, not both.");
  const own = lease === undefined;
  const held = own ? (await grant(request, services, ttlField.read(ttl ?? 60))).ID : leaseId(lease);
  const call = request.call(Lock.method.lock);
  let late = false;
  let acquired = false;
  let timer: ReturnType<typeof setTimeout> | undefined;
  // The timeout starts only when the request queues behind another holder. So a request for a free lock does not hit
  // this timeout, even on a slow server.
  const queued = (): void => {
    timer = setTimeout(() => {
      late = true;
      call.cancel();
    }, waitSeconds * 1_000);
  };
  try {
    const answer = await services.lock.lock(
      create(LockRequestSchema, { name: request.tail, lease: held }),
      call,
      queued,
    );
    acquired = true;
    const place = await readRange(request, services, { key: answer.key, keysOnly: true });
    const found = place.kvs[0];
    if (found === undefined) throw refuse("leaseNotFound");
    return json(200, {
      ...byteField("key", answer.key),
      lease: hex16(held),
      fencingRevision: found.createRevision,
      revision: place.header!.revision,
    });
  } catch (error) {
    // If this request granted its own lease, revoke the lease. That also deletes the request's lock key.
    const undone = own ? await endQuietly(services, held, request.call()) : !acquired;
    if (late && error instanceof StoreError && error.code === GrpcCode.canceled)
      throw new Problem("locked", "Timed out waiting for the lock.");
    throw undone ? error : afterEffect(error);
  } finally {
    clearTimeout(timer);
  }
}

/** Revokes a lease that is no longer needed. On failure, returns false and leaves the lease to expire. */
async function endQuietly({ lease }: ApiServices, ID: bigint, call: Call): Promise<boolean> {
  try {
    await lease.leaseRevoke(create(LeaseRevokeRequestSchema, { ID }), call);
    return true;
  } catch {
    return false;
  }
}

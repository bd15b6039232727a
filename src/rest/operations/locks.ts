/** Operations on one lock: acquire, get and release. */
import { setImmediate as nextTurn } from "node:timers/promises";
import { create } from "@bufbuild/protobuf";
import { Type } from "@sinclair/typebox";
import { decodeAnswer } from "../../api/call";
import { json } from "../../api/http/answer";
import { byteField, optionalBytes } from "../../api/http/byte-fields";
import { Problem, problemOf } from "../../api/http/problem";
import { keyOfPath } from "../../api/http/raw-target";
import { rulesOf } from "../../api/methods";
import { afterEffect, isRefusal, refuse } from "../../base/errors";
import { hex16 } from "../../base/ids";
import type { KeyValue } from "../../proto/gen/etcd/kv_pb";
import { Lock } from "../../proto/gen/etcd/lock_pb";
import {
  DeleteRangeRequestSchema,
  DeleteRangeResponseSchema,
  KV,
  Lease,
  LeaseRevokeRequestSchema,
} from "../../proto/gen/etcd/rpc_pb";
import { LeftQueueError } from "../../service/locks/acquisition";
import { type Contender, lockValueBytesMax } from "../../service/locks/contender";
import { isPlaceKey, placeKey, queuePrefix } from "../../service/locks/queue";
import type { ApiServices } from "../../service/services";
import { plainLine } from "../../values/visible";
import * as field from "../fields";
import { jsonAnswer, operation, type RestRequest } from "../operation";
import { flag, leaseParameter } from "../parameters";
import { bytesProperties, Decimal, HexId, HexIdIn, named } from "../schemas";
import { secondsField } from "../seconds";
import { grant, leaseId, ttlField } from "./leases";

const waitField = secondsField("waitSeconds", "How long to wait if the lock is held. Default 0.", 0, 300);
/** A response lists at most this many of a lock's keys. */
const contendersMax = 1_000;
/** How many event loop iterations to wait for a pending close event. HTTP/1.1 needs three. */
const closeTurns = 5;
const newKeyFix = "If this was a retry, send the request again with a new Idempotency-Key.";

const lockName = {
  name: "name",
  description: "The lock name: the rest of the path after /locks/, percent-decoded once.",
  example: "nightly-job",
  read: keyOfPath,
} as const;

export const contenderProperties = {
  ...bytesProperties("key", "The key (holder only)"),
  lease: HexId,
  fencingRevision: Decimal,
  ...bytesProperties("value", "The value, if any (holder and first nine waiters only)"),
  valueOmitted: field.optionalBoolean("True if the value is omitted because it exceeds 1,024 bytes."),
};
const LockHolder = named("LockHolder", contenderProperties);

/** `position` is 0 for the holder. */
export function contenderJson(contender: Contender, position: number) {
  const { key, lease, createRevision, value, isValueTruncated } = contender;
  return {
    ...(position === 0 && byteField("key", key)),
    lease: hex16(lease),
    fencingRevision: String(createRevision),
    ...(isValueTruncated ? { valueOmitted: true } : value.length > 0 && byteField("value", value)),
  };
}

export const lockOperations = [
  operation({
    id: "acquireLock",
    endless: true,
    method: "POST",
    path: "/locks/{name}",
    memory: "small",
    summary: "Acquire a lock",
    description:
      "The lock is attached to an existing or new lease. The server renews the lease while the request " +
      "waits, and just before it responds. After that, the client must renew it. A client may not " +
      "notice that its lease has expired, so guard writes with the fencing revision, which increases " +
      "with each new holder. The holder can change its value by repeating the request with its lease.",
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
        ...bytesProperties("value", "A value of up to 1,024 bytes, such as the caller's address"),
      }),
    },
    answers: {
      200: jsonAnswer(
        "The caller holds the lock. Its lease has just been renewed for `ttl` seconds.",
        named("HeldLock", {
          ...bytesProperties("key", "The holder's key"),
          lease: HexId,
          ttl: Decimal,
          fencingRevision: Decimal,
          revision: Decimal,
        }),
      ),
    },
    problems: ["bad-parameter", "bad-base64", "conflict", "locked", "lease-not-found", "no-space", "corrupt"],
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
    description:
      "As in etcd, the holder is the oldest key with the prefix `{name}/`, even if no lock request has " +
      "created it. For a key without a lease, `lease` is all zeros.",
    rules: rulesOf(KV.method.range),
    tail: lockName,
    answers: {
      200: jsonAnswer(
        "The holder (null if the lock is free) and the first 999 waiters in queue order.",
        named("Lock", {
          revision: Decimal,
          holder: Type.Union([LockHolder, Type.Null()]),
          waiting: Type.Array(LockHolder),
          waitingCount: Decimal,
        }),
      ),
    },
    examples: [{ summary: "Get the state of a lock", target: "/locks/nightly-job" }],
    async handle(request, { lock }) {
      const { revision, contenders, length } = await lock.queue(request.tail, contendersMax, request.call());
      const [holder = null, ...waiting] = contenders.map(contenderJson);
      return json(200, { revision, holder, waiting, waitingCount: String(Math.max(0, length - 1)) });
    },
  }),
  operation({
    id: "releaseLock",
    method: "DELETE",
    path: "/locks/{name}",
    memory: "small",
    summary: "Release a lock",
    description: "If the lease is still waiting for the lock, it is removed from the queue.",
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
        named("ReleasedLock", {
          released: field.boolean("True if the lease held this lock or was waiting for it."),
          revision: Decimal,
        }),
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
      const key = placeKey(request.tail, held);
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

type LockBody = {
  readonly ttl?: number | string;
  readonly lease?: string;
  readonly waitSeconds?: number | string;
};

async function acquire(request: RestRequest<unknown, unknown, LockBody>, services: ApiServices) {
  const { tail: name, body } = request;
  const waitMs = waitField.read(body.waitSeconds ?? 0) * 1_000;
  const value = optionalBytes(body, "value");
  if (value !== undefined && value.length > lockValueBytesMax)
    throw new Problem(
      "bad-body",
      `The value of a lock must not exceed 1,024 bytes, but has ${value.length}.`,
      {
        fix: "Store the data in a key, and use that key's name as the value.",
      },
    );
  if (body.ttl !== undefined && body.lease !== undefined)
    throw new Problem("bad-body", "Specify either ttl or lease, not both.");
  await requireConnected(request);
  const ownsLease = body.lease === undefined;
  const lease = ownsLease
    ? (await grant(request, services, ttlField.read(body.ttl ?? 60))).ID
    : leaseId(body.lease);
  const call = request.call(Lock.method.lock);
  const mayBeRetry = call.idempotency !== undefined;
  const result = await services.lock
    .acquire({ name, lease, ownsLease, value, waitMs }, services.lease, call)
    .catch((error: unknown) => {
      // The same Idempotency-Key would return the lease and the place of the first attempt, which are gone.
      const again = `Send the request again${mayBeRetry ? " with a new Idempotency-Key" : ""}.`;
      if (ownsLease && isRefusal(error, "leaseNotFound"))
        throw problemOf(error, { fix: `The request's lease has expired or was revoked. ${again}` });
      throw error instanceof LeftQueueError
        ? problemOf(error, { fix: `The request has left the queue. ${again}` })
        : error;
    });
  if (result.kind === "timed-out") throw locked(name, result.holder);
  if (result.kind === "removed")
    throw new Problem("conflict", "The request was removed from the lock's wait queue.", {
      fix: mayBeRetry ? newKeyFix : "Send the request again. Use one request at a time per lease and lock.",
    });
  return json(200, {
    ...byteField("key", result.key),
    lease: hex16(lease),
    ttl: String(result.ttlSeconds),
    fencingRevision: result.createRevision,
    revision: result.revision,
  });
}

/** Throws if the client has already disconnected. After a pause, a member reads requests that have long timed out. */
async function requireConnected(request: RestRequest<unknown, unknown, LockBody>): Promise<void> {
  for (let turn = 0; turn < closeTurns; turn++) await nextTurn();
  if (request.call().canceled) throw refuse("canceled", true);
}

function locked(name: Uint8Array, holder: KeyValue): Problem {
  const fix =
    `The lock was blocked by the key "${plainLine(holder.key)}". Any key with the prefix ` +
    `"${plainLine(queuePrefix(name))}" blocks it, so use a lock name that is not a prefix of other keys or locks.`;
  return new Problem("locked", "Timed out waiting for the lock.", isPlaceKey(name, holder) ? {} : { fix });
}

/** Operations on leases. */
import { rulesOf } from "../../api/methods";
import { create } from "@bufbuild/protobuf";
import { type Static, Type } from "@sinclair/typebox";
import { refuse } from "../../base/errors";
import {
  Lease,
  LeaseGrantRequestSchema,
  type LeaseGrantResponse,
  LeaseKeepAliveRequestSchema,
  LeaseKeepAliveResponseSchema,
  LeaseRevokeRequestSchema,
} from "../../proto/gen/etcd/rpc_pb";
import type { Call } from "../../api/call";
import { json, jsonHeaders } from "../../api/http/answer";
import { byteField } from "../../api/http/byte-fields";
import { pacer } from "../../api/pacer";
import { hex16, int64Max } from "../../base/ids";
import { jsonAnswer, operation, type RestRequest } from "../operation";
import { leaseSorts } from "../../service/browse/lease-browser";
import { searchOf } from "./browse";
import { choice, integer, leaseParameter, textParameter } from "../parameters";
import { basePath } from "../../api/paths";
import { Problem } from "../../api/http/problem";
import { PullStream } from "../../api/pull-stream";
import { bytesProperties, Decimal, HexId, HexIdIn, named } from "../schemas";
import { secondsField } from "../seconds";
import type { ApiServices } from "../../service/services";
import { answerInPieces, frameOf, pieceOf, streamedItems } from "../json-pieces";

const id = leaseParameter("The lease ID.");
export const ttlField = secondsField(
  "ttl",
  "The TTL. Values below the cluster's minimum are rounded up.",
  1,
  9_000_000_000,
);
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

export function leaseId(text: string): bigint {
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

export function grant(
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

/** etcd and Keelson get the same requests with the same tracing flags, and must export the same spans. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { stageNames } from "../../src/base/trace";
import { Cluster, KV, Lease, Maintenance, Watch } from "../../src/proto/gen/etcd/rpc_pb";
import { SpanKind } from "../../src/proto/gen/opentelemetry/trace_pb";
import { GrpcClient } from "../tools/grpc-client";
import { type Server, startEtcd, startKeelson } from "../tools/server";
import { callerSpanId, newTraceContext, type ReceivedSpan, TraceReceiver } from "../tools/trace-receiver";

type Options = { metadata: Record<string, string> };
type Request = (client: GrpcClient, options: Options) => Promise<unknown>;

const bytes = (text: string) => Buffer.from(text);
const [key, rangeEnd, value] = [bytes("/a/é"), bytes("/b"), bytes("value")];
/** A double cannot hold this ID. */
const ID = 7587869753158533895n;
const put = { request: { case: "requestPut", value: { key, value, lease: ID } } } as const;
const range = { request: { case: "requestRange", value: { key: rangeEnd } } } as const;
const nested = { request: { case: "requestTxn" as const, value: { success: [range] } } };

async function watch(client: GrpcClient, options: Options, request: object) {
  const stream = client.stream(Watch.method.watch, options);
  stream.send({ requestUnion: { case: "createRequest", value: request } });
  await stream.next();
  stream.cancel();
}

const requests: Record<string, Request> = {
  "a lease grant": (client, options) => client.call(Lease.method.leaseGrant, { ID, TTL: 600n }, options),
  "a put": (client, options) => client.call(KV.method.put, { key, value }, options),
  "a get": (client, options) => client.call(KV.method.range, { key }, options),
  "a list": (client, options) =>
    client.call(KV.method.range, { key, rangeEnd, limit: 5n, revision: 2n, keysOnly: true }, options),
  "a serializable count": (client, options) =>
    client.call(KV.method.range, { key, rangeEnd, countOnly: true, serializable: true }, options),
  "a get of a future revision": (client, options) =>
    client.unary(KV.method.range, { key, revision: 999n }, options),
  "a streamed list": (client, options) => {
    const stream = client.stream(KV.method.rangeStream, options);
    stream.send({ key, rangeEnd, limit: 7n });
    stream.halfClose();
    return stream.ended();
  },
  "a transaction": (client, options) =>
    client.call(
      KV.method.txn,
      { compare: [{ key }], success: [nested, range, put], failure: [range] },
      options,
    ),
  "a read-only transaction": (client, options) => client.call(KV.method.txn, { success: [range] }, options),
  "an empty transaction": (client, options) => client.call(KV.method.txn, {}, options),
  "a renewal": async (client, options) => {
    const stream = client.stream(Lease.method.leaseKeepAlive, options);
    stream.send({ ID });
    await stream.next();
    stream.halfClose();
    await stream.ended();
  },
  "a lease's TTL": (client, options) => client.call(Lease.method.leaseTimeToLive, { ID }, options),
  "a watch": (client, options) => watch(client, options, { key, rangeEnd, startRevision: 2n, prevKv: true }),
  "a watch of all keys": (client, options) =>
    watch(client, options, { rangeEnd: Buffer.of(0), fragment: true }),
  "a delete": (client, options) => client.call(KV.method.deleteRange, { key, rangeEnd }, options),
  "a compaction": (client, options) =>
    client.call(KV.method.compact, { revision: 2n, physical: true }, options),
  "a revocation": (client, options) => client.call(Lease.method.leaseRevoke, { ID }, options),
  "a failed revocation": (client, options) => client.unary(Lease.method.leaseRevoke, { ID }, options),
  "a status": (client, options) => client.call(Maintenance.method.status, {}, options),
  "a member list": (client, options) => client.call(Cluster.method.memberList, {}, options),
};

const traceId = "4bf92f3577b34da6a3ce929d0e0e4736";
const headers: Record<string, string | undefined> = {
  none: undefined,
  sampled: `00-${traceId}-${callerSpanId}-01`,
  "not sampled": `00-${traceId}-${callerSpanId}-00`,
  "random and sampled": `00-${traceId}-${callerSpanId}-03`,
  "a later version": `01-${traceId}-${callerSpanId}-01-more`,
  "too many fields": `00-${traceId}-${callerSpanId}-01-more`,
  "version ff": `ff-${traceId}-${callerSpanId}-01`,
  "upper case": `00-${traceId.toUpperCase()}-${callerSpanId}-01`,
  "a zero trace ID": `00-${"0".repeat(32)}-${callerSpanId}-01`,
  "a zero span ID": `00-${traceId}-${"0".repeat(16)}-01`,
};

const contexts = new Map(Object.keys(requests).map((name) => [name, newTraceContext()]));

/** Sends all requests, and stops the server, which then exports its remaining spans. */
async function exportedBy(start: typeof startKeelson, flags: string[]) {
  using receiver = await TraceReceiver.start();
  const env = { OTEL_RESOURCE_ATTRIBUTES: "k8s.cluster.name=a%20b, service.name=ignored" };
  const server = await start({ flags: [...receiver.flags, ...flags], env });
  servers.push(server);
  const client = new GrpcClient(server.url);
  for (const [name, request] of Object.entries(requests))
    await request(client, {
      metadata: { traceparent: contexts.get(name)!.traceparent, tracestate: "a=1, b=2" },
    });
  for (const [name, traceparent] of Object.entries(headers))
    await client.call(
      KV.method.put,
      { key: bytes(name) },
      { metadata: traceparent === undefined ? {} : { traceparent } },
    );
  client.close();
  await server.stop();
  return { spans: receiver.spans, port: BigInt(server.port) };
}

type Exported = Awaited<ReturnType<typeof exportedBy>>;
const servers: Server[] = [];
const allFlags = [
  "--distributed-tracing-sampling-rate=1000000",
  "--distributed-tracing-service-name=store",
  "--distributed-tracing-instance-id=db-1",
];
let byDefault: [etcd: Exported, keelson: Exported];
let withAllFlags: [etcd: Exported, keelson: Exported];

beforeAll(async () => {
  byDefault = await Promise.all([exportedBy(startEtcd, []), exportedBy(startKeelson, [])]);
  withAllFlags = await Promise.all([exportedBy(startEtcd, allFlags), exportedBy(startKeelson, allFlags)]);
});
afterAll(() => Promise.all(servers.map((server) => server.kill())));

const isStage = ({ name }: ReceivedSpan) => stageNames.some((stage) => stage === name);

function shapeOf({ spans, port }: Exported, id: string) {
  const own = spans.filter((span) => span.traceId === id && !isStage(span));
  return own
    .toSorted((a, b) => b.kind - a.kind)
    .map(({ name, kind, parentSpanId, attributes, events, status, traceState, flags }) => ({
      name,
      kind,
      parent: own.find(({ spanId }) => spanId === parentSpanId)?.name ?? parentSpanId,
      attributes: { ...attributes, "server.port": attributes["server.port"] === port } as Record<
        string,
        unknown
      >,
      events: events.map((event) => event.name),
      status: status?.code ?? 0,
      traceState,
      flags,
    }));
}

test.each(Object.keys(requests))("%s has etcd's spans and attributes", (name) => {
  const [etcd, keelson] = byDefault.map((exported) => shapeOf(exported, contexts.get(name)!.traceId));
  expect(etcd![0]).toMatchObject({ kind: SpanKind.SERVER, parent: callerSpanId });
  if (name.startsWith("a watch")) {
    // etcd's span lasts until the client cancels the stream. Ours ends when the watch is created.
    expect(etcd![0]!.attributes["rpc.response.status_code"]).toBe("CANCELLED");
    etcd![0]!.attributes["rpc.response.status_code"] = "OK";
  }
  expect(keelson).toEqual(etcd!);
});

/** For each header, whether the request was traced, and if so whether as a part of the caller's trace. */
function decisionsOf({ spans }: Exported) {
  return Object.keys(headers).map((name) => {
    const span = spans.find(({ attributes }) => attributes["key"] === name);
    return [name, span === undefined ? "not traced" : span.traceId === traceId ? "continued" : "new trace"];
  });
}

test("by default only the caller's decision samples a request", () => {
  const [etcd, keelson] = byDefault.map(decisionsOf);
  expect(keelson).toEqual(etcd!);
  expect(Object.fromEntries(keelson!)).toMatchObject({ none: "not traced", sampled: "continued" });
});

test("the sampling rate applies only to requests without a valid trace context", () => {
  const [etcd, keelson] = withAllFlags.map(decisionsOf);
  expect(keelson).toEqual(etcd!);
  expect(Object.fromEntries(keelson!)).toMatchObject({ none: "new trace", "not sampled": "not traced" });
});

test("the resource has etcd's attributes, and the member's name", () => {
  for (const [etcd, keelson] of [byDefault, withAllFlags])
    expect(keelson.spans[0]!.resource).toEqual({
      ...etcd.spans[0]!.resource,
      "keelson.member.name": "default",
    });
  expect(byDefault[1].spans[0]!.resource).toMatchObject({
    "service.name": "etcd",
    "k8s.cluster.name": "a b",
  });
  expect(withAllFlags[1].spans[0]!.resource).toMatchObject({
    "service.name": "store",
    "service.instance.id": "db-1",
  });
});

/** What distributed tracing does beyond etcd's: stages, REST, streams, secrecy, limits, and a collector that fails. */
import { afterEach, expect, test } from "bun:test";
import { join } from "node:path";
import { stageNames } from "../../src/base/trace";
import { Election } from "../../src/proto/gen/etcd/election_pb";
import { Lock } from "../../src/proto/gen/etcd/lock_pb";
import { Auth, KV, Lease, Watch } from "../../src/proto/gen/etcd/rpc_pb";
import { StatusCode } from "../../src/proto/gen/opentelemetry/trace_pb";
import { strangersPerSecondMax } from "../../src/tracing/sampling";
import { startCluster } from "../tools/cluster";
import { GrpcClient } from "../tools/grpc-client";
import { freePorts, scratchDir, type Server, startKeelson } from "../tools/server";
import { callerSpanId, newTraceContext, type ReceivedSpan, TraceReceiver } from "../tools/trace-receiver";
import { until } from "../tools/until";
import { enableUsers, loggedIn, passwordOf } from "../tools/users";

let resources = new AsyncDisposableStack();
afterEach(async () => {
  await resources.disposeAsync();
  resources = new AsyncDisposableStack();
});

const bytes = (text: string) => Buffer.from(text);
const key = bytes("key");
const everyRequest = "--distributed-tracing-sampling-rate=1000000";

function connect(url: string): GrpcClient {
  return resources.adopt(new GrpcClient(url), (client) => client.close());
}

async function startWith(flags: readonly string[]) {
  const server = resources.adopt(await startKeelson({ flags }), async (one) => void (await one.kill()));
  return { server, client: connect(server.url) };
}

async function start(...flags: string[]) {
  const receiver = resources.use(await TraceReceiver.start());
  return { receiver, ...(await startWith([...receiver.flags, ...flags])) };
}

function sampled(metadata = {}) {
  const { traceId, traceparent } = newTraceContext();
  return { traceId, metadata: { ...metadata, traceparent } };
}

const isStage = ({ name }: ReceivedSpan) => stageNames.some((stage) => stage === name);
const namesIn = (spans: ReceivedSpan[]) => spans.filter((span) => !isStage(span)).map(({ name }) => name);
const lengthOf = (span: ReceivedSpan) => span.endTimeUnixNano - span.startTimeUnixNano;
const longestStage = (spans: ReceivedSpan[]) =>
  spans.filter(isStage).toSorted((a, b) => Number(lengthOf(b) - lengthOf(a)))[0]?.name;

async function countsOf(server: Server): Promise<Record<string, number>> {
  const metrics = await (await fetch(`${server.url}/metrics`)).text();
  const samples = metrics.matchAll(/^keelson_tracing_\w+_spans_total(?:\{reason="(\w+)"\})? (\d+)$/gm);
  return Object.fromEntries(Array.from(samples, ([, reason = "exported", count]) => [reason, Number(count)]));
}

test("the stages of a request follow each other, and fill its span", async () => {
  const { receiver, client } = await start();
  const [write, read] = [sampled(), sampled()];
  const beforeMs = Date.now();
  await client.call(KV.method.put, { key }, write);
  await client.call(KV.method.range, { key }, read);
  const afterMs = Date.now();
  for (const [{ traceId }, expected] of [
    [write, ["receive", "consensus", "execute", "respond"]],
    [read, stageNames],
  ] as const) {
    const [root, operation, ...stages] = await receiver.trace(traceId);
    expect(stages.map(({ name }) => name)).toEqual([...expected]);
    expect(new Set(stages.map(({ parentSpanId }) => parentSpanId))).toEqual(new Set([operation!.spanId]));
    expect([...stages.map((span) => span.startTimeUnixNano), root!.endTimeUnixNano]).toEqual([
      root!.startTimeUnixNano,
      ...stages.map((span) => span.endTimeUnixNano),
    ]);
    expect(Number(root!.startTimeUnixNano / 1_000_000n)).toBeWithin(beforeMs - 1, afterMs + 2);
  }
});

test("requests without a quorum wait in the stage consensus, and their log lines have the trace ID", async () => {
  const receiver = resources.use(await TraceReceiver.start());
  // The leader must not step down before the requests have arrived.
  const flags = [...receiver.flags, "--election-timeout=4000"];
  const cluster = resources.adopt(await startCluster({ size: 2, flags }), (one) => one.kill());
  const leader = await cluster.leader();
  const client = connect(leader.clientUrl);
  cluster.members.find((member) => member !== leader)!.server!.signal("SIGSTOP");
  const options = () => ({ ...sampled(), deadlineMs: 600 });
  const calls = [options(), options(), options(), options()] as const;
  await Promise.all([
    client.unary(KV.method.put, { key }, calls[0]),
    client.unary(KV.method.range, { key }, calls[1]),
    client.unary(KV.method.compact, { revision: 1n }, calls[2]),
    client.unary(Lease.method.leaseTimeToLive, { ID: 1n }, calls[3]),
  ]);
  for (const { traceId } of calls) {
    const spans = await receiver.trace(traceId);
    expect(longestStage(spans)).toBe("consensus");
    expect(spans[0]!.attributes["rpc.response.status_code"]).toBe("DEADLINE_EXCEEDED");
    expect(spans[0]!.status?.code).toBe(StatusCode.ERROR);
    expect(leader.server!.log()).toMatch(new RegExp(`"trace_id":"${traceId}".*"request stats"`));
  }
});

test("a request for a lock that is held waits in the stage queue", async () => {
  const { receiver, client } = await start();
  const held = await client.call(Lock.method.lock, { name: key });
  const waiting = { ...sampled(), deadlineMs: 3_000 };
  await client.unary(Lock.method.lock, { name: key }, waiting);
  await client.call(Lock.method.unlock, { key: held.key });
  expect(longestStage(await receiver.trace(waiting.traceId))).toBe("queue");
});

test("requests behind a long delete wait in the stage queue, and a large REST list does not", async () => {
  const { receiver, server, client } = await start("--max-txn-ops=1000");
  for (let batch = 0; batch < 100; batch++) {
    const puts = Array.from({ length: 1_000 }, (_, at) => ({ key: bytes(`a/${batch}/${at}`) }));
    await client.call(KV.method.txn, {
      success: puts.map((value) => ({ request: { case: "requestPut" as const, value } })),
    });
  }
  const [list, remove, write] = [sampled(), sampled(), sampled()];
  const headers = { ...list.metadata, accept: "application/x-ndjson" };
  await (await fetch(`${server.url}/api/v1/keys?prefix=a/`, { headers })).arrayBuffer();
  await Promise.all([
    client.call(KV.method.deleteRange, { key: bytes("a/"), rangeEnd: bytes("b") }, remove),
    client.call(KV.method.put, { key }, write),
  ]);
  const stageOf = async ({ traceId }: { traceId: string }, stage: string) =>
    lengthOf((await receiver.trace(traceId)).find(({ name }) => name === stage)!);
  expect(await stageOf(write, "queue")).toBeGreaterThan((await stageOf(remove, "execute")) / 2n);
  expect(longestStage(await receiver.trace(list.traceId))).not.toBe("queue");
});

test("password checks are a part of the span, and concurrent ones wait in the stage queue", async () => {
  const { receiver, server, client } = await start("--bcrypt-cost=11");
  const users = ["a", "b", "c", "d", "e", "f"];
  await enableUsers(client, Object.fromEntries(users.map((name) => [name, undefined])));
  const rest = sampled({ authorization: `Basic ${btoa(`root:${passwordOf("root")}`)}` });
  await (await fetch(`${server.url}/api/v1/kv/key?serializable`, { headers: rest.metadata })).text();
  const logins = users.map((name) => ({ name, ...sampled() }));
  await Promise.all(
    logins.map((login) =>
      client.call(Auth.method.authenticate, { name: login.name, password: passwordOf(login.name) }, login),
    ),
  );
  const [span, ...stages] = await receiver.trace(rest.traceId);
  expect(lengthOf(stages.find(({ name }) => name === "receive")!)).toBeGreaterThan(
    (lengthOf(span!) * 2n) / 3n,
  );
  expect(
    (await Promise.all(logins.map(({ traceId }) => receiver.trace(traceId)))).map(longestStage),
  ).toContain("queue");
});

test("members with their own instance IDs and collectors have no warning about their settings", async () => {
  const receiver = resources.use(await TraceReceiver.start());
  const flagsOf = (name: string) => [
    "--enable-distributed-tracing",
    `--distributed-tracing-address=${name === "m1" ? "localhost" : "127.0.0.1"}:${receiver.port}`,
    `--distributed-tracing-instance-id=${name}`,
  ];
  const cluster = await startCluster({ size: 2, firstStart: ({ name }) => ({ flags: flagsOf(name) }) });
  resources.defer(() => cluster.kill());
  await until("the settings are verified", async () => {
    const metrics = await (await fetch(`${cluster.members[0]!.clientUrl}/metrics`)).text();
    return metrics.includes(`{name="shared-settings",state="verified"} 1`);
  });
});

test("every log line of a slow request has its trace ID, if it is sampled", async () => {
  const { server, client } = await start("--warning-unary-request-duration=0", "--warning-apply-duration=0");
  const [write, read, rest, unsampled] = [sampled(), sampled(), sampled(), newTraceContext(false)];
  await client.call(KV.method.put, { key }, { metadata: { traceparent: unsampled.traceparent } });
  await client.call(KV.method.put, { key }, write);
  await client.call(KV.method.range, { key }, read);
  await fetch(`${server.url}/api/v1/kv/key`, { method: "PUT", body: "", headers: rest.metadata });
  await server.stop();
  const lines = server
    .log()
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line));
  for (const { traceId } of [write, read, rest])
    expect(lines.filter((line) => line.trace_id === traceId).map(({ msg }) => msg)).toEqual([
      "apply request took too long",
      "request stats",
    ]);
  expect(server.log()).not.toContain(unsampled.traceId);
});

test("REST and the gateway take traceparent", async () => {
  const { receiver, server } = await start();
  const send = async (path: string, init: RequestInit = {}, name = "traceparent") => {
    const { traceId, traceparent } = newTraceContext();
    await (
      await fetch(server.url + path, { ...init, headers: { ...init.headers, [name]: traceparent } })
    ).text();
    return traceId;
  };
  const body = JSON.stringify({ key: btoa("key") });
  const put = await send("/api/v1/kv/a/b", { method: "PUT", body: "hello" });
  const others = [
    await send("/api/v1/keys?prefix=a/"),
    await send("/api/v1/keys?prefix=a/", { headers: { accept: "application/x-ndjson" } }),
    await send("/api/v1/nothing/here"),
    await send("/v3/kv/range", { method: "POST", body }),
    await send("/v3/kv/put", { method: "POST", body }, "grpc-metadata-traceparent"),
  ];
  const spans = await receiver.trace(put);
  expect(spans.map(({ name }) => name)).toEqual([
    "PUT /api/v1/kv/{key}",
    "receive",
    "consensus",
    "execute",
    "respond",
  ]);
  expect(spans[0]!.parentSpanId).toBe(callerSpanId);
  expect(spans[0]!.attributes).toEqual({
    "http.request.method": "PUT",
    "http.route": "/api/v1/kv/{key}",
    "http.response.status_code": 201n,
    key: "a/b",
  });
  expect((await Promise.all(others.map((id) => receiver.trace(id)))).map(namesIn)).toEqual([
    ["GET /api/v1/keys"],
    ["GET /api/v1/keys"],
    ["GET"],
    ["etcdserverpb.KV/Range", "range"],
    ["etcdserverpb.KV/Put", "put"],
  ]);
});

test("streams that stay open have short spans, and none when they end", async () => {
  const { receiver, server, client } = await start();
  const [watching, renewing, observing, rest] = [sampled(), sampled(), sampled(), sampled()];
  const watch = client.stream(Watch.method.watch, watching);
  const keepAlive = client.stream(Lease.method.leaseKeepAlive, renewing);
  for (let count = 0; count < 2; count++) {
    watch.send({ requestUnion: { case: "createRequest", value: { key } } });
    keepAlive.send({ ID: 1n });
    await Promise.all([watch.next(), keepAlive.next()]);
  }
  client.stream(Election.method.observe, observing).send({ name: key });
  const response = await fetch(`${server.url}/api/v1/watch?prefix=a`, { headers: rest.metadata });
  const ids = [watching, renewing, observing, rest].map(({ traceId }) => traceId);
  const expected = [
    ["etcdserverpb.Watch/Watch", "watch", "etcdserverpb.Watch/Watch", "watch"],
    ["etcdserverpb.Lease/LeaseKeepAlive", "lease_renew", "etcdserverpb.Lease/LeaseKeepAlive", "lease_renew"],
    ["v3electionpb.Election/Observe"],
    ["GET /api/v1/watch"],
  ];
  await Promise.all(ids.map((id) => receiver.trace(id)));
  expect(ids.map((id) => namesIn(receiver.of(id)))).toEqual(expected);
  await response.body!.cancel();
  await server.stop();
  expect(ids.map((id) => namesIn(receiver.of(id)))).toEqual(expected);
});

test("a refused watch or renewal has its status in the span", async () => {
  const { receiver, client } = await start();
  await enableUsers(client, { reader: undefined });
  const [watching, renewing] = [sampled((await loggedIn(client, "reader")).metadata), sampled()];
  client
    .stream(Watch.method.watch, watching)
    .send({ requestUnion: { case: "createRequest", value: { key } } });
  client.stream(Lease.method.leaseKeepAlive, renewing).send({ ID: 1n });
  const invalid = sampled((await loggedIn(client, "root")).metadata);
  client
    .stream(Watch.method.watch, invalid)
    .send({ requestUnion: { case: "createRequest", value: { key, rangeEnd: key } } });
  const statusOf = async ({ traceId }: { traceId: string }) =>
    (await receiver.trace(traceId))[0]!.attributes["rpc.response.status_code"];
  expect([await statusOf(watching), await statusOf(renewing), await statusOf(invalid)]).toEqual([
    "PERMISSION_DENIED",
    "INVALID_ARGUMENT",
    "INVALID_ARGUMENT",
  ]);
});

test("spans contain no values, passwords or tokens", async () => {
  const { receiver, server, client } = await start(everyRequest);
  const secret = "SecretValue7q";
  const value = bytes(secret);
  await enableUsers(client);
  const login = await loggedIn(client, "root");
  await client.unary(Auth.method.authenticate, { name: secret, password: secret });
  await client.call(Auth.method.userAdd, { name: "alice", password: secret }, login);
  await client.call(
    KV.method.put,
    { key, value, prevKv: true },
    { metadata: { ...login.metadata, baggage: `a=${secret}` } },
  );
  await client.call(KV.method.range, { key }, login);
  const compare = [{ key, targetUnion: { case: "value", value } } as const];
  await client.call(
    KV.method.txn,
    { compare, success: [{ request: { case: "requestPut", value: { key, value } } }] },
    login,
  );
  await client.call(Election.method.campaign, { name: key, value }, login);
  const headers = {
    authorization: `Basic ${btoa(`root:${passwordOf("root")}`)}`,
    "content-type": "application/json",
  };
  for (const [method, path, body] of [
    ["PUT", "/api/v1/kv/key", secret],
    ["GET", `/api/v1/keys?search=${secret}`, null],
    ["GET", `/api/v1/${secret}`, null],
    ["POST", "/api/v1/txn", `{"${secret}`],
    ["POST", "/v3/kv/put", `{"key":"a2V5","value":"!${secret}"}`],
  ] as const)
    await (await fetch(server.url + path, { method, body, headers })).text();
  await server.stop();

  const names = namesIn(receiver.spans);
  for (const name of ["etcdserverpb.Auth/UserAdd", "txn", "POST /api/v1/txn", "PUT /api/v1/kv/{key}"])
    expect(names).toContain(name);
  const exported = Buffer.concat(receiver.requests).toString("latin1");
  for (const text of [secret, btoa(secret), passwordOf("root"), login.metadata.token, headers.authorization])
    expect(exported).not.toContain(text);
});

test("a binary or long key does not spoil its batch", async () => {
  const { receiver, client } = await start();
  const [binary, long] = [sampled(), sampled()];
  await client.call(KV.method.put, { key: Buffer.of(0x61, 0xff) }, binary);
  await client.call(KV.method.put, { key: Buffer.alloc(1_000_000, "k") }, long);
  expect((await receiver.trace(binary.traceId))[1]!.attributes["key"]).toBe("a\ufffd");
  expect((await receiver.trace(long.traceId))[1]!.attributes["key"]).toBe(`${"k".repeat(512)}…`);
});

test("a stranger's sampled requests are limited, and do not displace those of users", async () => {
  const { receiver, server, client } = await start();
  await enableUsers(client);
  const [flood, user] = [sampled(), sampled((await loggedIn(client, "root")).metadata)];
  const flooding = Promise.all(
    Array.from({ length: 500 }, () => client.unary(KV.method.range, { key }, flood)),
  );
  await Promise.all([
    flooding,
    ...Array.from({ length: 50 }, () => client.call(KV.method.put, { key }, user)),
  ]);
  const { rate_limit: dropped } = await countsOf(server);
  await server.stop();

  const requestsOf = ({ traceId }: { traceId: string }) =>
    receiver.of(traceId).filter(({ parentSpanId }) => parentSpanId === callerSpanId);
  const seconds = new Set(requestsOf(flood).map(({ endTimeUnixNano }) => endTimeUnixNano / 1_000_000_000n));
  expect(requestsOf(user)).toHaveLength(50);
  // One second of the clock overlaps two of the limit.
  expect(requestsOf(flood).length).toBeWithin(1, 2 * strangersPerSecondMax * seconds.size + 1);
  expect(dropped).toBeGreaterThanOrEqual(2 * (500 - requestsOf(flood).length));
});

test("a collector that is down or wrong loses only spans, and exports resume when it works", async () => {
  const [port] = await freePorts(1);
  const { server, client } = await startWith([
    "--enable-distributed-tracing",
    `--distributed-tracing-address=localhost:${port}`,
  ]);
  async function expectDropped() {
    const before = await countsOf(server);
    await client.call(KV.method.put, { key }, sampled());
    await until(
      "the spans are dropped",
      async () => (await countsOf(server))["export_failed"]! > before["export_failed"]!,
    );
    expect(await countsOf(server)).toEqual({ ...before, export_failed: before["export_failed"]! + 6 });
  }
  await expectDropped();
  const receiver = resources.use(await TraceReceiver.start(port));
  for (const behavior of ["garbage", "not found"] as const) {
    receiver.behavior = behavior;
    await expectDropped();
  }
  receiver.behavior = "working";
  await client.call(KV.method.put, { key }, sampled());
  await until("the spans are exported", async () => (await countsOf(server))["exported"] === 6);
  expect(receiver.spans).toHaveLength(6);
  expect(server.log()).toMatch(/connection refused.*"could not export spans to the trace collector"/);
  expect((await fetch(`${server.url}/readyz`)).status).toBe(200);
});

test("a hanging collector fills a bounded queue, and delays neither requests nor the shutdown", async () => {
  const { receiver, server, client } = await start(everyRequest);
  receiver.behavior = "hanging";
  const long = Buffer.alloc(512, "k");
  await until("the queue is full", async () => {
    await Promise.all(
      Array.from({ length: 500 }, () => client.call(KV.method.range, { key: long, rangeEnd: long })),
    );
    return (await countsOf(server))["queue_full"]! > 0;
  });
  await client.call(KV.method.put, { key });
  expect((await countsOf(server))["exported"]).toBe(0);
  expect(await server.stop()).toEqual({ code: 0, signal: null });
});

test("the experimental flags work, and so does a Unix socket", async () => {
  const path = join(scratchDir("collector"), "otlp.sock");
  const receiver = resources.use(await TraceReceiver.start(path));
  const flags = [
    "enable-distributed-tracing",
    `distributed-tracing-address=unix://${path}`,
    "distributed-tracing-sampling-rate=1000000",
    "distributed-tracing-service-name=store",
    "distributed-tracing-instance-id=one",
  ];
  const { client } = await startWith(flags.map((flag) => `--experimental-${flag}`));
  await client.call(KV.method.put, { key });
  await until("the put is exported", () => namesIn(receiver.spans).includes("put"));
  expect(receiver.spans[0]!.resource).toMatchObject({
    "service.name": "store",
    "service.instance.id": "one",
  });
});

test("without --enable-distributed-tracing, nothing is sampled", async () => {
  const receiver = resources.use(await TraceReceiver.start());
  const { server, client } = await startWith([
    receiver.flags[1]!,
    everyRequest,
    "--warning-unary-request-duration=0",
  ]);
  await client.call(KV.method.put, { key }, sampled());
  expect(await countsOf(server)).toEqual({});
  await server.stop();
  expect(receiver.requests).toEqual([]);
  expect(server.log()).toContain("request stats");
  expect(server.log()).not.toContain("trace_id");
});

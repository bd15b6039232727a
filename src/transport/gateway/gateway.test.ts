import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { connect } from "node:net";
import { create, toBinary } from "@bufbuild/protobuf";
import { KeyValueSchema } from "../../proto/gen/etcd/kv_pb";
import {
  LeaseKeepAliveResponseSchema,
  LeaseLeasesResponseSchema,
  PutResponseSchema,
  RangeResponseSchema,
  SnapshotResponseSchema,
  TxnResponseSchema,
  WatchResponseSchema,
  type RangeRequest,
  type WatchRequestSchema,
  type RangeResponse,
} from "../../proto/gen/etcd/rpc_pb";
import { GrpcCode, refuse, StoreError, type GrpcCode as Code } from "../../base/errors";
import { InvariantError } from "../../base/assert";
import { runHttpServer, type RunningHttpServer } from "../http/test-support";
import { EncodedMessage } from "../../proto/encoded-message";
import { Admission } from "../../api/admission";
import { nobody } from "../../api/caller";
import { type Call, type ServerStream } from "../../api/call";
import type { HandledCall } from "../../api/observer";
import type { Services } from "../../api/methods";
import type { GatewayCall } from "./call";
import { jsonPieces, jsonText } from "./answer-json";
import { parseGatewayTimeout } from "./headers";
import { withinSteadyDeadline } from "../test-support";
import { ignorePausesInEachTest, steadySleep } from "../../../test/tools/pauses";
import { until } from "../../../test/tools/until";

ignorePausesInEachTest();

const header = {
  clusterId: 14841639068965178418n,
  memberId: 10276657743932975437n,
  revision: 7n,
  raftTerm: 2n,
};
const headerJson = {
  cluster_id: "14841639068965178418",
  member_id: "10276657743932975437",
  revision: "7",
  raft_term: "2",
};

/** Patroni 4.0.6 and lua-resty-etcd need the last three fields. */
const unavailable = (message: string) => ({
  error: { code: 14, message, grpc_code: 14, http_code: 503, http_status: "Service Unavailable" },
});

/** A range answer as the store creates it: encoded bytes, joined from stored records. */
function encodedRange(count: number, valueBytes: number): EncodedMessage {
  const chunks: Uint8Array[] = [toBinary(RangeResponseSchema, create(RangeResponseSchema, { header }))];
  for (let i = 0; i < count; i++) {
    const kv = {
      key: Buffer.from(`key-${i}`),
      value: new Uint8Array(valueBytes).fill(i),
      modRevision: BigInt(i + 1),
    };
    chunks.push(
      toBinary(RangeResponseSchema, create(RangeResponseSchema, { kvs: [create(KeyValueSchema, kv)] })),
    );
  }
  chunks.push(
    toBinary(RangeResponseSchema, create(RangeResponseSchema, { more: true, count: BigInt(count) })),
  );
  return new EncodedMessage(chunks);
}

interface Seen {
  range: RangeRequest | undefined;
  call: Call | undefined;
}
const seen: Seen = { range: undefined, call: undefined };
let canceledWatches = 0;
let canceledRanges = 0;
let watchSends = 0;

const services: Services = {
  kv: {
    range(request, call) {
      seen.range = request;
      seen.call = call;
      const key = Buffer.from(request.key).toString();
      if (key === "") throw refuse("emptyKey");
      if (key === "broken") throw new TypeError("not what was expected");
      if (key === "invariant") throw new InvariantError("impossible");
      if (key.startsWith("code:")) throw new StoreError(Number(key.slice(5)) as Code, "some text");
      if (key === "never") {
        call.onCancel(() => canceledRanges++);
        return new Promise<RangeResponse>(() => {});
      }
      if (key === "large") return encodedRange(2_000, 1_000);
      if (key === "huge") return encodedRange(500, 100_000);
      return encodedRange(1, 3);
    },
    put: () => create(PutResponseSchema, { header }),
  },
  lease: {
    async leaseKeepAlive(stream) {
      for await (const { ID } of stream.requests) {
        stream.send(create(LeaseKeepAliveResponseSchema, { header, ID, TTL: 5n }));
      }
    },
  },
  watch: {
    async watch(stream, call) {
      call.onCancel(() => canceledWatches++);
      for await (const { requestUnion } of stream.requests) {
        if (requestUnion.case === "cancelRequest") return;
        if (requestUnion.case === "progressRequest") throw refuse("noLeader");
        if (requestUnion.case !== "createRequest") continue;
        stream.send(
          create(WatchResponseSchema, { header, created: true, watchId: requestUnion.value.watchId }),
        );
        if (requestUnion.value.watchId === 99n) {
          const value = new Uint8Array(8_000);
          while (!call.canceled) {
            watchSends++;
            const event = { kv: create(KeyValueSchema, { key: Buffer.from("k"), value }) };
            if (!stream.send(create(WatchResponseSchema, { events: [event as never] })))
              await stream.drained();
          }
        }
      }
      await new Promise<void>((resolve) => call.onCancel(resolve));
    },
  },
  maintenance: {
    async snapshot(stream) {
      for await (const _ of stream.requests) {
        for (let i = 0; i < 3; i++) {
          const message = create(SnapshotResponseSchema, {
            remainingBytes: BigInt(2 - i),
            blob: new Uint8Array(40_000).fill(i),
          });
          stream.send(new EncodedMessage([toBinary(SnapshotResponseSchema, message)]));
        }
      }
    },
  },
};

let httpServer: RunningHttpServer;
let learner = false;
let leader = true;
const fatal: Error[] = [];

beforeAll(async () => {
  httpServer = await runHttpServer(
    services,
    { timeouts: { bodyMs: 300 } },
    {
      electionTimeoutMs: 20,
      admission: new Admission({ leaderKnown: () => leader, isLearner: () => learner }),
      onFatal: (error) => void fatal.push(error),
    },
  );
});
afterAll(() => httpServer.close());

interface Answered {
  readonly status: number;
  readonly json: unknown;
  readonly text: string;
  readonly headers: Headers;
}

async function post(
  path: string,
  body: unknown,
  headers: Record<string, string> = {},
  url = httpServer.url,
): Promise<Answered> {
  const text = typeof body === "string" ? body : JSON.stringify(body);
  const response = await fetch(url + path, { method: "POST", body: text, headers });
  const answer = await response.text();
  const lines = answer.split("\n").filter((line) => line !== "");
  const json: unknown =
    lines.length === 1 ? JSON.parse(answer) : lines.map((line) => JSON.parse(line) as unknown);
  return { status: response.status, json, text: answer, headers: response.headers };
}

const key = (text: string): { key: string } => ({ key: Buffer.from(text).toString("base64") });

describe("unary calls", () => {
  test("responses have proto field names, 64-bit integers as strings and no default values", async () => {
    const answer = await post("/v3/kv/range", key("foo"));
    expect(answer.status).toBe(200);
    expect(answer.json).toEqual({
      header: headerJson,
      kvs: [{ key: "a2V5LTA=", mod_revision: "1", value: "AAAA" }],
      more: true,
      count: "1",
    });
    expect(answer.headers.get("content-type")).toBe("application/json");
    expect(answer.headers.get("grpc-metadata-content-type")).toBe("application/grpc");
  });

  test("the whole message reaches the service", async () => {
    await post("/v3/kv/range", {
      ...key("foo"),
      rangeEnd: "Zm9w",
      limit: 5,
      revision: "9007199254740993",
      sort_order: "DESCEND",
    });
    expect(seen.range).toMatchObject({ limit: 5n, revision: 9007199254740993n, sortOrder: 2 });
  });

  test("an empty body is the default message, and what follows the first value is ignored", async () => {
    expect((await post("/v3/kv/put", "")).json).toEqual({ header: headerJson });
    expect((await post("/v3/kv/range", "")).json).toEqual({
      code: 3,
      message: "etcdserver: key is not provided",
    });
    expect((await post("/v3/kv/range", `${JSON.stringify(key("a"))} trailing`)).status).toBe(200);
  });

  test("/v3beta and etcd's aliases route to the same calls", async () => {
    expect((await post("/v3beta/kv/range", key("foo"))).status).toBe(200);
    expect((await post("/v3/kv/lease/leases", {})).json).toMatchObject({ code: 12 });
    expect((await post("/v3/kv/%72ange", key("foo"))).status).toBe(200);
  });

  test("[E5] other methods get 405, and other paths 404", async () => {
    const status = async (method: string, path: string): Promise<readonly [number, unknown]> => {
      const response = await fetch(httpServer.url + path, { method });
      return [response.status, await response.json()];
    };
    expect(await status("GET", "/v3/kv/range")).toEqual([501, { code: 12, message: "Method Not Allowed" }]);
    expect(await status("PUT", "/v3/kv/range")).toEqual([501, { code: 12, message: "Method Not Allowed" }]);
    expect(await status("GET", "/v3/watch")).toEqual([501, { code: 12, message: "Method Not Allowed" }]);
    expect(await status("GET", "/v3/lease/grant")).toEqual([
      501,
      { code: 12, message: "Method Not Allowed" },
    ]);
    expect(await status("POST", "/v3/nothing")).toEqual([404, { code: 5, message: "Not Found" }]);
    expect(await status("POST", "/v3/kv/range/")).toEqual([404, { code: 5, message: "Not Found" }]);
    expect(await status("POST", "/v3/")).toEqual([404, { code: 5, message: "Not Found" }]);
  });

  test("[E6] each gRPC status maps to its HTTP status", async () => {
    const expected: readonly (readonly [number, number])[] = [
      [1, 499],
      [2, 500],
      [3, 400],
      [4, 504],
      [5, 404],
      [6, 409],
      [7, 403],
      [8, 429],
      [9, 400],
      [10, 409],
      [11, 400],
      [12, 501],
      [13, 500],
      [14, 503],
      [15, 500],
      [16, 401],
    ];
    for (const [code, http] of expected) {
      const answer = await post("/v3/kv/range", key(`code:${code}`));
      expect([code, answer.status, answer.json]).toEqual([code, http, { code, message: "some text" }]);
      expect(answer.headers.get("www-authenticate")).toBe(
        code === GrpcCode.unauthenticated ? "some text" : null,
      );
    }
  });

  test("malformed JSON is a client error, an unexpected failure a server error, a broken invariant fatal", async () => {
    expect(await post("/v3/kv/range", "{")).toMatchObject({
      status: 400,
      json: { code: 3, message: "unexpected EOF" },
    });
    expect(await post("/v3/kv/range", key("broken"))).toMatchObject({ status: 500, json: { code: 2 } });
    expect(fatal).toHaveLength(0);
    expect(await post("/v3/kv/range", key("invariant"))).toMatchObject({ status: 500 });
    expect(fatal).toHaveLength(1);
  });

  test("a request above the gRPC size limit is rejected, even before it is read", async () => {
    // This server has the default timeouts, because a busy machine needs seconds for these large bodies.
    const patient = await runHttpServer(services);
    const put = (body: unknown): Promise<Answered> => post("/v3/kv/put", body, {}, patient.url);
    const value = (bytes: number): { key: string; value: string } => ({
      key: "YQ==",
      value: "A".repeat(Math.ceil(bytes / 3) * 4),
    });
    expect((await put(value(2_000_000))).status).toBe(200);
    const refused = await put(value(2_200_000));
    expect(refused.status).toBe(429);
    expect(refused.json).toMatchObject({
      code: 8,
      message: expect.stringMatching(/^grpc: received message larger than max \(22000\d\d vs\. 2097152\)$/),
    });
    expect((await put(`${" ".repeat(10_000_000)}{"key":"YQ=="}`)).status).toBe(200);
    expect((await put(`{"x":"${"a".repeat(12_000_000)}"}`)).status).toBe(429);
    expect(patient.gateway.counts()).toEqual({ calls: 0, bufferedRequestBytes: 0, answerBytes: 0 });
    await patient.close();
  });

  test("a call is logged as it would be over gRPC", async () => {
    const calls: (HandledCall | undefined)[] = [];
    const watched = await runHttpServer(
      services,
      {},
      { observer: { handled: (_method, _code, _durationMs, call) => void calls.push(call) } },
    );
    const put = { method: "POST", body: JSON.stringify({ key: "YQ==", value: "Yg==" }) };
    expect((await fetch(`${watched.url}/v3/kv/put`, put)).status).toBe(200);
    expect((await fetch(`${watched.url}/v3/kv/put`, { method: "POST", body: "{" })).status).toBe(400);
    const [good, bad] = calls;
    expect(good!.remote).toMatch(/^127\.0\.0\.1:\d+$/);
    expect(good!.request).toMatchObject({ key: new Uint8Array([97]), value: new Uint8Array([98]) });
    expect(good!.requestBytes).toBe(6);
    expect(good!.answerBytes).toBeGreaterThan(0);
    expect([bad!.request, bad!.requestBytes, bad!.answer, bad!.answerBytes]).toEqual([
      undefined,
      0,
      undefined,
      0,
    ]);
    await watched.close();
  });

  test("unread large ranges leave memory for other requests, and further ranges are rejected", async () => {
    const bounded = await runHttpServer(services, {}, { answerBytesMax: 60_000_000 });
    try {
      const body = JSON.stringify({ key: Buffer.from("huge").toString("base64") });
      const ask = (): Promise<Response> => fetch(`${bounded.url}/v3/kv/range`, { method: "POST", body });
      const idle = await bounded.connect();
      idle.pause();
      idle.write(
        `POST /v3/kv/range HTTP/1.1\r\nHost: localhost\r\nContent-Length: ${body.length}\r\n\r\n${body}`,
      );
      while (bounded.gateway.counts().answerBytes === 0) await Bun.sleep(5);
      const refused = await ask();
      expect(refused.status).toBe(429);
      expect(await refused.json()).toEqual({ code: 8, message: "etcdserver: too many requests" });
      const large = JSON.stringify({ key: Buffer.from("large").toString("base64") });
      expect((await fetch(`${bounded.url}/v3/kv/range`, { method: "POST", body: large })).status).toBe(200);
      idle.destroy();
      while (bounded.gateway.counts().answerBytes > 0) await Bun.sleep(5);
      const answered = await ask();
      expect(answered.status).toBe(200);
      expect((await answered.text()).length).toBeGreaterThan(60_000_000);
    } finally {
      await bounded.close();
    }
  });

  test("large responses arrive intact", async () => {
    const { json, status } = await post("/v3/kv/range", key("large"));
    expect(status).toBe(200);
    const {
      kvs,
      count,
      header: got,
    } = json as {
      kvs: { key: string; mod_revision: string; value: string }[];
      count: string;
      header: unknown;
    };
    expect(got).toEqual(headerJson);
    expect(count).toBe("2000");
    expect(kvs).toHaveLength(2_000);
    expect(kvs[1_999]).toEqual({
      key: Buffer.from("key-1999").toString("base64"),
      mod_revision: "2000",
      value: Buffer.alloc(1_000, 1_999).toString("base64"),
    });
  });

  test("reading a large response may outlast the call's deadline", async () => {
    const durations: number[] = [];
    const observer = { handled: (_method: unknown, _code: unknown, ms: number) => void durations.push(ms) };
    const own = await runHttpServer(services, {}, { observer });
    const socket = await own.connect();
    const beganMs = performance.now();
    let text = "";
    socket.on("data", (chunk: Buffer) => {
      if (text === "") {
        socket.pause();
        setTimeout(() => socket.resume(), 2_500);
      }
      text += chunk.toString("latin1");
    });
    const body = JSON.stringify(key("huge"));
    const head = `Host: x\r\nGrpc-Timeout: 2S\r\nConnection: close\r\nContent-Length: ${body.length}`;
    socket.write(`POST /v3/kv/range HTTP/1.1\r\n${head}\r\n\r\n${body}`);
    await new Promise((resolve) => socket.on("close", resolve));
    expect(text).toEndWith("\r\n0\r\n\r\n");
    expect(text.length).toBeGreaterThan(60_000_000);
    expect(durations).toHaveLength(1);
    expect(performance.now() - beganMs).toBeGreaterThan(durations[0]! + 2_000);
    await own.close();
  });

  test("a client disconnect cancels the call", async () => {
    const [before, earlier] = [canceledRanges, seen.call];
    const controller = new AbortController();
    const request = fetch(`${httpServer.url}/v3/kv/range`, {
      method: "POST",
      body: JSON.stringify(key("never")),
      signal: controller.signal,
    });
    await until("the service has the call", () => seen.call !== earlier);
    controller.abort();
    await expect(request).rejects.toThrow();
    await until("the call is canceled", () => canceledRanges > before);
    expect(canceledRanges).toBe(before + 1);
    expect(httpServer.gateway.counts().calls).toBe(0);
  });

  test("a body that never ends is aborted", async () => {
    const began = performance.now();
    await withinSteadyDeadline(2_500, () =>
      httpServer.raw("POST /v3/kv/range HTTP/1.1\r\nHost: x\r\nContent-Length: 10\r\n\r\n{"),
    );
    expect(performance.now() - began).toBeGreaterThan(250);
    expect(httpServer.gateway.counts().calls).toBe(0);
  });
});

describe("headers", () => {
  test("become metadata as etcd's gateway maps them", async () => {
    await post("/v3/kv/range", key("a"), {
      authorization: "token.1",
      "Grpc-Metadata-Token": "token.2",
      "Grpc-Metadata-Foo": "bar",
      "x-other": "no",
    });
    const metadata = (name: string): string | undefined => (seen.call as GatewayCall).metadata(name);
    expect(metadata("authorization")).toBe("token.1");
    expect(metadata("token")).toBe("token.2");
    expect(metadata("foo")).toBe("bar");
    expect(metadata("x-other")).toBeUndefined();
    expect(seen.call!.caller).toBe(nobody);
  });

  test("a deadline cancels the call", async () => {
    const answer = await post("/v3/kv/range", key("never"), { "grpc-timeout": "30m" });
    expect(answer).toMatchObject({ status: 504, json: { code: 4, message: "context deadline exceeded" } });
    expect(await post("/v3/kv/range", key("a"), { "grpc-timeout": "-1S" })).toMatchObject({ status: 504 });
    expect(await post("/v3/kv/range", key("a"), { "grpc-timeout": "1S" })).toMatchObject({ status: 200 });
    expect(await post("/v3/kv/range", key("a"), { "grpc-timeout": "abc" })).toMatchObject({
      status: 400,
      json: { code: 3, message: "invalid grpc-timeout: abc" },
    });
  });

  test("timeouts are read as etcd's gateway reads them", () => {
    expect(parseGatewayTimeout("2H")).toBe(7_200_000);
    expect(parseGatewayTimeout("100000000S")).toBe(1e11);
    expect(parseGatewayTimeout("0S")).toBeUndefined();
    for (const text of ["1", "S", "1x", "1.5S", ""]) expect(parseGatewayTimeout(text)).toBeNull();
  });

  test("hasleader and the learner's rule are checked before the service", async () => {
    leader = false;
    expect(await post("/v3/kv/range", key("a"), { "Grpc-Metadata-Hasleader": "true" })).toMatchObject({
      status: 503,
      json: { code: 14, message: "etcdserver: no leader" },
    });
    expect((await post("/v3/kv/range", key("a"))).status).toBe(200);
    expect(await post("/v3/watch", "", { "Grpc-Metadata-Hasleader": "true" })).toMatchObject({
      status: 503,
      json: unavailable("etcdserver: no leader"),
    });
    leader = true;
    learner = true;
    expect(await post("/v3/kv/range", key("a"))).toMatchObject({
      status: 400,
      json: { code: 9, message: "etcdserver: rpc not supported for learner" },
    });
    expect((await post("/v3/kv/range", { ...key("a"), serializable: true })).status).toBe(200);
    learner = false;
  });
});

describe("streaming calls", () => {
  test("a body with several messages gets one response line each, then the stream ends", async () => {
    const answer = await post("/v3/lease/keepalive", `{"ID":"99"} {"ID":98}\n`);
    expect(answer.status).toBe(200);
    expect(answer.json).toEqual([
      { result: { header: headerJson, ID: "99", TTL: "5" } },
      { result: { header: headerJson, ID: "98", TTL: "5" } },
    ]);
    expect(answer.headers.get("content-type")).toBe("application/json");
    expect((await fetch(`${httpServer.url}/v3/lease/keepalive`, { method: "POST" })).status).toBe(200);
  });

  test("messages are answered as they arrive, however the body is chunked", async () => {
    const socket = await httpServer.connect();
    let text = "";
    socket.on("data", (chunk: Buffer) => (text += chunk.toString()));
    socket.write("POST /v3/lease/keepalive HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n");
    const piece = (part: string): boolean => socket.write(`${part.length.toString(16)}\r\n${part}\r\n`);
    piece(`{"ID":`);
    await steadySleep(20);
    expect(text).toBe("");
    piece(`"1"}{"I`);
    await until("the first answer", () => text.includes(`"ID":"1"`));
    piece(`D":"2"}`);
    await until("the second answer", () => text.includes(`"ID":"2"`));
    expect(text).not.toContain("0\r\n\r\n");
    // Waits longer than the timeout of bodies, which does not apply to streams.
    await steadySleep(400);
    piece(`{"ID":"3"}`);
    await until("the third answer", () => text.includes(`"ID":"3"`));
    socket.write("0\r\n\r\n");
    await until("the end", () => text.endsWith("0\r\n\r\n"));
    socket.destroy();
  });

  test("a watch stays open after its body ended, and ends with the connection", async () => {
    const before = canceledWatches;
    const text = await httpServer.raw(
      `POST /v3/watch HTTP/1.1\r\nHost: x\r\nContent-Length: 33\r\n\r\n{"create_request":{"key":"Zm9v"}}`,
      "created",
    );
    expect(text).toContain(`{"result":{"header":${JSON.stringify(headerJson)},"created":true}}\n`);
    await until("the watch is canceled", () => canceledWatches > before);
    expect(canceledWatches).toBe(before + 1);
  });

  test("an error before the first line sets the HTTP status, and a later one is the last line", async () => {
    expect(await post("/v3/watch", `{"progress_request":{}}`)).toMatchObject({
      status: 503,
      json: unavailable("etcdserver: no leader"),
    });
    expect(await post("/v3/watch", `{"create_request":{}}{"progress_request":{}}`)).toMatchObject({
      status: 200,
      json: [{ result: { created: true } }, unavailable("etcdserver: no leader")],
    });
    expect(await post("/v3/watch", `{"create_request":{}}`, { "grpc-timeout": "200m" })).toMatchObject({
      status: 200,
      json: [{ result: { created: true } }, { error: { code: 4, message: "context deadline exceeded" } }],
    });
  });

  test("invalid JSON in the body ends the stream with an error", async () => {
    expect(await post("/v3/watch", `{"create_request":{}} garbage`)).toMatchObject({
      status: 200,
      json: [
        { result: { created: true } },
        { error: { code: 3, message: "invalid character 'g' looking for beginning of value" } },
      ],
    });
    expect(await post("/v3/lease/keepalive", `{"ID":"99"}{"ID":"x"}`)).toMatchObject({
      json: [
        { result: { ID: "99" } },
        { error: { code: 3, message: `proto: (line 1:7): invalid value for int64 field ID: "x"` } },
      ],
    });
    expect(await post("/v3/watch", "garbage")).toMatchObject({ status: 400, json: { error: { code: 3 } } });
    expect(await post("/v3/maintenance/snapshot", "garbage")).toMatchObject({
      status: 400,
      json: { code: 3 },
    });
  });

  test("a stream with hasleader ends after three checks without a leader", async () => {
    // The headers come with the first line.
    const response = await fetch(`${httpServer.url}/v3/watch`, {
      method: "POST",
      body: `{"create_request":{}}`,
      headers: { "Grpc-Metadata-Hasleader": "true" },
    });
    leader = false;
    const lines = (await response.text()).trimEnd().split("\n");
    leader = true;
    expect(lines.map((line): unknown => JSON.parse(line))).toMatchObject([
      { result: { created: true } },
      unavailable("etcdserver: no leader"),
    ]);
  });

  test("large responses on a stream stay in order", async () => {
    const { json } = await post("/v3/maintenance/snapshot", "");
    const lines = json as { result: { remaining_bytes?: string; blob: string } }[];
    expect(lines.map((line) => line.result.remaining_bytes)).toEqual(["2", "1", undefined]);
    expect(lines.map((line) => Buffer.from(line.result.blob, "base64")[39_999])).toEqual([0, 1, 2]);
  });

  test("an error after a large response is sent after it", async () => {
    const own = await runHttpServer({
      maintenance: {
        async snapshot(stream) {
          const message = create(SnapshotResponseSchema, { blob: new Uint8Array(3_000_000) });
          stream.send(new EncodedMessage([toBinary(SnapshotResponseSchema, message)]));
          throw refuse("noLeader");
        },
      },
    });
    const answer = await fetch(`${own.url}/v3/maintenance/snapshot`, { method: "POST" });
    const [first = "", last = ""] = (await answer.text()).split("\n");
    expect((JSON.parse(first) as { result: { blob: string } }).result.blob).toHaveLength(4_000_000);
    expect(JSON.parse(last)).toEqual(unavailable("etcdserver: no leader"));
    await own.close();
  });

  test("a large message is one chunk, also when pipelined or before a close, and HTTP/1.0 gets none", async () => {
    const blob = Buffer.alloc(3_000_000);
    const own = await runHttpServer({
      maintenance: {
        async snapshot(stream) {
          const bytes = toBinary(SnapshotResponseSchema, create(SnapshotResponseSchema, { blob }));
          for (const message of [bytes, new Uint8Array(0), bytes]) stream.send(new EncodedMessage([message]));
        },
      },
    });
    async function bodies(...versions: string[]): Promise<string[]> {
      const socket = connect(Number(new URL(own.url).port), "127.0.0.1");
      for (const version of versions)
        socket.write(
          `POST /v3/maintenance/snapshot HTTP/${version}\r\nHost: localhost\r\nContent-Length: 0\r\n\r\n`,
        );
      const text = Buffer.concat(await socket.toArray())
        .toString()
        .replaceAll(blob.toBase64(), "");
      return text.split(/HTTP\/1.1 200.*?\r\n\r\n/s).slice(1);
    }
    const [large, small] = ['{"result":{"blob":""}}\n', '{"result":{}}\n'];
    const chunk = `${(4_000_000 + large.length).toString(16)}\r\n${large}\r\n`;
    const chunked = `${chunk}e\r\n${small}\r\n${chunk}0\r\n\r\n`;
    expect(await bodies("1.1", "1.1\r\nConnection: close")).toEqual([chunked, chunked]);
    expect(await bodies("1.0")).toEqual([large + small + large]);
    await own.close();
  });

  test("a slow reader applies backpressure instead of filling memory", async () => {
    const socket = await httpServer.connect();
    socket.pause();
    const body = `{"create_request":{"watch_id":"99"}}`;
    socket.write(`POST /v3/watch HTTP/1.1\r\nHost: x\r\nContent-Length: ${body.length}\r\n\r\n${body}`);
    let sent = -1;
    // Waits until nothing more is sent for a while. A busy
    // machine takes its time to fill the system's buffers.
    for (let looks = 0; looks < 50 && watchSends !== sent; looks++) {
      sent = watchSends;
      await steadySleep(300);
    }
    expect(watchSends).toBe(sent);
    // Only what fits into the system's buffers may have been sent.
    expect(sent * 10_000).toBeLessThan(32 * 1024 * 1024);
    socket.resume();
    const goesOn = (): boolean => watchSends > sent;
    for (let looks = 0; looks < 400 && !goesOn(); looks++) await steadySleep(10);
    expect(watchSends).toBeGreaterThan(sent);
    socket.destroy();
    while (httpServer.gateway.counts().calls > 0) await steadySleep(10);
  });

  test("large requests are not read while the service is busy", async () => {
    const { promise, resolve } = Promise.withResolvers<void>();
    const seen = { received: 0, served: 0, text: "" };
    const busy = {
      async watch(stream: ServerStream<typeof WatchRequestSchema, typeof WatchResponseSchema>) {
        await promise;
        for await (const _ of stream.requests) seen.served++;
      },
    };
    const own = await runHttpServer(
      { watch: busy },
      {},
      { observer: { received: () => void seen.received++ } },
    );
    const request = JSON.stringify({ create_request: { key: "A".repeat(1_000_000) } });
    const count = 60;
    const socket = await own.connect();
    socket.on("data", (chunk: Buffer) => (seen.text += chunk.toString("latin1")));
    socket.write(
      `POST /v3/watch HTTP/1.1\r\nHost: x\r\nContent-Length: ${count * request.length}\r\n\r\n${request.repeat(count)}`,
    );
    while (seen.received === 0) await steadySleep(10);
    await steadySleep(700);
    expect(seen.received).toBeLessThan(5);
    expect(own.gateway.counts().bufferedRequestBytes).toBeGreaterThan(1_000_000);
    // Apart from what the system's buffers took, the requests still wait at the client.
    expect(socket.writableLength).toBeGreaterThan((count / 2) * request.length);
    resolve();
    while (seen.text === "") await steadySleep(10);
    expect([seen.served, own.gateway.counts().bufferedRequestBytes]).toEqual([count, 0]);
    socket.destroy();
    await own.close();
  });

  test("a shutdown ends streams with Unavailable and rejects new calls", async () => {
    const stopped = await runHttpServer(services);
    const request = fetch(`${stopped.url}/v3/watch`, { method: "POST", body: `{"create_request":{}}` });
    const response = await request;
    await stopped.gateway.stop();
    const lines = (await response.text()).trimEnd().split("\n");
    expect(JSON.parse(lines.at(-1)!)).toEqual(unavailable("etcdserver: server stopped"));
    expect((await fetch(`${stopped.url}/v3/kv/put`, { method: "POST" })).status).toBe(503);
    const renewal = await fetch(`${stopped.url}/v3/lease/keepalive`, { method: "POST", body: '{"ID":1}' });
    expect(await renewal.json()).toEqual({ code: 14, message: "etcdserver: server stopped" });
    await stopped.close();
  });
});

describe("the chunks of a large response", () => {
  const same = (pieces: Iterable<string>, whole: string): void => {
    expect(JSON.parse([...pieces].join(""))).toEqual(JSON.parse(whole) as object);
  };

  test("equal the whole response at every depth", () => {
    const range = create(RangeResponseSchema, {
      header,
      kvs: Array.from({ length: 300 }, (_, i) =>
        create(KeyValueSchema, { key: Buffer.from(`k${i}`), value: new Uint8Array(400) }),
      ),
    });
    const txn = create(TxnResponseSchema, {
      succeeded: true,
      responses: [
        { response: { case: "responseRange", value: range } },
        { response: { case: "responsePut", value: create(PutResponseSchema, { header }) } },
      ] as never,
    });
    const encoded = new EncodedMessage([toBinary(TxnResponseSchema, txn)]);
    expect(jsonText(TxnResponseSchema, encoded)).toBeUndefined();
    same(jsonPieces(TxnResponseSchema, encoded), jsonText(TxnResponseSchema, txn)!);
    const leases = create(LeaseLeasesResponseSchema, {
      leases: Array.from({ length: 150 }, (_, i) => ({ ID: BigInt(i) })) as never,
    });
    same(jsonPieces(LeaseLeasesResponseSchema, leases), jsonText(LeaseLeasesResponseSchema, leases)!);
    same(
      jsonPieces(RangeResponseSchema, range),
      [...jsonPieces(RangeResponseSchema, new EncodedMessage([toBinary(RangeResponseSchema, range)]))].join(
        "",
      ),
    );
  });
});

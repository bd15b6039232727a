import { afterAll, afterEach, beforeAll, describe, expect, spyOn, test } from "bun:test";
import { Duplex } from "node:stream";
import { gunzipSync } from "node:zlib";
import { create } from "@bufbuild/protobuf";
import { refuse } from "../../base/errors";
import { LeaseKeepAliveResponseSchema } from "../../proto/gen/etcd/rpc_pb";
import { hostName } from "./access/browser-access";
import { MetricsPage, shownCommandLine } from "./monitoring/pages";
import { createClientHttpServer } from "./client-server";
import { FakeHealth, runHttpServer, type RunningHttpServer } from "./test-support";
import { splitTarget } from "./target";
import { withinSteadyDeadline } from "../test-support";
import { ignorePauses, steadySleep } from "../../../test/tools/pauses";
import { until } from "../../../test/tools/until";

let httpServer: RunningHttpServer;

beforeAll(async () => {
  httpServer = await runHttpServer();
});
afterAll(() => httpServer.close());
afterEach(() => {
  Object.assign(httpServer.health, new FakeHealth());
});

async function get(
  path: string,
  init: RequestInit = {},
): Promise<{ status: number; body: string; headers: Headers }> {
  const response = await fetch(httpServer.url + path, init);
  return { status: response.status, body: await response.text(), headers: response.headers };
}

describe("/health", () => {
  test("returns the string true when healthy", async () => {
    const answer = await get("/health");
    expect(answer).toMatchObject({ status: 200, body: '{"health":"true","reason":""}' });
    expect(answer.headers.get("content-type")).toBe("text/plain; charset=utf-8");
  });

  test("names the alarm, unless it is excluded", async () => {
    httpServer.health.raised = [{ type: "NOSPACE", memberId: 1n }];
    expect(await get("/health")).toMatchObject({
      status: 503,
      body: '{"health":"false","reason":"ALARM NOSPACE"}\n',
    });
    expect((await get("/health?exclude=CORRUPT")).status).toBe(503);
    expect((await get("/health?exclude=NOSPACE")).status).toBe(200);
    httpServer.health.raised = [
      { type: "NOSPACE", memberId: 1n },
      { type: "CORRUPT", memberId: 1n },
    ];
    expect((await get("/health?exclude=NOSPACE")).body).toContain("ALARM CORRUPT");
    expect((await get("/health?exclude=NOSPACE&exclude=CORRUPT")).status).toBe(200);
  });

  test("fails without a leader or when the read fails, but a serializable check skips both", async () => {
    httpServer.health.leader = false;
    expect((await get("/health")).body).toBe('{"health":"false","reason":"RAFT NO LEADER"}\n');
    expect((await get("/health?serializable=true")).status).toBe(200);
    httpServer.health.leader = true;
    httpServer.health.read = () => Promise.reject(new Error("cannot open /secret/path"));
    for (const path of ["/health", "/readyz?verbose", "/readyz/in_sync"])
      expect((await get(path)).body).toMatch(/^(?![^]*secret)[^]*see the member's log/);
    httpServer.health.read = () => Promise.reject(refuse("timeout"));
    expect((await get("/health")).body).toBe(
      '{"health":"false","reason":"RANGE ERROR:etcdserver: request timed out"}\n',
    );
    expect((await get("/health?serializable=true")).status).toBe(200);
  });
});

describe("/livez and /readyz", () => {
  test("return ok, and list each check with verbose", async () => {
    expect(await get("/livez")).toMatchObject({ status: 200, body: "ok\n" });
    expect((await get("/livez?verbose")).body).toBe("[+]serializable_read ok\nok\n");
    expect((await get("/readyz?verbose")).body).toBe(
      "[+]data_corruption ok\n[+]serializable_read ok\n[+]linearizable_read ok\n[+]non_learner ok\nok\n",
    );
    expect((await get("/readyz/data_corruption?verbose")).body).toBe("[+]data_corruption ok\nok\n");
  });

  test("list all checks when one fails", async () => {
    httpServer.health.raised = [{ type: "CORRUPT", memberId: 1n }];
    httpServer.health.learner = true;
    expect(await get("/readyz?exclude=linearizable_read")).toMatchObject({
      status: 503,
      body: "[-]data_corruption failed: alarm activated: CORRUPT\n[+]serializable_read ok\n[-]non_learner failed: not supported for learner\n\n",
    });
    expect((await get("/readyz?exclude=data_corruption&exclude=non_learner")).status).toBe(200);
    expect((await get("/livez")).status).toBe(200);
  });

  test("a full store stays ready, so that probes do not kill it", async () => {
    httpServer.health.raised = [{ type: "NOSPACE", memberId: 1n }];
    expect((await get("/readyz")).status).toBe(200);
  });

  test("a hung read fails the probe instead of blocking it", async () => {
    const slow = await runHttpServer({}, { healthTimeoutMs: 50 });
    slow.health.read = () => new Promise(() => {});
    const response = await fetch(`${slow.url}/readyz/linearizable_read`);
    expect(response.status).toBe(503);
    expect(await response.text()).toContain("[-]linearizable_read failed: context deadline exceeded\n");
    await slow.close();
  });

  test("excluding an unknown check only logs a warning, once", async () => {
    const before = httpServer.log.lines.length;
    expect((await get("/readyz?exclude=zzz")).status).toBe(200);
    expect((await get("/readyz?exclude=zzz")).status).toBe(200);
    expect(httpServer.log.lines.slice(before).filter((line) => line.level === "warn")).toHaveLength(1);
  });

  test("each check has its own path, only under its own probe", async () => {
    for (const name of ["data_corruption", "serializable_read", "linearizable_read", "non_learner"]) {
      expect((await get(`/readyz/${name}`)).body).toBe("ok\n");
    }
    expect((await get("/livez/serializable_read")).status).toBe(200);
    expect((await get("/livez/linearizable_read")).status).toBe(404);
    expect((await get("/readyz/")).status).toBe(404);
  });
});

describe("the other paths", () => {
  test("/version returns the three versions", async () => {
    const answer = await get("/version");
    expect(answer.headers.get("content-type")).toBe("application/json");
    expect(answer.body).toBe('{"etcdserver":"3.6.14","etcdcluster":"3.6.0","storage":"3.6.0"}');
  });

  test("/metrics is Prometheus text and counts the health checks", async () => {
    await get("/livez");
    const answer = await get("/metrics");
    expect(answer.headers.get("content-type")).toStartWith("text/plain; version=0.0.4");
    expect(answer.body).toMatch(
      /^etcd_server_healthchecks_total\{name="serializable_read",status="success",type="livez"\} [1-9]/m,
    );
  });

  test("other methods are rejected with the list of allowed ones", async () => {
    for (const path of ["/health", "/livez", "/readyz", "/version", "/readyz/non_learner"]) {
      const answer = await get(path, { method: "POST", body: "x" });
      expect(answer).toMatchObject({ status: 405, body: "Method Not Allowed\n" });
      expect(answer.headers.get("allow")).toBe("GET");
    }
    expect((await get("/health", { method: "HEAD" })).status).toBe(405);
  });

  test("unknown paths are not found", async () => {
    expect(await get("/")).toMatchObject({ status: 404, body: "404 page not found\n" });
    expect((await get("/v3alpha/kv/range", { method: "POST" })).status).toBe(404);
    expect((await get("/v3")).status).toBe(404);
  });

  test("by default, only same-origin pages are allowed", async () => {
    const statusOf = async (headers: Record<string, string>, init: RequestInit = {}): Promise<number> =>
      (await fetch(`${httpServer.url}/version`, { ...init, headers })).status;
    expect(await statusOf({})).toBe(200);
    expect(await statusOf({ origin: httpServer.url })).toBe(200);
    expect(await statusOf({ origin: "https://evil.example" })).toBe(403);
    expect(await statusOf({ origin: "null" })).toBe(403);
    expect(await statusOf({ origin: "https://evil.example" }, { method: "OPTIONS" })).toBe(403);
    expect(await statusOf({ "sec-fetch-site": "cross-site" })).toBe(403);
    expect(await statusOf({ "sec-fetch-site": "same-site", "sec-fetch-mode": "cors" })).toBe(403);
    expect(await statusOf({ "sec-fetch-site": "same-origin" })).toBe(200);
    expect(await statusOf({ "sec-fetch-site": "none" })).toBe(200);
    const visit = {
      "sec-fetch-site": "cross-site",
      "sec-fetch-mode": "navigate",
      "sec-fetch-dest": "document",
    };
    expect(await statusOf(visit)).toBe(200);
    expect(await statusOf(visit, { method: "POST" })).toBe(403);
    expect(await statusOf({ ...visit, "sec-fetch-dest": "iframe" })).toBe(403);
    const gateway = await fetch(`${httpServer.url}/v3/kv/range`, {
      method: "POST",
      headers: { origin: "https://evil.example" },
      body: "{}",
    });
    expect(gateway.status).toBe(403);
    expect(gateway.headers.get("access-control-allow-origin")).toBeNull();
  });

  test("--cors=* allows every origin, as etcd does by default", async () => {
    const open = await runHttpServer({}, { cors: ["*"] });
    const answer = await fetch(`${open.url}/version`, { headers: { origin: "https://a.example" } });
    expect(answer.status).toBe(200);
    expect(answer.headers.get("access-control-allow-origin")).toBe("*");
    expect(answer.headers.get("access-control-allow-methods")).toBe("POST, GET, OPTIONS, PUT, DELETE");
    const preflight = await fetch(`${open.url}/anything`, { method: "OPTIONS" });
    expect([preflight.status, await preflight.text()]).toEqual([200, ""]);
    expect((await fetch(`${open.url}/version`, { headers: { "sec-fetch-site": "cross-site" } })).status).toBe(
      200,
    );
    await open.close();
  });

  test("a list of origins allows only those origins", async () => {
    const strict = await runHttpServer({}, { cors: ["https://a.example"] });
    const asked = async (origin: string): Promise<unknown> => {
      const answer = await fetch(`${strict.url}/version`, { headers: { origin } });
      return [answer.status, answer.headers.get("access-control-allow-origin")];
    };
    expect(await asked("https://a.example")).toEqual([200, "https://a.example"]);
    expect(await asked("https://b.example")).toEqual([403, null]);
    await strict.close();
  });

  test("by default, a foreign Host is rejected to prevent DNS rebinding", async () => {
    const known = await runHttpServer({}, { ownNames: ["store.example.com"] });
    const ask = (host: string, path = "/debug/vars"): Promise<string> =>
      known.raw(`GET ${path} HTTP/1.1\r\nHost: ${host}\r\nConnection: close\r\n\r\n`);
    for (const host of [
      "localhost:1",
      "127.0.0.1",
      "[::1]:2379",
      "etcd",
      "etcd-0.etcd.default.svc",
      "STORE.example.com:2379",
    ]) {
      expect(await ask(host)).toStartWith("HTTP/1.1 200 ");
    }
    for (const host of ["rebound.evil.example", "127.0.0.1.evil.example", "store.example.com.evil.example"]) {
      expect(await ask(host)).toStartWith("HTTP/1.1 421 ");
      expect(await ask(host, "/v3/kv/range")).toStartWith("HTTP/1.1 421 ");
    }
    await known.close();
  });

  test("probes, scrapes and etcd's API accept any Host, except from a browser page", async () => {
    const company = "Host: etcd1.example.com\r\nConnection: close\r\n";
    const page = `${company}Origin: http://etcd1.example.com\r\n`;
    for (const path of ["/health", "/livez", "/readyz", "/metrics", "/version"]) {
      expect(await httpServer.raw(`GET ${path} HTTP/1.1\r\n${company}\r\n`)).toStartWith("HTTP/1.1 200 ");
      expect(await httpServer.raw(`GET ${path} HTTP/1.1\r\n${page}\r\n`)).toStartWith("HTTP/1.1 421 ");
    }
    const call = "Content-Length: 2\r\n\r\n{}";
    // Status 501, because the test has no KV service. So the Host name was accepted.
    expect(await httpServer.raw(`POST /v3/kv/range HTTP/1.1\r\n${company}${call}`)).toStartWith(
      "HTTP/1.1 501 ",
    );
    expect(await httpServer.raw(`POST /v3/kv/range HTTP/1.1\r\n${page}${call}`)).toStartWith("HTTP/1.1 421 ");
  });

  test("a malformed Host is rejected, whatever its suffix", async () => {
    for (const host of [
      "evil.example#.local",
      "evil.example/.local",
      "evil.example?.local",
      "a b",
      "x@y.local",
    ]) {
      const answer = await httpServer.raw(
        `GET /health HTTP/1.1\r\nHost: ${host}\r\nConnection: close\r\n\r\n`,
      );
      expect(answer).toStartWith("HTTP/1.1 400 ");
      expect(answer).toContain("malformed Host header");
      expect(hostName(host)).toBeUndefined();
    }
    // Go's HTTP server accepts these names, but they are not private names.
    for (const host of ["evil.example;.local", "evil.example%2f.local", "[::1].evil.local", "[::1"]) {
      const answer = await httpServer.raw(
        `GET /debug/vars HTTP/1.1\r\nHost: ${host}\r\nConnection: close\r\n\r\n`,
      );
      expect(answer).toStartWith("HTTP/1.1 421 ");
    }
  });

  test("a small response is sent in a single write", async () => {
    const http = createClientHttpServer({
      health: httpServer.health,
      metrics: httpServer.metrics,
      log: httpServer.log,
      gateway: httpServer.gateway,
    });
    for (const request of ["GET /health", "GET /version", "GET /nothing", "POST /v3/kv/range"]) {
      const writes: string[] = [];
      const socket = new Duplex({
        read: () => {},
        write: (chunk, _encoding, done) => done(void writes.push(String(chunk))),
        writev: (chunks, done) => done(void writes.push(chunks.map(({ chunk }) => String(chunk)).join(""))),
      });
      http.emit("connection", socket);
      socket.push(`${request} HTTP/1.1\r\nHost: x\r\nContent-Length: 0\r\n\r\n`);
      await until("the answer", () => writes.length > 0);
      await Bun.sleep(20);
      expect(writes).toHaveLength(1);
      const [head = "", body = ""] = writes[0]!.split("\r\n\r\n");
      expect(body.length).toBe(Number(/^content-length: (\d+)$/im.exec(head)?.[1]));
      socket.destroy();
    }
  });

  test("each line of a watch is sent in a single write", async () => {
    const own = await runHttpServer({
      lease: {
        async leaseKeepAlive(stream) {
          for await (const { ID } of stream.requests)
            stream.send(create(LeaseKeepAliveResponseSchema, { ID }));
        },
      },
    });
    const writes: string[] = [];
    const socket = new Duplex({
      read: () => {},
      write: (chunk, _encoding, done) => done(void writes.push(String(chunk))),
      writev: (chunks, done) => done(void writes.push(chunks.map(({ chunk }) => String(chunk)).join(""))),
    });
    const http = createClientHttpServer(own);
    http.emit("connection", socket);
    const body = `{"ID":"7"}`;
    socket.push(
      `POST /v3/lease/keepalive HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\na\r\n${body}\r\n`,
    );
    for (let looks = 0; looks < 200 && writes.length === 0; looks++) await Bun.sleep(5);
    expect(writes).toHaveLength(1);
    expect(writes[0]).toEndWith(`\r\n\r\n16\r\n{"result":{"ID":"7"}}\n\r\n`);
    socket.destroy();
    await own.close();
  });

  test("a client that sends its whole body before reading still receives the rejection", async () => {
    const own = await runHttpServer(
      {},
      {
        rest: {
          owns: (target) => target === "/value",
          async handle(request, response) {
            request.resume();
            response.writeHead(413, { connection: "close", "content-length": 3 });
            response.end("why");
          },
        },
      },
    );
    const body = Buffer.alloc(20_000_000);
    const socket = await own.connect();
    const heard = { text: "", errors: [] as string[] };
    const closed = new Promise((resolve) => socket.on("close", resolve));
    socket.on("error", (error) => heard.errors.push(error.message));
    socket.write(`PUT /value HTTP/1.1\r\nHost: x\r\nContent-Length: ${body.length}\r\n\r\n`);
    socket.write(body, () => socket.on("data", (chunk: Buffer) => (heard.text += chunk.toString("latin1"))));
    await closed;
    expect(heard.errors).toEqual([]);
    expect(heard.text).toMatch(/^HTTP\/1\.1 413 .*why$/s);
    await own.close();
  });

  test("/metrics is compressed if the client accepts it, and concurrent scrapes share one rendering", async () => {
    const plain = await fetch(`${httpServer.url}/metrics`, { headers: { "accept-encoding": "identity" } });
    expect(plain.headers.get("content-encoding")).toBeNull();
    const text = await plain.text();
    for (const refused of ["gzip;q=0", "br", "deflate, gzip; q=0.0"]) {
      const answer = await fetch(`${httpServer.url}/metrics`, { headers: { "accept-encoding": refused } });
      expect(answer.headers.get("content-encoding")).toBeNull();
    }
    let made = 0;
    using asked = spyOn(MetricsPage.prototype, "answer");
    httpServer.metrics.onScrape(async () => {
      if (made++ === 0) await until("all scrapes have arrived", () => asked.mock.calls.length === 20);
    });
    const answers = await Promise.all(
      Array.from({ length: 20 }, () =>
        fetch(`${httpServer.url}/metrics`, { headers: { "accept-encoding": "gzip" }, decompress: false }),
      ),
    );
    for (const answer of answers) {
      expect(answer.headers.get("content-encoding")).toBe("gzip");
      const packed = Buffer.from(await answer.arrayBuffer());
      expect(packed.length).toBeLessThan(text.length / 4);
      expect(gunzipSync(packed).toString()).toContain("# TYPE etcd_server_health_success counter");
    }
    expect(made).toBe(1);
  });

  test("/debug/vars matches etcd: the command line without secrets, memory and the open file limit", async () => {
    const answer = await get("/debug/vars");
    expect(answer.headers.get("content-type")).toBe("application/json; charset=utf-8");
    const vars = JSON.parse(answer.body) as Record<string, unknown>;
    expect(vars).toMatchObject({
      cmdline: expect.any(Array),
      file_descriptor_limit: expect.any(Number),
      memstats: { Alloc: expect.any(Number), Sys: expect.any(Number) },
    });
    expect(
      shownCommandLine(["--backup-to", "/mnt/a", "--s3-endpoint=http://b", "--backup-keep=last=2"]),
    ).toEqual(["--backup-to", "***", "--s3-endpoint=***", "--backup-keep=last=2"]);
    expect(
      shownCommandLine([
        "etcd",
        "--discovery-password=a=b",
        "--discovery-token",
        "c",
        "--admin-token-file",
        "/run/token",
        "--join=http://user:d@host:1,http://e@host",
        "--initial-cluster-token",
        "--name",
        "n",
      ]),
    ).toEqual([
      "etcd",
      "--discovery-password=***",
      "--discovery-token",
      "***",
      "--admin-token-file",
      "/run/token",
      "--join=http://***@host:1,http://***@host",
      "--initial-cluster-token",
      "--name",
      "n",
    ]);
  });

  test("OPTIONS lists the methods of a path", async () => {
    const allowed = async (path: string): Promise<string | null> => {
      const answer = await fetch(`${httpServer.url}${path}`, { method: "OPTIONS" });
      expect([answer.status, await answer.text()]).toEqual([200, ""]);
      return answer.headers.get("allow");
    };
    expect(await allowed("/health")).toBe("GET, OPTIONS");
    expect(await allowed("/v3/kv/range")).toBe("POST, OPTIONS");
    expect(await allowed("/nothing")).toBeNull();
  });

  test("with a host whitelist, other hosts get 421 Misdirected Request", async () => {
    const strict = await runHttpServer({}, { hostWhitelist: ["good.example"] });
    const ask = (host: string): Promise<string> =>
      strict.raw(`GET /version HTTP/1.1\r\nHost: ${host}\r\nConnection: close\r\n\r\n`);
    expect(await ask("good.example:2379")).toStartWith("HTTP/1.1 200 ");
    const refused = await ask("evil.example:2379");
    expect(refused).toStartWith("HTTP/1.1 421 ");
    expect(refused).toContain('--host-whitelist "evil.example"');
    expect(await ask("good.example.evil.example")).toStartWith("HTTP/1.1 421 ");
    await strict.close();
  });

  test("host names are read without port and brackets", () => {
    expect(hostName("a.example:80")).toBe("a.example");
    expect(hostName("[::1]:2379")).toBe("::1");
    expect(hostName("::1")).toBe("::1");
    expect(hostName("127.0.0.1")).toBe("127.0.0.1");
  });

  test("a listener for metrics serves nothing else", async () => {
    const only = await runHttpServer({}, { metricsOnly: true });
    expect((await fetch(`${only.url}/metrics`)).status).toBe(200);
    expect((await fetch(`${only.url}/readyz`)).status).toBe(200);
    expect((await fetch(`${only.url}/version`)).status).toBe(404);
    const fromWebsite = { headers: { origin: "https://other.example" } };
    expect((await fetch(`${only.url}/metrics`, fromWebsite)).status).toBe(403);
    await only.close();
  });

  test("request targets are parsed in origin and absolute form", () => {
    expect(splitTarget("/a%2Fb?c=d?e")).toEqual({ path: "/a/b", query: "c=d?e" });
    expect(splitTarget("http://x:1/health?q")).toEqual({ path: "/health", query: "q" });
    expect(splitTarget("http://x")).toEqual({ path: "/", query: "" });
    expect(splitTarget("*")).toBeUndefined();
    expect(splitTarget("/%zz")).toBeUndefined();
  });
});

describe("clients that misbehave", () => {
  test("garbage is rejected, and the server keeps serving", async () => {
    const garbage: readonly string[] = [
      "GARBAGE\r\n\r\n",
      "\u0000\u0001\u0002\r\n\r\n",
      "GET / HTTP/9.9\r\n\r\n",
      "GET /health HTTP/1.1\r\n\r\n",
      "GET /%zz HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n",
      "POST /v3/kv/range HTTP/1.1\r\nHost: x\r\nContent-Length: -1\r\n\r\n",
      "POST /v3/kv/range HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n",
      "POST /v3/kv/range HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
    ];
    for (const bytes of garbage) expect(await httpServer.raw(bytes)).toMatch(/^(HTTP\/1\.1 [45]\d\d |$)/);
    const large = await httpServer.raw(
      `GET /health HTTP/1.1\r\nHost: x\r\nA: ${"a".repeat(200_000)}\r\n\r\n`,
    );
    expect(large).toMatch(/^(HTTP\/1\.1 431 |$)/);
    expect((await get("/livez")).body).toBe("ok\n");
  });

  test("incomplete headers and idle connections time out", async () => {
    using _pauses = ignorePauses();
    const strict = await runHttpServer({}, { timeouts: { headersMs: 100, idleMs: 150, bodyMs: 200 } });
    const [slow, idle, body] = await withinSteadyDeadline(2_000, () =>
      Promise.all([
        strict.raw("GET /health HTTP/1.1\r\nHost:"),
        strict.raw("GET /version HTTP/1.1\r\nHost: x\r\n\r\n"),
        strict.raw("POST /v3/kv/range HTTP/1.1\r\nHost: x\r\nContent-Length: 10\r\n\r\n{"),
      ]),
    );
    expect(slow).toBe("");
    expect(idle).toStartWith("HTTP/1.1 200 ");
    expect(body).not.toContain("200 OK");
    await strict.close();
  });

  test("pipelined requests are answered in order", async () => {
    const answer = await httpServer.raw(
      "GET /version HTTP/1.1\r\nHost: x\r\n\r\nGET /livez HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n",
    );
    expect(answer.indexOf("etcdserver")).toBeGreaterThan(0);
    expect(answer.indexOf("ok\n")).toBeGreaterThan(answer.indexOf("etcdserver"));
  });
});

describe("data after a request", () => {
  const head = "HTTP/1.1\r\nHost: x\r\n";

  test("is not parsed as a second request if the body length is ambiguous", async () => {
    for (const coding of ["gzip", "foo", "gzip, chunked", "identity"]) {
      const answers = await httpServer.raw(
        `POST /v3/kv/range ${head}Transfer-Encoding: ${coding}\r\n\r\nGET /health ${head}\r\n`,
      );
      expect(answers.match(/HTTP\/1\.1 /g)).toHaveLength(1);
      expect(answers).toStartWith("HTTP/1.1 501 ");
    }
  });

  test("is ignored after a request that closes the connection", async () => {
    let asked = 0;
    const counting = await runHttpServer(
      {},
      {
        rest: {
          owns: () => true,
          async handle(request, response) {
            asked++;
            await Bun.sleep(10);
            response.writeHead(200, { connection: request.url === "/last" ? "close" : "keep-alive" });
            response.end("done");
          },
        },
      },
    );
    expect(await counting.raw(`GET /last ${head}\r\nGET /more ${head}\r\n`)).toContain("done");
    await Bun.sleep(30);
    expect(asked).toBe(1);
    // Invalid bytes get an error, but only after the answer to the request before them.
    const answers = await counting.raw(`GET /a ${head}\r\nGARBAGE\r\n\r\n`);
    expect(answers.match(/HTTP\/1\.1 \d+/g)).toEqual(["HTTP/1.1 200", "HTTP/1.1 400"]);
    await counting.close();
  });
});

describe("requests to switch protocols", () => {
  test("are answered over HTTP/1.1, ignoring the upgrade", async () => {
    const h2c = await httpServer.raw(
      "GET /version HTTP/1.1\r\nHost: x\r\nConnection: Upgrade, HTTP2-Settings, close\r\nUpgrade: h2c\r\nHTTP2-Settings: AAMAAABk\r\n\r\n",
      "etcdserver",
    );
    expect(h2c).toStartWith("HTTP/1.1 200 ");
    const webSocket = await httpServer.raw(
      "GET /version HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n",
      "etcdserver",
    );
    expect(webSocket).toStartWith("HTTP/1.1 200 ");
  });
});

test("a disconnect is detected even if a WebSocket upgrade is queued behind the current response", async () => {
  const watches = { open: 0, canceled: 0 };
  const own = await runHttpServer({
    watch: {
      async watch(_stream, call) {
        watches.open++;
        await new Promise<void>((resolve) => call.onCancel(resolve));
        watches.canceled++;
      },
    },
  });
  const socket = await own.connect();
  const upgrade = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n";
  socket.write(
    `POST /v3/watch HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\n{}GET /v3/watch HTTP/1.1\r\nHost: x\r\n${upgrade}Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n`,
  );
  while (watches.open === 0) await Bun.sleep(5);
  socket.write(Buffer.from([0x81, 0x82, 0, 0, 0, 0, 0x7b, 0x7d]));
  await Bun.sleep(50);
  socket.destroy();
  for (let looks = 0; looks < 500 && watches.canceled === 0; looks++) await Bun.sleep(10);
  expect(watches).toEqual({ open: 1, canceled: 1 });
  await own.close();
});

test("the body timeout applies to a missing body, not to a slow response", async () => {
  using _pauses = ignorePauses();
  const httpServer = await runHttpServer(
    {},
    {
      timeouts: { headersMs: 250, idleMs: 250, bodyMs: 250 },
      rest: {
        owns: () => true,
        async handle(request, response) {
          try {
            if (request.method === "POST") for await (const _piece of request);
          } catch {
            return;
          }
          response.writeHead(200);
          for (let round = 0; round < 10; round++) {
            await steadySleep(100);
            response.write("more ");
          }
          response.end("done");
        },
      },
    },
  );
  const ask = (head: string, body = ""): Promise<string> =>
    httpServer.raw(`${head} /a HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n${body}`);
  const [without, withBody, withHalf] = await Promise.all([
    ask("GET", "\r\n"),
    ask("POST", "Content-Length: 2\r\n\r\nab"),
    ask("POST", "Content-Length: 2\r\n\r\na"),
  ]);
  expect(without).toContain("done");
  expect(withBody).toContain("done");
  expect(withHalf).toBe("");
  await httpServer.close();
});

import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { connect } from "node:net";
import { Duplex } from "node:stream";
import { admin } from "../../api/caller";
import { SeededRng } from "../../base/rng";
import { runHttpServer, type RunningHttpServer } from "../http/test-support";
import { ConnectionDeadlines } from "../http/connection/connection-deadlines";
import type { ClientHttpServerOptions } from "../http/client-server";
import type { PathHandler } from "../http/path-handler";
import { WaitingAnswers } from "../http/connection/waiting-answers";
import { answerBytes } from "./answer-bytes";
import { KeyLane, type LaneHandler } from "./key-lane";
import { headBytesMax, readFields, readHead } from "./request-head";
import { withinDeadline } from "../../../test/tools/deadline";
import { withinSteadyDeadline } from "../test-support";
import { until } from "../../../test/tools/until";
import { ignorePausesInEachTest } from "../../../test/tools/pauses";

ignorePausesInEachTest();

/** What both servers answer: the request as they understood it. So the test notices when they disagree. */
const understood = (method: string, target: string, host: string, body: string): string =>
  JSON.stringify({ method, target, host, body });

/** The handler of the fast path. Counts its answers. */
class Lane implements LaneHandler {
  answered = 0;
  left = 0;
  size = 0;
  wait: Promise<void> | undefined;
  admitted: boolean[] = [];

  takes(target: string): boolean {
    return target.startsWith("/api/v1/kv/");
  }
  async answer({
    method,
    target,
    headers,
    body,
    caller,
    admit,
    onClose,
  }: Parameters<LaneHandler["answer"]>[0]) {
    this.answered++;
    this.admitted.push(caller === admin);
    admit(admin);
    onClose(() => this.left++);
    await this.wait;
    const text = understood(method, target, headers.host ?? "", Buffer.from(body).toString("latin1"));
    return {
      status: 200,
      headers: { "content-type": "text/plain" },
      body: this.size > 0 ? Buffer.alloc(this.size) : text,
    };
  }
}

/** The handler of Node's HTTP server, which answers in the same form. */
const full: PathHandler = {
  owns: (target) => target.startsWith("/api/v1/"),
  async handle(request, response) {
    const chunks: Buffer[] = [];
    for await (const chunk of request) chunks.push(chunk as Buffer);
    const body = Buffer.concat(chunks).toString("latin1");
    const text = understood(request.method ?? "", request.url ?? "", request.headers.host ?? "", body);
    response.writeHead(200, { "content-type": "text/plain", "content-length": text.length });
    response.end(text);
  },
};

const timeouts = { headersMs: 250, idleMs: 250, bodyMs: 250 };
const run = (more: Partial<ClientHttpServerOptions> = {}): Promise<RunningHttpServer> =>
  runHttpServer({}, { rest: full, timeouts, ...more });

let lane: Lane;
let short: RunningHttpServer;
let long: RunningHttpServer;
beforeAll(async () => {
  lane = new Lane();
  short = await run({ keys: lane });
  long = await run();
});
afterAll(async () => {
  await short.close();
  await long.close();
});

/** A socket whose other end is the test. */
class HandSocket extends Duplex {
  /** What was sent to the client. */
  taken = "";

  override _read(): void {}
  override _write(chunk: Buffer, _encoding: BufferEncoding, done: () => void): void {
    this.taken += chunk.toString("latin1");
    done();
  }

  /** Receives text from the client and waits until it has been processed. */
  async receives(text: string): Promise<void> {
    this.push(Buffer.from(text, "latin1"));
    for (let turn = 0; turn < 10; turn++) await new Promise((next) => setImmediate(next));
  }
}

interface Essence {
  readonly statuses: readonly (string | undefined)[];
  readonly understood: readonly string[];
}

const joined = (first: Essence, second: Essence): Essence => ({
  statuses: [...first.statuses, ...second.statuses],
  understood: [...first.understood, ...second.understood],
});

/** The parts of an answer that are compared: the statuses, and the requests as they were understood. */
function essence(text: string): Essence {
  return {
    statuses: [...text.matchAll(/HTTP\/1\.1 (\d{3})/g)].map(([, status]) => status),
    understood: [...text.matchAll(/\{"method".*?\}/g)].map(([found]) => found),
  };
}

const get = (rest = ""): string => `GET /api/v1/kv/a HTTP/1.1\r\nHost: localhost\r\n${rest}\r\n`;
const put = (body: string, rest = ""): string =>
  `PUT /api/v1/kv/a HTTP/1.1\r\nHost: localhost\r\n${rest}Content-Length: ${body.length}\r\n\r\n${body}`;
const close = "Connection: close\r\n";

describe("plain requests", () => {
  test("are answered in order however they are split", async () => {
    const bytes = Buffer.from(
      `${get()}${put("one")}${put("")}${get("Connection: Keep-Alive\r\n")}${put("two\r\n\r\nGET", close)}`,
    );
    const whole = essence(await long.raw(bytes));
    expect(whole.understood).toHaveLength(5);
    const before = lane.answered;
    const cuts = Array.from({ length: 40 }, (_, at) => 1 + Math.floor((at * bytes.length) / 40));
    const answers = await Promise.all(
      cuts.map(async (cut) => {
        const socket = await short.connect();
        let text = "";
        socket.on("data", (chunk: Buffer) => (text += chunk.toString("latin1")));
        const over = new Promise((resolve) => socket.on("close", resolve));
        socket.setNoDelay(true);
        socket.write(bytes.subarray(0, cut));
        await new Promise((resolve) => setTimeout(resolve, 5));
        socket.write(bytes.subarray(cut));
        await over;
        return text;
      }),
    );
    for (const answer of answers) expect(essence(answer)).toEqual(whole);
    expect(lane.answered - before).toBe(40 * 5);
  });

  test("are checked again when their headers differ", async () => {
    lane.admitted = [];
    await short.raw(get() + get() + get("Authorization: x\r\n") + get("Authorization: x\r\n") + get(close));
    expect(lane.admitted).toEqual([false, true, false, true, false]);
  });

  test("keep the connection usable for later requests to the full server", async () => {
    const before = lane.answered;
    const text = await short.raw(
      `${get()}GET /api/v1/other HTTP/1.1\r\nHost: localhost\r\n\r\n${get()}${put("x", close)}`,
    );
    expect(essence(text)).toMatchObject({ statuses: ["200", "200", "200", "200"] });
    expect(text).toContain("/api/v1/other");
    expect(lane.answered - before).toBe(1);
  });

  test("with an unknown Host or a foreign origin are rejected", async () => {
    const before = lane.answered;
    expect(
      await short.raw("GET /api/v1/kv/a HTTP/1.1\r\nHost: evil.example\r\nConnection: close\r\n\r\n"),
    ).toStartWith("HTTP/1.1 421 ");
    expect(await short.raw(get(`Origin: http://evil.example\r\n${close}`))).toStartWith("HTTP/1.1 403 ");
    expect(await short.raw(get(`Sec-Fetch-Site: cross-site\r\n${close}`))).toStartWith("HTTP/1.1 403 ");
    expect(lane.answered).toBe(before);
  });

  test("are counted", async () => {
    await short.raw(get(close));
    expect(await short.metrics.text()).toMatch(
      /keelson_http_requests_total\{code="200",route="rest"\} [1-9]/,
    );
  });
});

const hostile: Readonly<Record<string, string>> = {
  "both lengths": `PUT /api/v1/kv/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n`,
  chunked: `PUT /api/v1/kv/a HTTP/1.1\r\nHost: localhost\r\n${close}Transfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n\r\n`,
  "obfuscated chunked encoding": `PUT /api/v1/kv/a HTTP/1.1\r\nHost: localhost\r\n${close}Transfer-Encoding : chunked\r\n\r\n0\r\n\r\n`,
  "two lengths": `PUT /api/v1/kv/a HTTP/1.1\r\nHost: localhost\r\n${close}Content-Length: 1\r\nContent-Length: 2\r\n\r\nab`,
  "a list of lengths": `PUT /api/v1/kv/a HTTP/1.1\r\nHost: localhost\r\n${close}Content-Length: 1, 1\r\n\r\na`,
  "a signed length": `PUT /api/v1/kv/a HTTP/1.1\r\nHost: localhost\r\n${close}Content-Length: +1\r\n\r\na`,
  "a negative length": `PUT /api/v1/kv/a HTTP/1.1\r\nHost: localhost\r\n${close}Content-Length: -1\r\n\r\n`,
  "a hexadecimal length": `PUT /api/v1/kv/a HTTP/1.1\r\nHost: localhost\r\n${close}Content-Length: 0x1\r\n\r\na`,
  "a huge length": `PUT /api/v1/kv/a HTTP/1.1\r\nHost: localhost\r\n${close}Content-Length: 99999999999999999999\r\n\r\n`,
  "no Host": `GET /api/v1/kv/a HTTP/1.1\r\n${close}\r\n`,
  "two Hosts": get(`Host: other\r\n${close}`),
  "a folded line": get(`A: b\r\n c\r\n${close}`),
  "a bare line feed": `GET /api/v1/kv/a HTTP/1.1\nHost: localhost\n${close}\n\n`,
  "a NUL in a value": get(`A: b\u0000c\r\n${close}`),
  "a bare CR in a value": get(`A: b\rc\r\n${close}`),
  "a space before the colon": get(`A : b\r\n${close}`),
  "no name": get(`: b\r\n${close}`),
  "no colon": get(`abc\r\n${close}`),
  "version 1.0": `GET /api/v1/kv/a HTTP/1.0\r\nHost: localhost\r\n\r\n`,
  "version 2.0": `GET /api/v1/kv/a HTTP/2.0\r\nHost: localhost\r\n\r\n`,
  "a lower-case method": `get /api/v1/kv/a HTTP/1.1\r\nHost: localhost\r\n${close}\r\n`,
  "two spaces": `GET  /api/v1/kv/a HTTP/1.1\r\nHost: localhost\r\n${close}\r\n`,
  "absolute form": `GET http://localhost/api/v1/kv/a HTTP/1.1\r\nHost: localhost\r\n${close}\r\n`,
  HEAD: `HEAD /api/v1/kv/a HTTP/1.1\r\nHost: localhost\r\n${close}\r\n`,
  "a GET with a body": `GET /api/v1/kv/a HTTP/1.1\r\nHost: localhost\r\n${close}Content-Length: 3\r\n\r\nabc`,
  "Expect: 100-continue": put("abc", `Expect: 100-continue\r\n${close}`),
  "a long head": get(`A: ${"a".repeat(20_000)}\r\n${close}`),
  "a long body": put("b".repeat(100_000), close),
  "an upgrade": get(`Connection: Upgrade\r\nUpgrade: h2c\r\n`),
  "a leading empty line": `\r\n${get(close)}`,
};

describe("requests that are not plain", () => {
  for (const [name, bytes] of Object.entries(hostile)) {
    test(`${name}: handled by the full server, as without the fast path`, async () => {
      const before = lane.answered;
      const [answer, expected] = await Promise.all([short.raw(bytes), long.raw(bytes)]);
      expect(essence(answer)).toEqual(essence(expected));
      expect(lane.answered).toBe(before);
      // The answer is the same when a simple request comes before it.
      const plain = essence(await long.raw(get(close)));
      const behind = await short.raw(get() + bytes);
      expect(essence(behind)).toEqual(joined(plain, essence(expected)));
    });
  }

  test("mutated requests are never interpreted differently by the fast path", async () => {
    const rng = new SeededRng(20_261);
    const bends = [
      "\r",
      "\n",
      " ",
      "\t",
      ":",
      "\u0000",
      "\u00ff",
      ",",
      "0",
      "chunked",
      "Host: b\r\n",
      "\r\n",
    ];
    const bent = Array.from({ length: 400 }, () => {
      let text = rng.below(2) === 0 ? get(close) : put("abc", close);
      for (let count = 1 + rng.below(2); count > 0; count--) {
        const at = rng.below(text.length);
        const cut = rng.below(3) === 0 ? 1 + rng.below(4) : 0;
        text =
          text.slice(0, at) +
          (rng.below(4) === 0 ? "" : bends[rng.below(bends.length)]!) +
          text.slice(at + cut);
      }
      return text;
    });
    for (let at = 0; at < bent.length; at += 100) {
      await Promise.all(
        bent.slice(at, at + 100).map(async (text) => {
          const bytes = Buffer.from(text, "latin1");
          // If text follows after the end of the message, Node's HTTP server may
          // refuse the whole or answer the message alone.
          const length = Number(/content-length: *(\d+)\r/i.exec(text)?.[1] ?? 0);
          const message = bytes.subarray(0, bytes.indexOf("\r\n\r\n") + 4 + length);
          const [answer, whole, cut] = await Promise.all([
            short.raw(bytes),
            long.raw(bytes),
            long.raw(message),
          ]);
          const expected = [essence(whole), essence(cut)].map((one) => JSON.stringify({ text, ...one }));
          expect(expected).toContain(JSON.stringify({ text, ...essence(answer) }));
        }),
      );
    }
  });
});

describe("slow and flooding clients", () => {
  test("incomplete heads, incomplete bodies and idle connections time out", async () => {
    const [head, body, silent] = await withinSteadyDeadline(3_000, () =>
      Promise.all([
        short.raw("GET /api/v1/kv/a HTTP/1.1\r\nHo"),
        short.raw("PUT /api/v1/kv/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 5\r\n\r\nab"),
        short.raw(get()),
      ]),
    );
    expect([head, body]).toEqual(["", ""]);
    expect(silent).toStartWith("HTTP/1.1 200 ");
  });

  test("a finished connection is released even if the client does not close its side", async () => {
    const socket = connect({ port: short.port, host: "127.0.0.1", allowHalfOpen: true });
    let text = "";
    const client = { gone: false };
    socket.on("data", (chunk: Buffer) => (text += chunk.toString("latin1")));
    socket.on("error", () => (client.gone = true));
    socket.write(get(close));
    const begunMs = performance.now();
    // A closed connection answers further bytes with a reset, by which the test notices the end.
    const isGone = (): boolean => {
      if (text.includes('"method"') && !socket.destroyed) socket.write("x");
      return client.gone;
    };
    await until("the connection is reset", isGone);
    expect(essence(text).statuses).toEqual(["200"]);
    expect(performance.now() - begunMs).toBeGreaterThan(200);
    socket.destroy();
  });

  test("responses to a client that does not read are bounded", async () => {
    const slow = new Lane();
    slow.size = 60_000;
    const httpServer = await run({ keys: slow, timeouts: { ...timeouts, idleMs: 5_000 } });
    const socket = await httpServer.connect();
    socket.pause();
    socket.write(get().repeat(5_000));
    await new Promise((resolve) => setTimeout(resolve, 300));
    const stuck = slow.answered;
    await new Promise((resolve) => setTimeout(resolve, 200));
    expect(slow.answered).toBe(stuck);
    expect(stuck).toBeLessThan(1_000);
    // Once the client reads, it gets all answers.
    let bytes = 0;
    socket.on("data", (chunk: Buffer) => (bytes += chunk.length));
    socket.resume();
    for (let waited = 0; slow.answered < 5_000 && waited < 400; waited++)
      await new Promise((resolve) => setTimeout(resolve, 20));
    expect(slow.answered).toBe(5_000);
    expect(bytes).toBeGreaterThan(4_000 * 60_000);
    socket.destroy();
    await httpServer.close();
  });

  test("a long pipelined body sent in chunks is read completely", async () => {
    const held = new Lane();
    const { promise, resolve } = Promise.withResolvers<void>();
    held.wait = promise;
    const socket = new HandSocket();
    const keyLane = new KeyLane(
      { emit: () => true },
      {
        handler: held,
        letsIn: () => true,
        deadlines: new ConnectionDeadlines({ headersMs: 60_000, idleMs: 60_000, bodyMs: 60_000 }),
        waiting: new WaitingAnswers(),
        answered: () => {},
      },
    );
    keyLane.emit("connection", socket);
    const body = "b".repeat(60_000);
    const ahead = put(body);
    await socket.receives(get());
    await socket.receives(ahead.slice(0, 30_000));
    expect([held.answered, socket.isPaused()]).toEqual([1, true]);
    resolve();
    await socket.receives(ahead.slice(30_000));
    expect(essence(socket.taken).understood.at(-1)).toBe(
      understood("PUT", "/api/v1/kv/a", "localhost", body),
    );
    socket.destroy();
  });

  test("a disconnect before the response is detected, and leaks nothing", async () => {
    const waiting = new Lane();
    const { promise, resolve } = Promise.withResolvers<void>();
    waiting.wait = promise;
    const httpServer = await run({ keys: waiting });
    const socket = await httpServer.connect();
    socket.write(get() + get());
    while (waiting.answered === 0) await new Promise((next) => setTimeout(next, 5));
    socket.destroy();
    for (let waited = 0; waiting.left === 0 && waited < 200; waited++)
      await new Promise((next) => setTimeout(next, 10));
    expect(waiting.left).toBe(1);
    resolve();
    await new Promise((next) => setTimeout(next, 20));
    expect(waiting.answered).toBe(1);
    await httpServer.close();
  });
});

describe("request heads", () => {
  test("values are trimmed only of tabs and spaces, however many", async () => {
    const value = `a${" \t".repeat(100_000)}b\xa0`;
    // A regular expression for this needed twenty seconds.
    const fields = await withinDeadline(2_000, () => readFields(`Host:\t x \t\r\nX-Wide: ${value} \r\n`));
    expect(fields?.headers).toEqual({ host: "x", "x-wide": value });
  });

  test("are parsed, or left to the full server", () => {
    const read = (text: string) => readHead(Buffer.from(text, "latin1"), undefined);
    expect(read("GET /x HT")).toBe("incomplete");
    expect(read(`GET /x HTTP/1.1\r\nA: ${"a".repeat(headBytesMax)}`)).toBe("unusual");
    expect(read("GET /x HTTP/1.1\r\n\r\n")).toBe("unusual");
    expect(read("GET /x HTTP/1.1\r\nHost:  a b \t\r\n\r\nrest")).toMatchObject({ target: "/x", end: 33 });
    expect(readFields("Host: a\r\nContent-Length: 010\r\n")).toBeUndefined();
    expect(readFields("Host: a\r\nhost: a\r\n")).toBeUndefined();
    expect(readFields("Host: a\r\n__proto__: b\r\n")?.headers.host).toBe("a");
  });
});

describe("answers", () => {
  test("state their length, and contain no injected line breaks", () => {
    const text = (answer: Parameters<typeof answerBytes>[0]): string =>
      answerBytes(answer, false).toString("utf8");
    expect(text({ status: 200, headers: { a: "b" }, body: "ä" })).toMatch(
      /^HTTP\/1\.1 200 OK\r\na: b\r\ndate: .*GMT\r\nconnection: keep-alive\r\ncontent-length: 2\r\n\r\nä$/,
    );
    expect(text({ status: 304, headers: {} })).not.toContain("content-length");
    expect(() => answerBytes({ status: 200, headers: { a: "b\r\nc: d" } }, false)).toThrow("control");
  });
});

/** A gRPC proxy on loopback that records the methods that pass through it, and that can be cut. */
import { once } from "node:events";
import {
  connect,
  createServer,
  type Http2Session,
  type IncomingHttpHeaders,
  type ServerHttp2Stream,
} from "node:http2";
import type { AddressInfo } from "node:net";

export class RecordingProxy {
  readonly methods: string[] = [];
  readonly #server = createServer();
  readonly #sessions = new Set<Http2Session>();
  #isCut = false;

  /** New connections go to `target`. */
  private constructor(public target: string) {}

  static async start(target: string): Promise<RecordingProxy> {
    const proxy = new RecordingProxy(target);
    proxy.#server.on("session", (session) => {
      session.on("error", () => {});
      if (proxy.#isCut) return session.destroy();
      const upstream = connect(proxy.target);
      proxy.#sessions.add(session);
      for (const event of ["error", "close", "goaway"]) upstream.on(event, () => session.destroy());
      session.on("close", () => upstream.destroy());
      session.on("stream", (stream, headers) => {
        proxy.methods.push(headers[":path"]!.split("/").at(-1)!);
        if (!upstream.destroyed) forward(stream, headers, upstream);
      });
    });
    await once(proxy.#server.listen(0, "127.0.0.1"), "listening");
    return proxy;
  }

  get url(): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  get snapshots(): number {
    return this.methods.filter((method) => method === "Snapshot").length;
  }

  cut(): void {
    this.#isCut = true;
    for (const session of this.#sessions) session.destroy();
    this.#sessions.clear();
  }

  reconnect(): void {
    this.#isCut = false;
  }

  [Symbol.dispose](): void {
    this.cut();
    this.#server.close();
  }
}

function forward(
  stream: ServerHttp2Stream,
  headers: IncomingHttpHeaders,
  upstream: ReturnType<typeof connect>,
): void {
  const request = upstream.request(headers);
  let trailers: IncomingHttpHeaders = {};
  stream.on("error", () => {}).on("close", () => request.destroy());
  stream.on("wantTrailers", () => stream.sendTrailers(trailers));
  request.on("error", () => stream.destroy()).on("trailers", (received) => (trailers = received));
  request.on("response", (response) => {
    if (stream.destroyed) return;
    // An error without a message has its status in the headers.
    if ("grpc-status" in response) return stream.respond(response, { endStream: true });
    stream.respond(response, { waitForTrailers: true });
    request.pipe(stream);
  });
  stream.pipe(request);
}

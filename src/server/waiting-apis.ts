/**
 * Answers on the client and metrics ports while no member is running. That happens in managed mode, and while the
 * server waits for the master key.
 */
import { randomUUID } from "node:crypto";
import type { Duplex } from "node:stream";
import { GrpcCode, notServingText, StoreError } from "../base/errors";
import type { ServerOptions } from "../config/server-options";
import { type PublicWait, waitingAnswer } from "../console/waiting-page";
import { Catalogue } from "../metrics/catalogue";
import { exportSamples } from "../metrics/component-metrics";
import { settingsOf } from "../metrics/measures";
import { collectProcess } from "../metrics/process";
import { OutputBudget } from "../proto/http2/output";
import { type Deployment, deploymentOf, inTermsOf } from "../service/deployment/advice";
import { encodeGrpcMessage } from "../transport/grpc/metadata";
import { problemDocument, problemHeaders, problemOf } from "../api/http/problem";
import { Http2Session } from "../transport/http2/session";
import type { HttpServerLike } from "../transport/listener";
import type { SecretFile } from "../transport/peer/cluster-secret";
import { causeHeader, sealCause } from "../transport/peer/sealed-cause";
import {
  createSingleRequestServer,
  type PageAnswer,
  type PageRequest,
} from "../transport/peer/single-request";
import type { ServerPorts } from "./ports";
import { publicWaitOf, type WaitingState } from "./public-wait";

const starting: WaitingState = { reason: "starting", message: "the member is starting" };
/** Clients then connect again, perhaps to another member. It also bounds what an idle connection can hold. */
const sessionMs = 10_000;
const sessionLimits = { maxConcurrentStreams: 128, headerListBytesMax: 16 * 1024 };
const unsentBytesMax = 4 * 1024 ** 2;

export class WaitingApis {
  /** Undefined while the member starts. */
  waiting: WaitingState | undefined;
  readonly #ports: ServerPorts;
  readonly #secrets: readonly Uint8Array[];
  readonly #deployment: Deployment;
  readonly #sessions = new Set<Http2Session>();
  readonly #budget = new OutputBudget(unsentBytesMax);
  readonly #metrics = new Catalogue();

  constructor(ports: ServerPorts, options: ServerOptions, secrets?: SecretFile) {
    this.#secrets = secrets?.keys ?? [];
    this.#deployment = deploymentOf(settingsOf(options));
    this.#ports = ports;
    const metrics = this.#metrics;
    collectProcess(metrics);
    metrics.gauge("etcd_server_has_leader", "Whether a leader exists (1) or not (0).");
    exportSamples(metrics, "keelson_managed_waiting", () =>
      this.waiting === undefined ? [] : [{ labels: { reason: this.waiting.reason }, value: 1 }],
    );
  }

  /** Takes the new connections of all ports, until a member opens its own APIs. */
  open(): void {
    const { client, http, metrics } = this.#ports;
    const server = (hasMetrics: boolean): HttpServerLike =>
      createSingleRequestServer({ answer: (request) => this.#answer(request, hasMetrics), malformed() {} });
    client.open({
      grpc: { accept: (socket) => this.#accept(socket) },
      // etcd's client sends calls to every member that completes the HTTP/2 handshake, and does not retry a refused write.
      defersGrpc: () => this.waiting === undefined,
      http: server(true),
    });
    // This port may be open to clients without a certificate.
    http?.open({ http: server(false) });
    metrics?.open({ http: server(true) });
  }

  /** Makes connected gRPC clients connect again, to the member that serves now. */
  closeSessions(): void {
    for (const session of this.#sessions) end(session);
  }

  /** Every response is made from this, so that none can quote the cause. */
  #public(): PublicWait {
    return publicWaitOf(this.waiting ?? starting, this.#secrets.length > 0);
  }

  #sentence(): string {
    const { sentence, hint } = this.#public();
    return inTermsOf(this.#deployment, `${sentence}. ${hint}`);
  }

  #sealedCause(question: string | undefined): string | undefined {
    const cause = inTermsOf(this.#deployment, (this.waiting ?? starting).message);
    return question && sealCause(this.#secrets, question, cause);
  }

  async #consolePage(request: PageRequest): Promise<PageAnswer | undefined> {
    const answer = await waitingAnswer(request, this.#public(), this.#deployment);
    if (answer === undefined) return undefined;
    const { status, headers = {}, body } = answer;
    return {
      status,
      headers: Object.entries(headers),
      body: body instanceof Uint8Array ? body : Buffer.from(String(body)),
    };
  }

  #unavailable(): StoreError {
    return new StoreError(GrpcCode.unavailable, notServingText + this.#sentence());
  }

  #accept(socket: Duplex): void {
    const session = new Http2Session(socket, { ...sessionLimits, budget: this.#budget, failed() {} });
    const timer = setTimeout(() => end(session), sessionMs).unref();
    this.#sessions.add(session);
    session.start({
      request: (stream) => {
        const { code, message } = this.#unavailable();
        stream.refuse([
          [":status", "200"],
          ["content-type", "application/grpc"],
          ["grpc-status", String(code)],
          ["grpc-message", encodeGrpcMessage(message)],
        ]);
      },
      ping: () => true,
      wrote() {},
      closed: () => {
        clearTimeout(timer);
        this.#sessions.delete(session);
      },
    });
  }

  async #answer(request: PageRequest, hasMetrics: boolean): Promise<PageAnswer> {
    const { method, path } = request;
    const { reason } = this.#public();
    const check = reason === "master-key" ? "master_key" : "membership";
    const message = this.#sentence();
    const error = this.#unavailable();
    if (/^\/livez(?:\/|$)/.test(path)) return page(200, "ok\n");
    if (/^\/readyz(?:\/|$)/.test(path)) return page(503, `[-]${check} failed: ${reason}: ${message}\n`);
    if (path === "/health")
      return page(503, `${JSON.stringify({ health: "false", reason: `WAITING: ${message}` })}\n`);
    if (path === "/metrics" && hasMetrics)
      return page(200, await this.#metrics.text(), this.#metrics.contentType);
    if (/^\/v3(?:beta)?\//.test(path))
      return page(503, JSON.stringify({ code: error.code, message: error.message }), "application/json");
    if (!path.startsWith("/api/"))
      return (await this.#consolePage(request)) ?? page(503, `${error.message}\n`);
    const problem = problemOf(error);
    const body = JSON.stringify({
      ...problemDocument(problem, randomUUID(), method !== "GET" && method !== "HEAD"),
      sealedCause: this.#sealedCause(request.header(causeHeader)),
    });
    return {
      status: problem.status,
      headers: Object.entries(problemHeaders(problem)),
      body: Buffer.from(body),
    };
  }
}

function end(session: Http2Session): void {
  session.goAway();
  session.close();
}

function page(status: number, body: string, type = "text/plain; charset=utf-8"): PageAnswer {
  const headers = { "content-type": type, "x-content-type-options": "nosniff", "cache-control": "no-store" };
  return { status, headers: Object.entries(headers), body: Buffer.from(body) };
}

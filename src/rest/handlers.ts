/**
 * Connects the REST API to the HTTP listener. Requests for single keys take a
 * faster path than Node's HTTP server.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import { assert } from "../base/assert";
import type { Denial } from "../transport/http/access/browser-access";
import type { PathHandler } from "../transport/http/path-handler";
import type { WaitingAnswers } from "../transport/http/connection/waiting-answers";
import type { LaneHandler, LaneRequest } from "../transport/http1/key-lane";
import { type AdminAccess, visitorOf } from "../transport/http/access/admin-access";
import type { Caller } from "../api/caller";
import type { Answer } from "../api/http/answer";
import type { PlainRequest } from "../transport/http/plain-request";
import { NodeRequest, send, tooLarge } from "../transport/http/node-request";
import { Problem } from "../api/http/problem";
import { basePath } from "../api/paths";
import type { RateLimit } from "./rate-limit";
import type { RestApi } from "./rest";
import { rawTarget } from "../api/http/raw-target";
import type { LaneAnswer } from "../transport/http1/answer-bytes";

const denialKinds = { 403: "forbidden", 421: "misdirected" } as const;

/** Handles the requests that come from Node's HTTP server: REST, and the pages of the API explorer. */
export class HttpRestHandler implements PathHandler {
  constructor(
    readonly api: RestApi,
    readonly access: AdminAccess,
    readonly rate: RateLimit,
    readonly waiting: WaitingAnswers,
    /** Returns the file of the API explorer at this path. */
    readonly explorerPage: (path: string) => Answer | undefined,
  ) {}

  owns(target: string): boolean {
    const path = rawTarget(target)?.path;
    return (
      path !== undefined &&
      (path === basePath || path.startsWith(`${basePath}/`) || this.explorerPage(path) !== undefined)
    );
  }

  methodsOf(target: string): Promise<readonly string[]> {
    const isPage = this.explorerPage(rawTarget(target)?.path ?? "") !== undefined;
    return isPage ? Promise.resolve(["GET", "HEAD"]) : this.api.methodsOf(target);
  }

  async handle(message: IncomingMessage, response: ServerResponse): Promise<void> {
    const request = new NodeRequest(message, response);
    const answer = await this.#answer(request);
    await send(message, response, await unlessTooMuch(request, answer, this.api, this.waiting));
  }

  async reject(message: IncomingMessage, response: ServerResponse, denial: Denial): Promise<void> {
    const [detail = "", ...fix] = denial.text.split("\n").filter((line) => line !== "");
    const problem = new Problem(denialKinds[denial.status], detail, {
      fix: fix.join(" ").replace(/\s+/g, " "),
    });
    const answer = await this.api.ask(new NodeRequest(message, response), () => {
      throw problem;
    });
    await send(message, response, answer);
  }

  #answer(request: NodeRequest): Promise<Answer> | Answer {
    // The API explorer's files contain no store data, so anyone may read them. API requests made from the explorer are
    // checked like all others.
    const page = this.explorerPage(rawTarget(request.target)?.path ?? "");
    if (page !== undefined) return page;
    const visitor = visitorOf(request);
    const callerOf = () => {
      this.rate.count(visitor.remoteAddress);
      return this.access.callerOf(visitor);
    };
    return settled(
      this.api,
      this.access.needsUser ? this.access.settle(visitor) : undefined,
      request,
      callerOf,
    );
  }
}

/** The fast path for single-key requests whose body has fully arrived. It bypasses Node's HTTP server. */
export class KeyRequestHandler implements LaneHandler {
  constructor(
    readonly api: RestApi,
    readonly access: AdminAccess,
    readonly rate: RateLimit,
    readonly waiting: WaitingAnswers,
  ) {}

  takes(target: string): boolean {
    return target.startsWith(`${basePath}/kv/`) || target.startsWith(`${basePath}/kv64/`);
  }

  async answer(request: LaneRequest): Promise<LaneAnswer> {
    const { headers, body } = request;
    const plain: PlainRequest = {
      method: request.method,
      target: request.target,
      remote: request.remote,
      header: (name) => headers[name] as string | undefined,
      readBody: (bytesMax) => {
        if (body.length > bytesMax) throw tooLarge(bytesMax);
        return body;
      },
      onClose: (listener) => request.onClose(listener),
    };
    const callerOf = () => {
      const { remoteAddress, remote, socket } = request;
      this.rate.count(remoteAddress);
      const { needsUser, needsToken } = this.access;
      if (request.caller !== undefined && !needsUser) return request.caller;
      const caller = this.access.callerOf({ remoteAddress, httpVersion: "1.1", headers, remote, socket });
      // Cache only a caller without credentials, because a login can expire and the admin token can be replaced.
      if (!needsUser && !needsToken) request.admit(caller);
      return caller;
    };
    const waiting = this.access.needsUser ? this.access.settle(request) : undefined;
    const answer = await settled(this.api, waiting, plain, callerOf);
    const sent = unlessTooMuch(plain, answer, this.api, this.waiting);
    const { status, headers: answerHeaders, body: answerBody } = sent === answer ? answer : await sent;
    assert(typeof answerBody !== "function", "a single-key operation returned a stream");
    return { status, headers: answerHeaders, body: answerBody };
  }
}

/** Waits for the credential check `waiting`, if any, then passes the request to `api`. If the check fails, responds with its error. */
function settled(
  api: RestApi,
  waiting: Promise<void> | undefined,
  request: PlainRequest,
  callerOf: () => Caller,
): Promise<Answer> {
  if (waiting === undefined) return api.ask(request, callerOf);
  const sinceMs = performance.now();
  const ask = (identify: () => Caller) => api.ask(request, identify, performance.now() - sinceMs);
  return waiting.then(
    () => ask(callerOf),
    (error: unknown) =>
      ask(() => {
        throw error;
      }),
  );
}

/** Returns `answer`, or an error if it is large and too many responses are already buffered for slow clients. */
function unlessTooMuch(
  request: PlainRequest,
  answer: Answer,
  api: RestApi,
  waiting: WaitingAnswers,
): Promise<Answer> | Answer {
  const problem = waiting.refusalOf(request, answer);
  if (problem === undefined) return answer;
  return api.ask(request, () => {
    throw problem;
  });
}

/** The REST API at /api/v1: admission, limits, audit and errors around its operations. See README.md in this folder. */
import { ChurnMap } from "../base/churn-map";
import { InvariantError } from "../base/assert";
import { refuse, StoreError } from "../base/errors";
import { openRequestsMax, requestBytesMaxDefault } from "../base/limits";
import type { Logger } from "../base/log";
import { freezeMemberId, unfreezeAdvice } from "../base/domain/migration-freeze";
import { waitIn } from "../base/trace";
import { type AlarmMember, AlarmType } from "../proto/gen/etcd/rpc_pb";
import { Admission } from "../api/admission";
import type { HttpObserver, HttpTracer } from "../api/observer";
import { type Caller, nobody } from "../api/caller";
import type { Answer, BodyWriter, StreamedBody } from "../api/http/answer";
import { Exchange } from "./exchange";
import type { PlainRequest } from "../transport/http/plain-request";
import { holdUntilSent } from "../transport/http/request-memory";
import type { Operation } from "./operation";
import { operations } from "./operations/all";
import { keyPathAdvice } from "./path-advice";
import { Router } from "./router";
import { basePath } from "../api/paths";
import { Problem, problemDocument, problemHeaders, problemOf } from "../api/http/problem";
import { whileLoggedIn } from "../transport/http/access/while-logged-in";
import type { ApiServices } from "../service/services";
import type { Audit } from "../api/audit";
import { deniesAccess, requestEvent } from "../transport/http/access/audit-event";
import { pieceOf } from "./json-pieces";
import { ProblemShape } from "./schemas";

interface OpenCount {
  requests: number;
}

interface RestOptions {
  readonly services: ApiServices;
  readonly log: Logger;
  /** Decides which calls are served. Absent in tests of a single voter. */
  readonly admission?: Admission;
  readonly audit?: Audit;
  /** The active alarms, to tell a frozen cluster from a corrupt one. */
  readonly alarms?: () => readonly AlarmMember[];
  /** The size limit of a body, etcd's --max-request-bytes. */
  readonly requestBytesMax?: number;
  /** Prefix that makes request ids unique across processes. */
  readonly requestIdPrefix?: string;
  /** Called when an invariant is violated. The process must then exit. */
  readonly onFatal?: (error: Error) => void;
  /** Called when a request has ended, successfully or not. Not called for unknown paths and methods. */
  readonly answered?: HttpObserver;
  /** Set if distributed tracing is enabled. */
  readonly tracer?: HttpTracer | undefined;
}

/** The operations on a single key, by path prefix and HTTP method. They need no routing or body validation. */
const keyOperations = ["/kv/", "/kv64/"].map((prefix) => ({
  prefix: basePath + prefix,
  byMethod: new Map<string, Operation>(
    operations
      .filter(({ path }) => path === `${prefix}{key}`)
      .map((operation) => [operation.method, operation]),
  ),
}));

function keyOperationOf({ rawPath, method }: Exchange): Operation | undefined {
  for (const { prefix, byMethod } of keyOperations)
    if (rawPath.startsWith(prefix)) return byMethod.get(method);
  return undefined;
}

/** Names the right path if a request for a single key was rejected because it was meant for another operation. */
function withPathAdvice(problem: Problem, { line }: Exchange): Problem {
  if (problem.kind !== "empty-key" && problem.kind !== "bad-parameter") return problem;
  const fix = keyPathAdvice(operations, line);
  return fix === undefined
    ? problem
    : new Problem(problem.kind, problem.message, { ...problem.details, fix });
}

function onlyReads({ method }: PlainRequest): boolean {
  return method === "GET" || method === "HEAD";
}

const isRejection = (status: number): boolean => status === 401 || status === 403 || status === 429;

/** An operator who runs `keelson status` without a login must not change the status. */
function isMonitoring({ target }: PlainRequest): boolean {
  return target.startsWith(`${basePath}/overview`) || target.startsWith(`${basePath}/activity`);
}

function isOnlyFrozen(alarms: readonly AlarmMember[]): boolean {
  const corrupt = alarms.filter(({ alarm }) => alarm === AlarmType.CORRUPT);
  return corrupt.length === 1 && corrupt[0]!.memberID === freezeMemberId;
}

const auditedFields = [
  "name",
  "id",
  "member",
  "to",
  "peerUrls",
  "learner",
  "revision",
  "prefix",
  "size",
  "dryRun",
];

function isAudited({ audited, write, rules: { permission } }: Operation): boolean {
  return audited ?? (write !== "no" && ["root", "auth", "alarm"].includes(permission));
}

/** Counts the waits for a slow client in the stage "respond". */
function withTracedWaits(writer: BodyWriter, exchange: Exchange): BodyWriter {
  return {
    write: (piece) => writer.write(piece),
    drained: () => waitIn("respond", exchange, writer.drained()),
    get over() {
      return writer.over;
    },
  };
}

export class RestApi {
  readonly #router: Router;
  readonly #admission: Admission;
  /** The open requests, each with the count that it belongs to. */
  readonly #open = new ChurnMap<Exchange, OpenCount>();
  readonly #ordinary: OpenCount = { requests: 0 };
  /** Watches and waits for locks have limits of their own, so that they cannot block a read or a lock's renewal. */
  readonly #endless = new Map<Operation, OpenCount>();
  #requests = 0;
  #stopping = false;

  constructor(private readonly options: RestOptions) {
    this.#admission = options.admission ?? new Admission();
    this.#router = new Router(operations, {
      read: (operation, exchange) => this.#read(operation, exchange),
      handle: (operation, exchange) => this.#answer(operation, exchange),
      refuse: (exchange, error) => this.#refusal(exchange, error),
    });
  }

  /** Returns the OpenAPI document as JSON text. */
  document(): Promise<string> {
    return this.#router.document();
  }

  /**
   * Handles a request whose path begins with {@link basePath}. The returned promise never rejects. The callback
   * `callerOf` identifies the caller, and must throw to deny access. `loginMs` is how long the request has already
   * waited for the verification of its credentials.
   */
  async ask(plain: PlainRequest, callerOf: () => Caller = () => nobody, loginMs = 0): Promise<Answer> {
    const exchange = new Exchange(plain, this.#requestId(plain), loginMs);
    // A request without a client is one that this process makes for itself.
    if (plain.remote !== undefined)
      this.options.tracer?.started(exchange.trace, {
        traceparent: plain.header("traceparent"),
        tracestate: plain.header("tracestate"),
      });
    let answer: Answer;
    try {
      exchange.caller = callerOf();
      const keyOperation = keyOperationOf(exchange);
      if (keyOperation === undefined) answer = await this.#router.answer(exchange);
      else {
        await this.#read(keyOperation, exchange);
        answer = await this.#answer(keyOperation, exchange);
      }
    } catch (error) {
      answer = this.#refusal(exchange, error);
    }
    holdUntilSent(exchange.memory, plain, answer);
    if (!exchange.streaming) {
      this.#close(exchange);
      this.#observe(exchange, answer);
    }
    // The span of a watch ends as soon as the watch is established.
    if (!exchange.streaming || exchange.operation?.endless === true) this.#endSpan(exchange, answer.status);
    return { ...answer, headers: { ...answer.headers, "x-request-id": exchange.requestId } };
  }

  #observe(exchange: Exchange, { body, status }: Answer): void {
    const { operation, trace, problem, plain } = exchange;
    // Callers are identified before routing, so a request that is rejected there has no operation.
    const name = operation?.id ?? (isRejection(status) && !isMonitoring(plain) ? "rejected" : undefined);
    if (name === undefined) return;
    if (typeof body !== "function") exchange.answerBytes = body?.length ?? 0;
    // Failed logins are delayed on purpose, so they are not timed.
    const isTimed = operation !== undefined && operation.endless !== true;
    const durationMs = isTimed ? performance.now() - trace.startedAtMs : undefined;
    const failure = problem && {
      cause: problem.details.cause,
      hasCredentials: plain.header("authorization") !== undefined,
    };
    this.options.answered?.(name, exchange, durationMs, status, failure);
  }

  #endSpan(exchange: Exchange, status: number): void {
    if (exchange.trace.sample === undefined) return;
    const operation = exchange.operation ?? this.#router.operationOf(exchange.method, exchange.rawPath);
    const route = operation && basePath + operation.path;
    const { plain, loginMs } = exchange;
    this.options.tracer?.answered(exchange, { method: plain.method, route, status, loginMs });
  }

  #requestId(plain: PlainRequest): string {
    const given = plain.header("x-request-id");
    if (given !== undefined && /^[\w.:-]{1,64}$/.test(given)) return given;
    return `${this.options.requestIdPrefix ?? "r"}-${(++this.#requests).toString(36)}`;
  }

  /** Returns the methods that a path accepts, for the Allow header. Empty if the path does not exist. */
  async methodsOf(target: string): Promise<readonly string[]> {
    const nothing = { header: () => undefined, readBody: () => new Uint8Array(0), onClose() {} };
    const { headers } = await this.ask({ method: "OPTIONS", target, ...nothing });
    return headers["allow"]?.split(", ") ?? [];
  }

  /** Admits a request and reads its input. */
  #read(operation: Operation, exchange: Exchange): Promise<void> {
    exchange.operation = operation;
    this.#admit(operation, exchange);
    const count =
      operation.endless === true ? this.#endless.getOrInsert(operation, { requests: 0 }) : this.#ordinary;
    if (count.requests >= openRequestsMax) {
      throw new Problem("too-many-requests", "Too many concurrent requests.", {
        fix: "Retry later, or use another member. Instead of many keys, watch their prefix.",
      });
    }
    count.requests++;
    this.#open.set(exchange, count);
    const { requestBytesMax = requestBytesMaxDefault, services } = this.options;
    return exchange.read(operation, requestBytesMax, services);
  }

  #close(exchange: Exchange): void {
    const count = this.#open.get(exchange);
    if (count === undefined) return;
    count.requests--;
    this.#open.delete(exchange);
  }

  #admit(operation: Operation, exchange: Exchange): void {
    if (this.#stopping) throw new Problem("unavailable", "The server is shutting down.");
    this.#admission.admit(operation.rules, exchange.caller, exchange.isSerializable(operation));
  }

  async #answer(operation: Operation, exchange: Exchange): Promise<Answer> {
    // The request may have waited for its memory, and permissions may have changed meanwhile.
    if (exchange.memory !== undefined) this.#admit(operation, exchange);
    if (operation.rules.permission === "root") await this.#confirm(operation, exchange);
    const answer = await operation.handle(exchange, this.options.services);
    if (isAudited(operation)) this.#report(exchange);
    if (typeof answer.body !== "function") return answer;
    if (exchange.plain.method === "HEAD") {
      // A HEAD request gets no body, so the work that would produce it is canceled.
      exchange.cancel();
      return { status: answer.status, headers: answer.headers };
    }
    exchange.streaming = true;
    return { ...answer, body: this.#counted(answer.body, answer.status, exchange, operation) };
  }

  async #confirm(
    { rules, write, audited, worksWithoutQuorum }: Operation,
    exchange: Exchange,
  ): Promise<void> {
    // Of the reads, only downloads of the store's data are confirmed.
    if (write === "no" && audited !== true) return;
    const withoutQuorum =
      typeof worksWithoutQuorum === "object"
        ? Object(exchange[worksWithoutQuorum.dryRunIn]).dryRun === true
        : worksWithoutQuorum;
    await this.#admission.confirm(rules, exchange, write === "no" || withoutQuorum);
    if (exchange.gone) throw refuse("canceled");
  }

  /** Wraps a streamed body, so that its request counts as open until it ends. */
  #counted(body: StreamedBody, status: number, exchange: Exchange, operation: Operation): StreamedBody {
    const releaseToken = exchange.caller.holdToken?.();
    let ended = false;
    const end = (): void => {
      if (ended) return;
      ended = true;
      this.options.answered?.(operation.id, exchange, undefined, status);
      if (operation.endless !== true) this.#endSpan(exchange, status);
      releaseToken?.();
      this.#close(exchange);
    };
    exchange.plain.onClose(end);
    const check = () => this.#admission.checkAgain(operation.rules, exchange.caller);
    return async (writer) => {
      try {
        // An endless stream is a watch, which the watch service ends.
        await body(
          operation.endless === true ? writer : whileLoggedIn(withTracedWaits(writer, exchange), check),
        );
      } catch (error) {
        // The client only sees a broken connection, so the error is logged.
        if (!(error instanceof StoreError || error instanceof Problem))
          this.#unexpected(error, operation, exchange.requestId);
        throw error;
      } finally {
        end();
      }
    };
  }

  #report({ plain, caller, trace, body, operation, rawPath }: Exchange, problem?: Problem): void {
    const asked = operation ?? this.#router.operationOf(plain.method, rawPath);
    const route = asked && { path: basePath + asked.path, title: asked.summary };
    const event = requestEvent(plain, route, problem);
    // Audit only the body fields in `auditedFields`, which cannot hold a secret.
    const fields = [...(operation?.auditedFields ?? auditedFields)];
    // The list of fields does not apply to a body that is a bare string or an array, which may be a misplaced password.
    const isObject = typeof body === "object" && !Array.isArray(body) && !(body instanceof Uint8Array);
    // In an invalid request, a secret may be in any field, as in the user name "alice:password".
    const shown = isObject && problem?.status !== 400 ? JSON.stringify(body, fields) : undefined;
    const detail = [event.detail, shown === "{}" ? "" : shown].join(" ").trim();
    this.options.audit?.record({ caller, remote: plain.remote, trace }, { ...event, detail });
  }

  #refusal(exchange: Exchange, error: unknown): Answer {
    const { plain, operation, requestId } = exchange;
    let problem: Problem;
    if (error instanceof Problem) problem = error;
    else if (error instanceof StoreError) problem = problemOf(error);
    else {
      this.#unexpected(error, operation, requestId);
      problem = new Problem("internal", "Internal server error.");
    }
    if (problem.kind === "compacted" && problem.details.more?.oldestRevision === undefined) {
      const oldestRevision = String(Math.max(1, this.options.services.store.compactedRevision));
      problem = new Problem("compacted", problem.message, { ...problem.details, more: { oldestRevision } });
    }
    if (problem.kind === "corrupt" && isOnlyFrozen(this.options.alarms?.() ?? [])) {
      const fix = `The data is intact: the cluster is frozen by a migration. ${unfreezeAdvice}`;
      problem = new Problem("corrupt", problem.message, { ...problem.details, fix });
    }
    if (operation?.tail !== undefined) problem = withPathAdvice(problem, exchange);
    exchange.problem = problem;
    if (deniesAccess(problem) || (operation !== undefined && isAudited(operation)))
      this.#report(exchange, problem);
    // If the request was refused before routing, its HTTP method decides whether it counts as a write.
    const writes = operation === undefined ? !onlyReads(plain) : operation.write !== "no";
    const document = problemDocument(problem, requestId, writes);
    return {
      status: problem.status,
      headers: problemHeaders(problem),
      body: `${pieceOf(ProblemShape, document)}\n`,
    };
  }

  #unexpected(error: unknown, operation: Operation | undefined, requestId: string): void {
    const unexpected = error instanceof Error ? error : new Error(String(error));
    this.options.log.error("a REST request failed unexpectedly", {
      operation: operation?.id,
      requestId,
      error: unexpected,
    });
    if (unexpected instanceof InvariantError) this.options.onFatal?.(unexpected);
  }

  /** Cancels streams and refuses new requests. Resolves when no request is open. */
  async stop(): Promise<void> {
    this.#stopping = true;
    for (const [exchange] of this.#open)
      if (exchange.streaming || exchange.operation?.endless === true) exchange.cancel();
    while (this.#open.size > 0) await new Promise((resolve) => setTimeout(resolve, 10));
  }
}

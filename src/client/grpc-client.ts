/**
 * A typed client of etcd's gRPC API, used by Keelson's command-line tools. It supports several endpoints, streams, TLS
 * and login. `retry-rules.ts` decides when a request is sent again.
 */
import { tokenCharactersMax } from "../base/limits";
import { GrpcCode, StoreError } from "../base/errors";
import { methodLayouts } from "../proto/gen/etcd/layouts";
import { encodeMessage } from "../proto/layout-codec";
import { dial, type Dialed, type DialOptions, Unreachable, withoutEndpoint } from "./dial";
import type { Metadata } from "./http2/request-headers";
import { Responses } from "./responses";
import { progressBytesMin } from "./stalls";
import { flagName } from "./flag-names";
import { type MethodName, type RequestOf, type ResponseOf, sendsFurtherRequests } from "./methods";
import { isRepeatable, maySendAgain, needsNewLogin, retryDelayMs, wasRefused } from "./retry-rules";

export { type MethodName, type RequestOf, type ResponseOf, Unreachable, wasRefused, withoutEndpoint };

export interface Login {
  readonly name: string;
  readonly password: string;
}

export interface ClientOptions extends DialOptions {
  /** URLs (http, https, unix, unixs), tried in this order. */
  readonly endpoints: readonly string[];
  readonly login?: Login | undefined;
  /** Returns the content of `--token-file`. A JWT takes precedence over `login`. Only a standby accepts the admin token in an RPC. */
  readonly token?: (() => string) | undefined;
  /** If set, a call is retried until its timeout, as in etcdctl. Otherwise each endpoint is tried once. */
  readonly waitsForServer?: boolean;
  readonly requestBytesMax?: number;
  readonly responseBytesMax?: number;
  /** Called when an endpoint cannot be reached, once for each distinct cause. */
  readonly onProblem?: (endpoint: string, cause: string) => void;
}

export interface CallOptions {
  /** The timeout for connecting and receiving the first response. If unset, there is no timeout. */
  readonly timeoutMs?: number | undefined;
  /** If set, `timeoutMs` limits only the time to reach a server, not the wait for its response. */
  readonly waitsForAnswer?: boolean;
  /**
   * If set, the timeout starts again as long as data keeps arriving for any call of this client. On a slow link, a
   * response may be large, or be queued behind a large one.
   */
  readonly waitsWhileReceiving?: boolean;
  /** Aborting this signal makes the call fail with `signal.reason`. */
  readonly signal?: AbortSignal | undefined;
  readonly metadata?: Metadata;
  /** If set, the call fails when the member has no leader, or loses its leader during the call. */
  readonly requiresLeader?: boolean;
  /**
   * If set, {@link GrpcClient.stream} does not wait for the whole of a large response. It yields partial messages as
   * the bytes arrive.
   */
  readonly inParts?: boolean;
}

export interface ClientStream<Name extends MethodName> extends AsyncIterable<ResponseOf<Name>> {
  /** This includes the bytes of a response that is not complete yet. */
  readonly receivedBytes: number;
  /** With `inParts`: whether further parts of the same response follow the part that was yielded last. */
  readonly isWithinResponse: boolean;
  send(request: RequestOf<Name>): void;
  /** Cancels the call, so that iteration ends without an error. Breaking out of `for await` also cancels it. */
  cancel(): void;
}

const timerLongestMs = 2 ** 31 - 1;

/** Some providers put white space after the "{" of the header, so their tokens do not begin with "eyJ". */
export function isJwt(token: string): boolean {
  return /^e[wy][\w-]*\.[\w-]+\.[\w-]*$/.test(token);
}

function metadataOf({ metadata, requiresLeader }: CallOptions, token: string): Metadata {
  return { ...metadata, ...(token !== "" && { token }), ...(requiresLeader && { hasleader: "true" }) };
}

interface PendingCall<Name extends MethodName> {
  readonly name: Name;
  readonly request: Buffer;
  readonly options: CallOptions;
  readonly isUnary: boolean;
}

/** State shared by all retries of one call. */
interface Attempts {
  responses?: Pick<Responses<unknown>, "stop"> | undefined;
  lastError?: unknown;
  isOver: boolean;
}

export class GrpcClient {
  /** The endpoint of the last connection. */
  endpoint: string | undefined;
  #order: readonly string[];
  #dialed: Dialed | undefined;
  #dialing: Promise<Dialed | undefined> | undefined;
  #token: Promise<string> | undefined;
  readonly #problems = new Map<string, { readonly cause: string; readonly retryUntilMs: number }>();
  readonly #singles = new Map<string, GrpcClient>();
  #closed = false;
  #receivedBytes = 0;

  /** Does not connect yet. The first RPC opens the connection. */
  constructor(readonly options: ClientOptions) {
    this.#order = options.endpoints;
  }

  /** A client with the same options that uses only `endpoint`. Closing the parent client closes it too. */
  at(endpoint: string): GrpcClient {
    return this.#singles.getOrInsertComputed(
      endpoint,
      () => new GrpcClient({ ...this.options, endpoints: [endpoint] }),
    );
  }

  close(): void {
    this.#closed = true;
    this.#dialed?.connection.close();
    for (const single of this.#singles.values()) single.close();
  }

  /** Rejects with the server's status as a `StoreError`, or with {@link Unreachable}. */
  async call<Name extends MethodName>(
    name: Name,
    request: RequestOf<Name>,
    options: CallOptions = {},
  ): Promise<ResponseOf<Name>> {
    return (await this.#begin(name, request, options, true)).first;
  }

  /** Resolves when the first response has arrived. Errors after that are thrown by `for await`. */
  async stream<Name extends MethodName>(
    name: Name,
    request: RequestOf<Name>,
    options: CallOptions = {},
  ): Promise<ClientStream<Name>> {
    const { first, responses } = await this.#begin(name, request, options, false);
    const { signal } = options;
    const abort = () => responses.stop(signal?.reason);
    if (signal?.aborted) abort();
    signal?.addEventListener("abort", abort);
    return {
      get receivedBytes() {
        return responses.receivedBytes;
      },
      get isWithinResponse() {
        return responses.isWithinResponse;
      },
      send: (next) => responses.stream?.send(this.#encode(name, next)),
      cancel: () => responses.stop(),
      async *[Symbol.asyncIterator]() {
        try {
          for (let one: ResponseOf<Name> | undefined = first; one !== undefined; one = await responses.next())
            yield one;
        } finally {
          signal?.removeEventListener("abort", abort);
          responses.stop();
        }
      },
    };
  }

  /**
   * Gets a new auth token. This happens automatically when a call fails with an expired token. A watch reports an
   * expired token in a normal response instead, so code that watches must call `logIn` itself.
   */
  async logIn(options: CallOptions = {}): Promise<void> {
    this.#token = undefined;
    await this.#tokenFor(options);
  }

  #tokenFor({ timeoutMs, signal }: CallOptions): Promise<string> | string {
    const { login, tls } = this.options;
    const given = this.options.token?.();
    if (given !== undefined && isJwt(given)) {
      if (given.length <= tokenCharactersMax) return given;
      // A server closes the connection if the headers are too large, which would look like an outage.
      throw new Error(
        `the token in ${flagName("token-file", this.options.flagNames)} exceeds the limit of 16 KiB; configure the identity provider to include fewer groups or claims`,
      );
    }
    // A server ignores the certificate of a call that has a token.
    if (login === undefined) return (tls?.certFile ?? tls?.secrets) === undefined ? (given ?? "") : "";
    return (this.#token ??= this.call("authenticate", login, { timeoutMs, signal }).then(
      ({ token }) => token,
      (error: unknown) => {
        if (wasRefused(error, "authNotEnabled")) return "";
        this.#token = undefined;
        throw error;
      },
    ));
  }

  #encode(name: MethodName, request: object): Buffer {
    const bytes = encodeMessage(methodLayouts[name]!.split(" ")[1]!, request);
    const { requestBytesMax = Infinity } = this.options;
    if (bytes.length <= requestBytesMax) return bytes;
    throw new StoreError(
      GrpcCode.resourceExhausted,
      `trying to send message larger than max (${bytes.length} vs. ${requestBytesMax})`,
    );
  }

  /** Starts a call and waits for its first response. Retries until the timeout, if a retry is safe. */
  async #begin<Name extends MethodName>(name: Name, request: object, options: CallOptions, isUnary: boolean) {
    const { timeoutMs, signal } = options;
    signal?.throwIfAborted();
    const attempts: Attempts = { isOver: false };
    if (timeoutMs !== undefined && timeoutMs <= 0) throw this.#late(name, attempts);
    const { promise: ended, reject } = Promise.withResolvers<never>();
    const end = (error: unknown) => {
      attempts.isOver = true;
      reject(error);
      attempts.responses?.stop(error);
    };
    const abort = () => end(signal?.reason);
    let receivedBytes = this.#receivedBytes;
    const expire = () => {
      const isReceiving = this.#receivedBytes >= receivedBytes + progressBytesMin;
      receivedBytes = this.#receivedBytes;
      if (options.waitsWhileReceiving && isReceiving) return;
      if (!options.waitsForAnswer || attempts.responses === undefined) end(this.#late(name, attempts));
    };
    const timer =
      timeoutMs === undefined ? undefined : setInterval(expire, Math.min(timeoutMs, timerLongestMs));
    signal?.addEventListener("abort", abort);
    try {
      return await Promise.race([
        ended,
        this.#attempt({ name, request: this.#encode(name, request), options, isUnary }, attempts),
      ]);
    } finally {
      clearInterval(timer);
      signal?.removeEventListener("abort", abort);
    }
  }

  #late(name: MethodName, { responses, lastError }: Attempts): unknown {
    if (responses !== undefined) {
      this.#preferOthers(this.endpoint!);
      return this.#lost(name, this.endpoint!, "request timed out", GrpcCode.deadlineExceeded);
    }
    if (lastError instanceof StoreError && !(lastError instanceof Unreachable)) return lastError;
    return this.#unreachable(GrpcCode.deadlineExceeded);
  }

  #lost(name: MethodName, endpoint: string, reason: string, code?: GrpcCode): Unreachable {
    const doubt = isRepeatable(name) ? "" : "; the request may still take effect";
    return new Unreachable([{ endpoint, reason: reason + doubt }], false, code);
  }

  #unreachable(code?: GrpcCode): Unreachable {
    const failures = this.options.endpoints.map((endpoint) => ({
      endpoint,
      reason: this.#problems.get(endpoint)?.cause ?? "request timed out",
    }));
    return new Unreachable(failures.length > 0 ? failures : "no endpoints are configured", true, code);
  }

  /** Sends the request until it has a response, or until a rule of `retry-rules.ts` forbids another attempt. */
  async #attempt<Name extends MethodName>(call: PendingCall<Name>, attempts: Attempts) {
    const { name, options } = call;
    let logins = 0;
    for (let failures = 0; ; failures++) {
      const token = name === "authenticate" ? "" : await this.#tokenFor(options);
      const dialed = await this.#connect();
      try {
        if (dialed === undefined || attempts.isOver) throw this.#unreachable();
        return await this.#send(call, dialed, token, attempts);
      } catch (error) {
        attempts.responses?.stop();
        attempts.responses = undefined;
        attempts.lastError = error;
        if (attempts.isOver || this.#closed) throw error;
        if (this.options.login !== undefined && needsNewLogin(error, logins)) {
          logins++;
          this.#token = undefined;
          continue;
        }
        if (!this.#mayRetry(name, error, dialed, failures)) throw error;
        if (dialed !== undefined) this.#preferOthers(dialed.endpoint);
        await Bun.sleep(retryDelayMs(failures));
        if (attempts.isOver) throw error;
      }
    }
  }

  /** Sends the request once, and waits for its first response. */
  async #send<Name extends MethodName>(
    { name, request, options, isUnary }: PendingCall<Name>,
    { endpoint, connection }: Dialed,
    token: string,
    attempts: Attempts,
  ) {
    const [path = "", , typeName = ""] = methodLayouts[name]!.split(" ");
    const lost = (reason: string) => this.#lost(name, endpoint, reason);
    const responses = new Responses<ResponseOf<Name>>({
      typeName,
      bytesMax: this.options.responseBytesMax ?? 2 ** 31 - 1,
      inParts: options.inParts ?? false,
      lost,
      received: (bytes) => void (this.#receivedBytes += bytes),
    });
    const stream = await connection
      .openStream(path, responses, metadataOf(options, token))
      .catch(() => undefined);
    if (attempts.isOver) stream?.cancel();
    if (stream === undefined || attempts.isOver) throw this.#unreachable();
    responses.stream = stream;
    attempts.responses = responses;
    stream.send(request);
    if (!sendsFurtherRequests(name)) stream.finish();
    const first = await responses.next();
    if (first === undefined) throw lost("the response is empty");
    // The gRPC status arrives after the response.
    if (isUnary) await responses.next();
    return { first, responses };
  }

  /** `dialed` is undefined if no endpoint could be reached. */
  #mayRetry(name: MethodName, error: unknown, dialed: Dialed | undefined, failures: number): boolean {
    const { waitsForServer = false, endpoints } = this.options;
    if (dialed === undefined) return waitsForServer && endpoints.some((one) => this.#mayRecover(one));
    return maySendAgain(name, error, { waitsForServer, hasUntriedEndpoint: failures + 1 < endpoints.length });
  }

  /** False once connecting has failed for longer than its cause usually lasts. */
  #mayRecover(endpoint: string): boolean {
    const problem = this.#problems.get(endpoint);
    return problem === undefined || performance.now() < problem.retryUntilMs;
  }

  /** Moves `endpoint` to the end of the dial order. Calls already running on it may finish. */
  #preferOthers(endpoint: string): void {
    if (this.#order.length < 2) return;
    this.#order = [...this.#order.filter((one) => one !== endpoint), endpoint];
    if (this.#dialed?.endpoint === endpoint) this.#dialed.connection.retire();
  }

  async #connect(): Promise<Dialed | undefined> {
    if (this.#closed) return undefined;
    if (this.#dialed?.connection.isUsable) return this.#dialed;
    this.#dialed?.connection.retire();
    const note = (endpoint: string, cause: string, retryMs: number) => {
      if (this.#problems.get(endpoint)?.cause === cause) return;
      this.options.onProblem?.(endpoint, cause);
      this.#problems.set(endpoint, { cause, retryUntilMs: performance.now() + retryMs });
    };
    return (this.#dialing ??= dial(this.#order, this.options, note).then((dialed) => {
      this.#dialing = undefined;
      this.#dialed = dialed;
      if (dialed === undefined) return undefined;
      this.endpoint = dialed.endpoint;
      this.#problems.delete(dialed.endpoint);
      if (this.#closed) dialed.connection.close();
      return dialed;
    }));
  }
}

/** A client of Keelson's REST API, used by the command-line tools. */
import { parseJsonObject } from "../base/text/json-object";
import { connectionProblem } from "./connection-problem";
import { fetchMember, fetchServer } from "./direct-fetch";
import { refusalOfPlainHttp } from "./plain-probe";
import type { ClientTls } from "./tls";

export interface RestOptions {
  /** The value of the Authorization header. A function is called for each request. */
  readonly authorization: string | (() => string) | undefined;
  readonly tls: ClientTls | undefined;
  /** Timeout for one {@link RestClient.request}, including its response body. */
  readonly timeoutMs: number;
  /** Whether the user chose `timeoutMs`. It then applies to slow operations too. */
  readonly isTimeoutFixed?: boolean;
  /** Aborts all requests. */
  readonly signal?: AbortSignal;
  /** Ignores `http_proxy` and `https_proxy`, as gRPC connections do. */
  readonly bypassesProxy?: boolean;
  readonly redirect?: "follow" | "manual";
}

export interface RequestExtras {
  readonly headers?: Readonly<Record<string, string>>;
  /** A lower bound for the timeout of this request, for operations that are expected to be slow. */
  readonly timeoutMinMs?: number;
}

export interface RestResponse<Body> {
  readonly status: number;
  readonly text: string;
  /** The body of a successful response. Undefined if the request failed or the body is not a JSON object. */
  readonly body: Body | undefined;
  /** The body of an error response. Undefined if the request succeeded or the body is not a JSON object. */
  readonly problem: Problem | undefined;
}

/** Problem details (RFC 9457). The fields are not validated, because the server may not be Keelson. */
export interface Problem {
  readonly type?: unknown;
  readonly detail?: unknown;
  readonly fix?: unknown;
  readonly reason?: unknown;
  readonly outcome?: unknown;
  readonly sealedCause?: unknown;
  readonly etcd?: { readonly message?: unknown } | null;
}

/** No complete response arrived. The request may still take effect. */
export class RestUnreachable extends Error {
  override readonly name = "RestUnreachable";
  readonly reason: string;

  constructor(
    endpoint: string,
    cause: unknown,
    /** Whether the request timed out or `RestOptions.signal` ended it. */
    readonly wasAborted: boolean,
  ) {
    const reason = connectionProblem(cause, endpoint);
    super(`${endpoint} cannot be reached: ${reason}`, { cause });
    this.reason = reason;
  }

  /** False if the request certainly did not reach the server. */
  get mayHaveArrived(): boolean {
    const code = (this.cause as NodeJS.ErrnoException | undefined)?.code;
    return !/^(?:ECONNREFUSED|ENOTFOUND|ENOENT)$/.test(String(code));
  }
}

/** Sends requests to one member. Paths are relative to `/api/v1`. */
export class RestClient {
  #servesPlainHttp = false;

  constructor(
    readonly endpoint: string,
    private readonly options: RestOptions,
  ) {}

  /** Resolves with any response, also with an error status. Rejects with {@link RestUnreachable}. */
  async request(
    method: string,
    path: string,
    /** Sent as JSON, except that bytes are sent unchanged. */
    content?: unknown,
    extras: RequestExtras = {},
  ): Promise<RestResponse<object>> {
    const { timeoutMs, isTimeoutFixed } = this.options;
    const timeout = AbortSignal.timeout(
      isTimeoutFixed ? timeoutMs : Math.max(timeoutMs, extras.timeoutMinMs ?? 0),
    );
    const signal = this.options.signal ? AbortSignal.any([timeout, this.options.signal]) : timeout;
    const isRaw = content instanceof Uint8Array;
    const type = isRaw ? "application/octet-stream" : "application/json";
    const headers = { ...(method !== "GET" && { "content-type": type }), ...extras.headers };
    const body = content === undefined ? {} : { body: isRaw ? content : JSON.stringify(content) };
    return this.#exchange(path, headers, { method, signal, ...body });
  }

  /** Streams `content` as the body of a POST request. There is no timeout, because an upload may take hours. */
  upload(path: string, content: AsyncIterable<Uint8Array>): Promise<RestResponse<object>> {
    const pieces = content[Symbol.asyncIterator]();
    const body = new ReadableStream<Uint8Array>({
      async pull(controller) {
        const next = await pieces.next();
        if (next.done === true) controller.close();
        else controller.enqueue(next.value);
      },
      cancel: async () => void (await pieces.return?.()),
    });
    const init = { method: "POST", body, signal: this.options.signal ?? null };
    return this.#exchange(path, { "content-type": "application/octet-stream" }, init);
  }

  async #exchange(
    path: string,
    headers: Readonly<Record<string, string>>,
    init: RequestInit,
  ): Promise<RestResponse<object>> {
    try {
      const response = await this.#fetch(path, headers, init);
      const { ok, status } = response;
      const text = await response.text();
      const parsed = parseJsonObject(text);
      return { status, text, body: ok ? parsed : undefined, problem: ok ? undefined : parsed };
    } catch (error) {
      throw new RestUnreachable(this.endpoint, error, init.signal?.aborted === true);
    }
  }

  /** Requests a file from `offset` to its end. There is no timeout, because a download may take hours. */
  download(path: string, offset: number, stalled?: AbortSignal): Promise<Response> {
    const signal = AbortSignal.any([this.options.signal, stalled].filter((one) => one !== undefined));
    return this.#fetch(path, { range: `bytes=${offset}-` }, { signal });
  }

  async #fetch(
    path: string,
    ownHeaders: Readonly<Record<string, string>>,
    init: RequestInit,
  ): Promise<Response> {
    const { authorization: given, tls, bypassesProxy = false, redirect = "follow" } = this.options;
    const authorization = typeof given === "function" ? given() : given;
    const headers = { ...ownHeaders, ...(authorization !== undefined && { authorization }) };
    const send = bypassesProxy ? fetchMember : fetchServer;
    // A body may contain passwords, keys or a snapshot.
    const isConfidential = authorization !== undefined || init.body !== undefined;
    if (isConfidential && /^http:/i.test(this.endpoint) && !this.#servesPlainHttp) {
      const refusal = await refusalOfPlainHttp((probed) =>
        send(this.endpoint, probed, { signal: init.signal ?? null, redirect: "manual" }),
      );
      if (refusal !== undefined) return refusal;
      this.#servesPlainHttp = true;
    }
    return send(this.endpoint, `/api/v1${path}`, { ...init, headers, redirect }, tls);
  }
}

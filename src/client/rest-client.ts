/** A client of Keelson's REST API, used by the command-line tools. */
import { parseJsonObject } from "../base/text/json-object";
import { connectionProblem } from "./connection-problem";
import { fetchMember, fetchServer } from "./direct-fetch";
import { refusalOfPlainHttp } from "./plain-probe";
import { StallTimer } from "./stalls";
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
}

export interface RequestExtras {
  readonly headers?: Readonly<Record<string, string>>;
  /** A lower bound for the timeout of this request, for operations that are expected to be slow. */
  readonly timeoutMinMs?: number;
  /** Streams a successful response from this offset, as `pieces`. The timeout then applies to each piece. */
  readonly downloadFrom?: number;
}

export interface RestResponse<Body> {
  readonly status: number;
  readonly text: string;
  /** The body of a successful response. Undefined if the request failed or the body is not a JSON object. */
  readonly body: Body | undefined;
  /** The body of an error response. Undefined if the request succeeded or the body is not a JSON object. */
  readonly problem: Problem | undefined;
  /** The body of a successful download. Iterating throws if the download is interrupted or stalls. */
  readonly pieces?: AsyncIterable<Uint8Array>;
}

/** Problem details (RFC 9457). The fields are not validated, because the server may not be Keelson. */
export interface Problem {
  readonly type?: unknown;
  readonly detail?: unknown;
  readonly fix?: unknown;
  readonly reason?: unknown;
  readonly outcome?: unknown;
  readonly sealedCause?: unknown;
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
    private readonly wasSent: boolean,
  ) {
    const reason = connectionProblem(cause, endpoint);
    super(`${endpoint} cannot be reached: ${reason}`, { cause });
    this.reason = reason;
  }

  /** False if the request certainly did not reach the server. */
  get mayHaveArrived(): boolean {
    const { name, code } = Object(this.cause) as NodeJS.ErrnoException;
    return (
      this.wasSent && name !== "CertificateError" && !/^(?:ECONNREFUSED|ENOTFOUND|ENOENT)$/.test(String(code))
    );
  }
}

/** A healthy member responds within this time. A false timeout only changes the order in which endpoints are tried. */
const healthTimeoutMs = 1_000;

/** Sends requests to one member, and follows no redirects. Paths are relative to `/api/v1`. */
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
    /** Sent as JSON, except that bytes are sent unchanged. A stream of bytes has no timeout: it may take hours. */
    content?: unknown,
    { timeoutMinMs = 0, downloadFrom, headers: ownHeaders }: RequestExtras = {},
  ): Promise<RestResponse<object>> {
    const { authorization: given, isTimeoutFixed, signal: closed } = this.options;
    const timeoutMs = Math.max(this.options.timeoutMs, isTimeoutFixed ? 0 : timeoutMinMs);
    const stalls = downloadFrom === undefined ? undefined : new StallTimer();
    const timeout = isStream(content) ? undefined : (stalls?.signal ?? AbortSignal.timeout(timeoutMs));
    const signal = AbortSignal.any([timeout, closed].filter((one) => one !== undefined));
    const authorization = typeof given === "function" ? given() : given;
    const { type, body } = encoded(content);
    const headers = {
      ...(method !== "GET" && { "content-type": type }),
      ...(stalls && { range: `bytes=${downloadFrom}-` }),
      ...(authorization !== undefined && { authorization }),
      ...ownHeaders,
    };
    let wasSent = false;
    const unreachable = (error: unknown) => {
      // The stall timer also aborts a download that has failed for another reason.
      const timedOut = stalls ? Object(error).name === "TimeoutError" : timeout?.aborted;
      return new RestUnreachable(
        this.endpoint,
        error,
        timedOut === true || closed?.aborted === true,
        wasSent,
      );
    };
    const exchange = async (): Promise<RestResponse<object>> => {
      // A body may contain passwords, keys or a snapshot.
      const refusal = "authorization" in headers || body !== null ? await this.#probe(signal) : undefined;
      wasSent = refusal === undefined;
      const response = refusal ?? (await this.#fetch(`/api/v1${path}`, { method, headers, body, signal }));
      const { ok, status } = response;
      if (ok && stalls) {
        const pieces = rethrowing(stalls.chunksOf(response, timeoutMs, 1), unreachable);
        return { status, text: "", body: undefined, problem: undefined, pieces };
      }
      const text = await response.text();
      const parsed = parseJsonObject(text);
      return { status, text, body: ok ? parsed : undefined, problem: ok ? undefined : parsed };
    };
    try {
      return await (stalls?.within(timeoutMs, exchange()) ?? exchange());
    } catch (error) {
      throw unreachable(error);
    }
  }

  /** A quick health check without credentials. Ignores the cluster-wide NOSPACE, MIGRATION and STANDBY states. */
  async health(): Promise<"healthy" | "no-leader" | "other"> {
    const timeout = AbortSignal.timeout(Math.min(this.options.timeoutMs, healthTimeoutMs));
    const signal = AbortSignal.any([timeout, this.options.signal].filter((one) => one !== undefined));
    try {
      const response = await this.#fetch("/health?exclude=NOSPACE&exclude=MIGRATION&exclude=STANDBY", {
        signal,
      });
      const { health, reason } = parseJsonObject(await response.text()) ?? {};
      if (health === "true") return "healthy";
      return reason === "RAFT NO LEADER" ? "no-leader" : "other";
    } catch {
      // The caller's actual request will report why the member is unreachable.
      return "other";
    }
  }

  async #probe(signal: AbortSignal): Promise<Response | undefined> {
    if (this.#servesPlainHttp || !/^http:/i.test(this.endpoint)) return undefined;
    const refusal = await refusalOfPlainHttp((path) => this.#fetch(path, { signal }));
    this.#servesPlainHttp = refusal === undefined;
    return refusal;
  }

  #fetch(path: string, init: RequestInit): Promise<Response> {
    const send = this.options.bypassesProxy ? fetchMember : fetchServer;
    return send(this.endpoint, path, { ...init, redirect: "manual" }, this.options.tls);
  }
}

export const isStream = (content: unknown): content is AsyncIterable<Uint8Array> =>
  Symbol.asyncIterator in Object(content);

function encoded(content: unknown): { type: string; body: NonNullable<RequestInit["body"]> | null } {
  const type = "application/octet-stream";
  if (content instanceof Uint8Array) return { type, body: content };
  if (!isStream(content))
    return { type: "application/json", body: content === undefined ? null : JSON.stringify(content) };
  const pieces = content[Symbol.asyncIterator]();
  const body = new ReadableStream<Uint8Array>({
    async pull(controller) {
      const next = await pieces.next();
      if (next.done === true) controller.close();
      else controller.enqueue(next.value);
    },
    cancel: async () => void (await pieces.return?.()),
  });
  return { type, body };
}

/** Yields `pieces` unchanged. If reading them fails, throws the error that `replace` returns. */
export async function* rethrowing(
  pieces: AsyncIterable<Uint8Array>,
  replace: (error: unknown) => unknown,
): AsyncIterable<Uint8Array> {
  try {
    yield* pieces;
  } catch (error) {
    throw replace(error);
  }
}

/** Sends signed requests to one bucket, with timeouts and retries. */
import { createHash } from "node:crypto";
import { setImmediate as yieldTurn, setTimeout as sleep } from "node:timers/promises";
import { AwsV4Signer } from "aws4fetch";
import { fetchServer } from "../client/direct-fetch";
import { formatDurationMs } from "../base/text/duration";
import { messageOf } from "../base/errors";
import { BackupError } from "./backup-error";
import { tlsFor } from "./credentials/files";
import type { Destination } from "./destination";
import type { S3Access, S3AccessProvider } from "./s3-access";
import { bucketUrl } from "./s3-address";
import {
  codeOf,
  isTransient,
  memberAt,
  parseXml,
  pathStyleRefused,
  readText,
  retryDelaysMs,
  s3ProblemOf,
  ServiceError,
  textAt,
} from "./s3-response";

export type Bucket = Extract<Destination, { kind: "bucket" }>;

interface S3Request {
  readonly method: "GET" | "PUT" | "POST" | "DELETE";
  /** The key of the object. Empty for the bucket itself. */
  readonly key: string;
  readonly query?: Readonly<Record<string, string>>;
  readonly body?: Uint8Array;
  /** The root element that the response must have. Default: the response is not XML. */
  readonly root?: string;
}

interface S3Response {
  readonly headers: Headers;
  /** Must be read to its end, or ended early with `return`. */
  readonly chunks: AsyncIterable<Uint8Array>;
}

/** The timeout of a request with a body is this many times longer, because sending it reports no progress. */
const uploadTimeoutFactor = 9;
/** The body size that the upload timeout is meant for. A larger body gets a proportionally longer timeout. */
export const usualBodyBytes = 8 * 1024 ** 2;
/** A page of a listing has at most 1,000 keys of 1 KiB. */
const xmlBytesMax = 4 * 1024 ** 2;
/** Hashing this much takes about a millisecond. */
const hashSliceBytes = 256 * 1024;

export class S3Client {
  /** Set once the server has refused a bucket name in the path. */
  #needsVirtualHost = false;

  constructor(
    private readonly place: Bucket,
    private readonly access: S3AccessProvider,
    /** A request fails after this long without progress. */
    private readonly silenceMs: number,
  ) {}

  /** Returns the ETag of the response, and the content of its XML element `request.root`. Throws `BackupError`. */
  async call(request: S3Request): Promise<{ readonly etag: string; readonly content: unknown }> {
    return this.#withRetries(request, async ({ headers, chunks }) => {
      const xml = parseXml(await readText(chunks, xmlBytesMax));
      // Completing a multipart upload can fail after the status 200 has been sent.
      const code = textAt(xml, "Error", "Code");
      if (code !== "") throw new ServiceError(code, 200);
      const content = request.root === undefined ? "" : memberAt(xml, request.root);
      if (content === undefined) throw new ServiceError("UnexpectedResponse", 200);
      return { etag: headers.get("etag") ?? "", content };
    });
  }

  /** Streams an object. Throws `BackupError`. */
  async *download(key: string): AsyncIterable<Uint8Array> {
    const request = { method: "GET", key } as const;
    const { chunks, access } = await this.#withRetries(request, (response, used) => ({
      ...response,
      access: used,
    }));
    try {
      yield* chunks;
    } catch (error) {
      throw this.#explained(error, request, access);
    }
  }

  async #withRetries<Result>(
    request: S3Request,
    read: (response: S3Response, access: S3Access) => Result | Promise<Result>,
  ): Promise<Result> {
    const checksums = await checksumHeaders(request.body);
    let access = await this.access();
    for (let attempt = 0; ; attempt++) {
      try {
        return await read(await this.#send(request, checksums, access), access);
      } catch (error) {
        const code = codeOf(error);
        const delayMs = retryDelaysMs[attempt];
        const switchesStyle = pathStyleRefused.test(code) && (access.addressingStyle ?? "auto") === "auto";
        const hasExpired = access.sessionToken !== "" && /Token|^InvalidAccessKeyId$/.test(code);
        if (delayMs === undefined || !(switchesStyle || hasExpired || isTransient(error)))
          throw this.#explained(error, request, access);
        this.#needsVirtualHost ||= switchesStyle;
        if (hasExpired) access = await this.access(true);
        await sleep(delayMs);
      }
    }
  }

  /** Sends one request. Throws unless the status is 2xx. */
  async #send(request: S3Request, checksums: Record<string, string>, access: S3Access): Promise<S3Response> {
    const { method, key, query = {}, body } = request;
    const { accessKeyId, secretAccessKey, sessionToken, region, caFile } = access;
    const isVirtualHosted = access.addressingStyle === "virtual" || this.#needsVirtualHost;
    const path = key === "" ? "" : `/${key.split("/").map(escaped).join("/")}`;
    const search = Object.entries(query)
      .map(([name, value]) => `${name}=${escaped(value)}`)
      .join("&");
    const url = `${bucketUrl(access.endpoint, this.place.bucket, isVirtualHosted)}${path}${search && `?${search}`}`;
    // The runtime's error for an invalid header would quote the header.
    if (/[^ -~]/.test(accessKeyId + sessionToken + region))
      throw new BackupError(
        "invalid",
        "the S3 access key, session token or region contains a line break or a non-ASCII character",
      );
    const signing = { accessKeyId, secretAccessKey, sessionToken, region, service: "s3" };
    const signed = await new AwsV4Signer({ ...signing, method, url, headers: checksums }).sign();
    // A proxy that compresses the response would hide where it was truncated.
    signed.headers.set("accept-encoding", "identity");
    if (body !== undefined) signed.headers.set("content-length", String(body.length));

    const abort = new AbortController();
    const init = {
      method,
      headers: signed.headers,
      body: body ?? null,
      redirect: "manual",
      signal: abort.signal,
    } as const;
    const { origin, pathname } = signed.url;
    const tls = await tlsFor(origin, caFile);
    const timeoutMs = this.#timeoutMs(request);
    const response = await within(
      timeoutMs,
      abort,
      fetchServer(origin, pathname + signed.url.search, init, tls),
    );
    const chunks = chunksOf(response, timeoutMs, abort);
    if (response.ok) return { headers: response.headers, chunks };
    const xml = memberAt(parseXml(await readText(chunks, xmlBytesMax)), "Error");
    const bucketRegion = response.headers.get("x-amz-bucket-region") ?? textAt(xml, "Region");
    throw new ServiceError(
      textAt(xml, "Code") || `Http${response.status}`,
      response.status,
      /^[a-z\d-]{1,32}$/.exec(bucketRegion)?.[0],
    );
  }

  #timeoutMs({ body }: S3Request): number {
    if (body === undefined) return this.silenceMs;
    return Math.ceil(this.silenceMs * uploadTimeoutFactor * Math.max(1, body.length / usualBodyBytes));
  }

  #explained(error: unknown, request: S3Request, server: S3Access): BackupError {
    if (error instanceof BackupError) return error;
    const { text } = this.place;
    const { endpoint, caFile } = server;
    const code = codeOf(error);
    if (code === "NoSuchKey" && request.key !== "")
      return new BackupError("missing", `${text}: an expected object no longer exists`);
    if (caFile !== undefined && messageOf(error).includes(caFile))
      return new BackupError("invalid", `AWS_CA_BUNDLE: ${messageOf(error)}`);
    const problem =
      code === "Timeout"
        ? `did not respond within ${formatDurationMs(this.#timeoutMs(request))}; check the network (${code})`
        : s3ProblemOf(error, server, Math.max(usualBodyBytes, request.body?.length ?? 0));
    return new BackupError("unavailable", `${text}: ${endpoint} ${problem}`);
  }
}

/** Escapes as the signature does. Upload ids and continuation tokens may contain "+", "/" and "=". */
function escaped(text: string): string {
  return encodeURIComponent(text).replace(
    /[!'()*]/g,
    (one) => `%${one.charCodeAt(0).toString(16).toUpperCase()}`,
  );
}

/** Buckets with Object Lock require Content-MD5 or a newer checksum. Only Content-MD5 is understood by all stores. */
async function checksumHeaders(body: Uint8Array | undefined): Promise<Record<string, string>> {
  const [md5, sha256] = [createHash("md5"), createHash("sha256")];
  for (let at = 0; at < (body?.length ?? 0); at += hashSliceBytes) {
    if (at > 0) await yieldTurn();
    for (const hash of [md5, sha256]) hash.update(body!.subarray(at, at + hashSliceBytes));
  }
  return {
    "x-amz-content-sha256": sha256.digest("hex"),
    ...(body !== undefined && { "content-md5": md5.digest("base64") }),
  };
}

/** Aborts the request and throws if `step` takes longer than `timeoutMs`. */
async function within<Value>(
  timeoutMs: number,
  abort: AbortController,
  step: Promise<Value>,
): Promise<Value> {
  const timeout = Promise.withResolvers<never>();
  const timer = setTimeout(() => {
    timeout.reject(new ServiceError("Timeout"));
    abort.abort();
  }, timeoutMs);
  try {
    return await Promise.race([timeout.promise, step]);
  } finally {
    clearTimeout(timer);
  }
}

async function* chunksOf(
  { body }: Response,
  timeoutMs: number,
  abort: AbortController,
): AsyncIterable<Uint8Array> {
  const reader = body?.getReader();
  let isDone = reader === undefined;
  try {
    while (!isDone) {
      const { done, value } = await within(timeoutMs, abort, reader!.read());
      isDone = done;
      if (!done) yield value;
    }
  } finally {
    if (!isDone) abort.abort();
  }
}

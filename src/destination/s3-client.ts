/** Sends signed requests to one bucket, with timeouts and retries. */
import { createHash } from "node:crypto";
import { setImmediate as yieldTurn, setTimeout as sleep } from "node:timers/promises";
import { AwsV4Signer } from "aws4fetch";
import { fetchServer } from "../client/direct-fetch";
import { progressBytesMin, StallTimer } from "../client/stalls";
import { formatDurationMs } from "../base/text/duration";
import { messageOf } from "../base/errors";
import { BackupError, invalid } from "./backup-error";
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
  /** The first byte to download. */
  readonly offset?: number;
  /** Set if the request continues a transfer, so that giving up would waste the earlier requests. */
  readonly isUnderway?: boolean;
}

interface S3Response {
  readonly headers: Headers;
  /** Must be read to its end, or ended early with `return`. */
  readonly chunks: AsyncIterable<Uint8Array>;
}

interface Attempts {
  access: S3Access;
  /** The position in the list of delays. */
  step: number;
}

/** The pauses between attempts without progress. A destination that is down must be reported soon. */
const delaysMs = [50, 100, 200, 400, 800];
/** For this long after a large transfer, all requests count as part of it, such as its read-back and its manifest. */
const afterTransferMs = 60_000;
const underwayDelaysMs = [...delaysMs, 2_000, 4_000, 8_000, 15_000];
/**
 * Bytes in the buffers of sockets and proxies make progress that the sender cannot see. So an upload gets one more
 * timeout for each `bufferedBytes` of its body (10 kB/s), up to just below the runtime's own idle timeout of 300 s.
 */
const bufferedBytes = 200_000;
const timeoutsMax = 14;
export const usualBodyBytes = 8 * 1024 ** 2;
/** A page of a listing has at most 1,000 keys of 1 KiB. */
const xmlBytesMax = 4 * 1024 ** 2;
/** Hashing this much takes about a millisecond. */
const hashSliceBytes = 256 * 1024;

export class S3Client {
  #transferredAtMs = -Infinity;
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
    const checksums = await checksumHeaders(request.body);
    for (const attempts = { access: await this.access(), step: 0 }; ;) {
      try {
        const { headers, chunks } = await this.#send(request, checksums, attempts.access);
        const xml = parseXml(await readText(chunks, xmlBytesMax));
        // Completing a multipart upload can fail after the status 200 has been sent.
        const code = textAt(xml, "Error", "Code");
        if (code !== "") throw new ServiceError(code, 200);
        const content = request.root === undefined ? "" : memberAt(xml, request.root);
        if (content === undefined) throw new ServiceError("UnexpectedResponse", 200);
        if (request.isUnderway === true) this.#transferredAtMs = performance.now();
        return { etag: headers.get("etag") ?? "", content };
      } catch (error) {
        await this.#prepareRetry(error, request, attempts);
      }
    }
  }

  /** Streams an object from `offset`, and resumes for as long as that makes progress. Throws `BackupError`. */
  async *download(key: string, offset = 0): AsyncIterable<Uint8Array> {
    const checksums = await checksumHeaders(undefined);
    const attempts = { access: await this.access(), step: 0 };
    let etag: string | undefined;
    for (let progressedAt = offset, isUnderway = false; ;) {
      try {
        const { headers, chunks } = await this.#send(
          { method: "GET", key, offset },
          checksums,
          attempts.access,
        );
        // A proxy may ignore the range, and send the whole object.
        let at = Number(/^bytes (\d+)-/.exec(headers.get("content-range") ?? "")?.[1] ?? 0);
        for await (const chunk of chunks) {
          // Compared here, because If-Match never matches the weak ETags of some proxies.
          etag ??= headers.get("etag") ?? "";
          if (etag !== (headers.get("etag") ?? "")) throw new ServiceError("ObjectChanged");
          if (at > offset) throw new ServiceError("UnexpectedResponse");
          const fresh = chunk.subarray(offset - at);
          at += chunk.length;
          offset += fresh.length;
          if (offset >= progressedAt + progressBytesMin)
            [progressedAt, attempts.step, isUnderway] = [offset, 0, true];
          if (offset > usualBodyBytes) this.#transferredAtMs = performance.now();
          if (fresh.length > 0) yield fresh;
        }
        // A proxy may also limit the length of a range.
        if (offset < Number(/\/(\d+)$/.exec(headers.get("content-range") ?? "")?.[1] ?? 0))
          throw new ServiceError("IncompleteBody");
        return;
      } catch (error) {
        // The connection broke after the last byte.
        if (offset > 0 && error instanceof ServiceError && error.status === 416) return;
        await this.#prepareRetry(error, { method: "GET", key, isUnderway }, attempts);
      }
    }
  }

  /** Waits until the next attempt is due, or throws if there is none. */
  async #prepareRetry(error: unknown, request: S3Request, attempts: Attempts): Promise<void> {
    const { access } = attempts;
    const code = codeOf(error);
    const isUnderway =
      request.isUnderway === true || performance.now() < this.#transferredAtMs + afterTransferMs;
    const delayMs = (isUnderway ? underwayDelaysMs : delaysMs)[attempts.step];
    const switchesStyle = pathStyleRefused.test(code) && (access.addressingStyle ?? "auto") === "auto";
    const hasExpired = access.sessionToken !== "" && /Token|^InvalidAccessKeyId$/.test(code);
    if (delayMs === undefined || !(switchesStyle || hasExpired || code === "Timeout" || isTransient(error)))
      throw this.#explained(error, request, access);
    // A timeout has already delayed the caller for long, so it uses up several attempts.
    attempts.step += code === "Timeout" ? delaysMs.length : 1;
    this.#needsVirtualHost ||= switchesStyle;
    await sleep(delayMs);
    attempts.access = await this.access(hasExpired);
  }

  /** Sends one request. Throws unless the status is 2xx. */
  async #send(request: S3Request, checksums: Record<string, string>, access: S3Access): Promise<S3Response> {
    const { method, key, query = {}, body, offset = 0 } = request;
    const { accessKeyId, secretAccessKey, sessionToken, region, caFile } = access;
    const isVirtualHosted = access.addressingStyle === "virtual" || this.#needsVirtualHost;
    const path = key === "" ? "" : `/${key.split("/").map(escaped).join("/")}`;
    const search = Object.entries(query)
      .map(([name, value]) => `${name}=${escaped(value)}`)
      .join("&");
    const url = `${bucketUrl(access.endpoint, this.place.bucket, isVirtualHosted)}${path}${search && `?${search}`}`;
    // The runtime's error for an invalid header would quote the header.
    if (/[^ -~]/.test(accessKeyId + sessionToken + region))
      throw invalid(
        "the S3 access key, session token or region contains a line break or a non-ASCII character",
      );
    const signing = { accessKeyId, secretAccessKey, sessionToken, region, service: "s3" };
    const signed = await new AwsV4Signer({ ...signing, method, url, headers: checksums }).sign();
    // A proxy that compresses the response would hide where it was truncated.
    signed.headers.set("accept-encoding", "identity");
    if (body !== undefined) signed.headers.set("content-length", String(body.length));
    if (offset > 0) signed.headers.set("range", `bytes=${offset}-`);

    const timer = new StallTimer();
    const timeoutMs = this.#timeoutMs(request);
    const init = {
      method,
      headers: signed.headers,
      body: body === undefined ? null : timer.bodyOf(body, timeoutMs),
      redirect: "manual",
      signal: timer.signal,
    } as const;
    const { origin, pathname } = signed.url;
    const tls = await tlsFor(origin, caFile);
    const response = await timer.within(
      timeoutMs,
      fetchServer(origin, pathname + signed.url.search, init, tls),
    );
    // While S3 joins the parts of an upload, it sends only a space now and then.
    const chunks = timer.chunksOf(response, timeoutMs, method === "POST" ? 1 : progressBytesMin);
    if (response.ok) return { headers: response.headers, chunks };
    const xml = memberAt(parseXml(await readText(chunks, xmlBytesMax)), "Error");
    const bucketRegion = response.headers.get("x-amz-bucket-region") ?? textAt(xml, "Region");
    throw new ServiceError(
      textAt(xml, "Code") || `Http${response.status}`,
      response.status,
      /^[a-z\d-]{1,32}$/.exec(bucketRegion)?.[0],
    );
  }

  #timeoutMs({ method, body }: S3Request): number {
    // Some stores send nothing at all while they join the parts.
    const bytes = method === "POST" && body !== undefined ? Infinity : (body?.length ?? 0);
    return this.silenceMs * Math.min(timeoutsMax, 1 + Math.floor(bytes / bufferedBytes));
  }

  #explained(error: unknown, request: S3Request, server: S3Access): BackupError {
    if (error instanceof BackupError) return error;
    const { text } = this.place;
    const { endpoint, caFile } = server;
    const code = codeOf(error);
    if (code === "NoSuchKey" && request.key !== "")
      return new BackupError("missing", `${text}: an expected object no longer exists (${request.key})`);
    if (caFile !== undefined && messageOf(error).includes(caFile))
      return invalid(`AWS_CA_BUNDLE: ${messageOf(error)}`);
    const problem =
      code === "Timeout"
        ? `did not respond within ${formatDurationMs(this.#timeoutMs(request))}; check the network (${code})`
        : s3ProblemOf(error, server, Math.max(usualBodyBytes, request.body?.length ?? 0));
    return new BackupError("unavailable", `${text}: ${endpoint} ${problem}`, code);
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

/** Reads the responses of S3 and of credential services, and explains their errors. */
import { BackupError } from "./backup-error";
import type { S3Server } from "./s3-address";

/** Reads a stream as text. Throws an error with the code "ResponseTooLarge" if it has more than `bytesMax` bytes. */
export async function readText(body: AsyncIterable<Uint8Array> | null, bytesMax: number): Promise<string> {
  const chunks: Uint8Array[] = [];
  let bytes = 0;
  for await (const chunk of body ?? []) {
    bytes += chunk.length;
    if (bytes > bytesMax) throw new ServiceError("ResponseTooLarge");
    chunks.push(chunk);
  }
  return Buffer.concat(chunks).toString();
}

/** Returns the member of parsed XML or JSON at this path. Undefined if there is none. */
export function memberAt(value: unknown, ...path: readonly string[]): unknown {
  return path.reduce<unknown>(
    (parent, name) => (parent as Record<string, unknown> | undefined)?.[name],
    value,
  );
}

/** Like {@link memberAt}, but empty unless the member is text. */
export function textAt(value: unknown, ...path: readonly string[]): string {
  const member = memberAt(value, ...path);
  return typeof member === "string" ? member : "";
}

/** Undefined if the text is not XML, such as the error page of a proxy. */
export function parseXml(text: string): unknown {
  try {
    // S3 sends spaces to keep the connection open while it completes a multipart upload.
    return Bun.XML.parse(text.trim());
  } catch {
    return undefined;
  }
}

/** A failed request. It holds only a code, because the server's message may repeat a key or token. */
export class ServiceError extends Error {
  override readonly name = "ServiceError";

  constructor(
    readonly code: string,
    /** The HTTP status. Undefined if there was no response. */
    readonly status?: number,
    /** The region of the bucket, if the server names it. */
    readonly region?: string,
  ) {
    super(code);
  }
}

/** The code of a failed request, from the server or from the network. Safe to show. */
export function codeOf(error: unknown): string {
  if (memberAt(error, "name") === "TimeoutError") return "Timeout";
  return /^\w{1,64}$/.exec(textAt(error, "code"))?.[0] ?? "UnknownError";
}

export function isCertificateError(error: unknown): boolean {
  return /CERT|LEAF_SIGNATURE/.test(codeOf(error)) || /\bx509: /.test(textAt(error, "message"));
}

/** The pauses before the second and later attempts. */
export const retryDelaysMs = [100, 400];

/** A timeout is not retried, because it has already delayed the caller for long. */
export function isTransient(error: unknown): boolean {
  if (error instanceof BackupError || isCertificateError(error) || codeOf(error) === "Timeout") return false;
  if (!(error instanceof ServiceError)) return true;
  const { code, status = 0 } = error;
  return (
    [429, 500, 502, 503, 504].includes(status) ||
    /^(?:InternalError|SlowDown|RequestTimeout|BadDigest|IDPCommunicationError)$|^Throttl|SHA256Mismatch$/.test(
      code,
    )
  );
}

/** The codes with which stores refuse a bucket name in the path. */
export const pathStyleRefused =
  /^(?:SecondLevelDomainForbidden|PathStyleDomainForbidden|VirtualHostDomainRequired|InvalidPathAccess)$/;

const problems: readonly (readonly [code: RegExp, problem: string])[] = [
  [/^InvalidAccessKeyId$/, "does not recognize the access key; check the credentials"],
  [/^SignatureDoesNotMatch$/, "rejected the secret key; check the credentials"],
  [/Token/, "rejected the session token; renew the credentials"],
  [/^(?:ProxyStatus\d+|Http407)$/, "was refused by the proxy; check HTTPS_PROXY, HTTP_PROXY and NO_PROXY"],
  [
    /^(?:AccessDenied|Http40[13])$/,
    "denied access; the credentials need permission to list, get, put and delete objects",
  ],
  [
    /^NoSuchBucket$/,
    "reports that the bucket does not exist; create it first, or check --s3-addressing-style",
  ],
  [
    /Redirect$|^AuthorizationHeaderMalformed$|^IllegalLocationConstraint/,
    "reports that the bucket is in another region; pass --s3-region",
  ],
  [/^RequestTimeTooSkewed$/, "rejected the request because of clock skew; synchronize the clocks"],
  [/Quota|StorageFull/, "is out of space; free some space or raise its quota"],
  [/^BadDigest$|SHA256Mismatch$/, "received data that does not match its checksum; check the network"],
  [
    /^(?:SlowDown|ServiceUnavailable|InternalError|Http(?:429|5\d\d))$/,
    "is overloaded or failing; try again later",
  ],
  [pathStyleRefused, "requires the bucket in the host name; pass --s3-addressing-style virtual"],
  [/Connection|Socket|DNS|^E[A-Z_]+$/, "is unreachable; check --s3-endpoint and the network"],
];

/**
 * Says what is wrong with an S3 server, and what to do. The text follows the server's URL in a message. `bodyBytesMax`
 * is the size of the largest request.
 */
export function s3ProblemOf(
  error: unknown,
  { region: signedRegion, caFile }: S3Server,
  bodyBytesMax: number,
): string {
  const code = codeOf(error);
  if (code === "EntityTooLarge" || (error instanceof ServiceError && error.status === 413)) {
    return (
      "rejected an upload as too large; raise the request size limit of the server or its proxy (in nginx, " +
      `client_max_body_size) to at least ${Math.ceil(bodyBytesMax / 1024 ** 2)} MiB (${code})`
    );
  }
  if (isCertificateError(error)) {
    const reason = /ALTNAME/.test(code)
      ? "has a certificate for another host name; check --s3-endpoint and --s3-addressing-style"
      : `has an untrusted certificate; ${caFile === undefined ? "set AWS_CA_BUNDLE to its CA" : `add its CA to ${caFile}, or unset AWS_CA_BUNDLE`}`;
    return `${reason} (${code})`;
  }
  const region = error instanceof ServiceError ? error.region : undefined;
  if (region !== undefined && region !== signedRegion && /Redirect$|Malformed$|^Illegal|^Http3/.test(code))
    return `reports that the bucket is in region ${region}; pass --s3-region ${region} (${code})`;
  const problem =
    problems.find(([pattern]) => pattern.test(code))?.[1] ??
    "did not return a valid S3 response; check --s3-addressing-style, and make sure that --s3-endpoint " +
      "does not include the bucket";
  return `${problem} (${code})`;
}

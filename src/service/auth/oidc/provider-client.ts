/** Sends requests to an identity provider, and reads the files that they need. */
import { messageOf } from "../../../base/errors";
import { CachedFile, readTail } from "../../../base/files/outside-files";
import { onlySecretOf } from "../../../base/files/secret-file";
import { isLoopbackHost } from "../../../base/net/loopback";
import { parseJsonObject } from "../../../base/text/json-object";
import { connectionProblem } from "../../../client/connection-problem";
import { fetchServer } from "../../../client/direct-fetch";
import type { Issuer } from "../../../proto/gen/keelson/command_pb";
import { type Claims, partOf } from "./token-text";

const timeoutMs = 5_000;
const responseBytesMax = 256 * 1024;
const fileBytesMax = 1024 ** 2;
const secretCharactersMax = 16 * 1024;
const fileAgeMsMax = 1_000;
const fileTimeoutMs = 500;

/** The provider cannot be used. The message contains no secret. */
export class ProviderError extends Error {
  override readonly name = "ProviderError";

  /** `status` is the HTTP status, if the provider has responded, and `code` its OAuth error code. */
  constructor(
    message: string,
    readonly status?: number,
    readonly code?: string,
  ) {
    super(message);
  }
}

interface Request {
  readonly authorization?: string | undefined;
  /** Makes it a POST request. */
  readonly form?: Readonly<Record<string, string>>;
  /** Returns the claims of a response that is a JWT. */
  readonly verify?: (token: string) => Promise<Claims>;
}

export class ProviderClient {
  readonly #files = new Map<string, CachedFile>();

  constructor(
    private readonly issuer: Issuer,
    private readonly ownSecretFiles: readonly string[],
  ) {}

  /** Returns a URL from the discovery document, if it may be used. */
  endpoint(document: Claims, name: string): URL {
    const url = typeof document[name] === "string" ? URL.parse(document[name]) : null;
    if (url === null) throw new ProviderError(`the discovery document has no valid ${name}`);
    const isLocal = isLoopbackHost(new URL(this.issuer.url).hostname) && isLoopbackHost(url.hostname);
    if (url.protocol === "https:" || (url.protocol === "http:" && isLocal)) return url;
    throw new ProviderError(`the ${name} in the discovery document does not use https`);
  }

  /** Fetches the discovery document or the keys. */
  async metadata(url: URL): Promise<Claims> {
    const { bearerTokenFile: path } = this.issuer;
    return this.json(url, { authorization: path && `Bearer ${await this.#secretIn(path)}` });
  }

  /** Redirects are not followed, because they could lead anywhere. */
  async json(url: URL, { authorization, form, verify }: Request): Promise<Claims> {
    const { caFile } = this.issuer;
    const tls = caFile === undefined ? {} : { caFile, caText: (await this.#read(caFile)).toString() };
    const headers = {
      accept: `application/json, application/${verify ? "jwt" : "jwk-set+json"}`,
      ...(authorization && { authorization }),
      ...(form && { "content-type": "application/x-www-form-urlencoded" }),
    };
    const signal = AbortSignal.timeout(timeoutMs);
    const post = form && { method: "POST", body: new URLSearchParams(form).toString() };
    const where = url.origin + url.pathname;
    let response: Response;
    let text: string;
    try {
      const init = { headers, signal, redirect: "manual" as const, ...post };
      response = await fetchServer(url.origin, url.pathname + url.search, init, tls);
      text = await textIn(response);
    } catch (error) {
      const reason = signal.aborted
        ? `no response within ${timeoutMs / 1_000} s`
        : connectionProblem(error, url.origin, { cacert: "caFile" });
      const isOtherCa =
        caFile !== undefined && (error as { code?: string }).code === "UNABLE_TO_GET_ISSUER_CERT";
      const advice = isOtherCa
        ? "; for a public issuer, as on EKS and GKE, remove caFile and bearerTokenFile"
        : "";
      throw new ProviderError(`cannot reach ${where}: ${reason}${advice}`);
    }
    const { ok, status } = response;
    const json = parseJsonObject(text);
    if (ok && json !== undefined) return json;
    if (ok && verify !== undefined && partOf(text, 0) !== undefined) return verify(text);
    const error = json?.["error"];
    const code = typeof error === "string" && /^\w{1,60}$/.test(error) ? error : undefined;
    const suffix = code === undefined ? "" : ` (${code})`;
    throw new ProviderError(
      `${where} returned ${ok ? "no JSON object of at most 256 KiB" : `status ${status}${suffix}`}`,
      status,
      code,
    );
  }

  /** Undefined for a public client. */
  async clientSecret(): Promise<string | undefined> {
    const { clientSecretFile: path, clientSecretEnv: name } = this.issuer;
    if (name === undefined) return path && this.#secretIn(path);
    const secret = process.env[name]?.trim();
    if (!secret) throw new ProviderError(`environment variable ${name} is not set`);
    return secret;
  }

  /** The path is replicated and the content leaves this machine, so anything but a plain token is refused. */
  async #secretIn(path: string): Promise<string> {
    const content = await this.#read(path);
    let secret: string;
    try {
      secret = onlySecretOf(content, "secret").trim();
    } catch (error) {
      throw new ProviderError(`${path} ${messageOf(error)}`);
    }
    if (secret.length > secretCharactersMax || !/^[ -~]+$/.test(secret))
      throw new ProviderError(`${path} must contain one line of printable characters`);
    for (const own of this.ownSecretFiles) {
      const lines = (await this.#content(own)).toString().split("\n");
      if (lines.some((line) => line.trim() === secret))
        throw new ProviderError(`${path} contains one of the member's own secrets`);
    }
    return secret;
  }

  async #read(path: string): Promise<Buffer> {
    const content = await this.#content(path);
    if (content.length === 0) throw new ProviderError(`${path} is missing, empty or unreadable`);
    return content;
  }

  async #content(path: string): Promise<Buffer> {
    const file = this.#files.getOrInsertComputed(
      path,
      () => new CachedFile(() => readTail(path, fileBytesMax), fileAgeMsMax, fileTimeoutMs),
    );
    // One of the member's own settings may hold a secret in place of its path.
    const shown = this.ownSecretFiles.includes(path) ? "one of the member's secret files" : path;
    let timer: ReturnType<typeof setTimeout> | undefined;
    const late = new Promise<never>((_resolve, reject) => {
      timer = setTimeout(() => reject(new ProviderError(`reading ${shown} timed out`)), timeoutMs).unref();
    });
    return Buffer.from(await Promise.race([file.read(), late]).finally(() => clearTimeout(timer)));
  }
}

/** Reads the response body. Returns "" if it exceeds the size limit. */
async function textIn({ body }: Response): Promise<string> {
  const pieces: Uint8Array[] = [];
  let bytes = 0;
  for await (const piece of body ?? []) {
    if ((bytes += piece.length) > responseBytesMax) return "";
    pieces.push(piece);
  }
  return Buffer.concat(pieces).toString().trim();
}

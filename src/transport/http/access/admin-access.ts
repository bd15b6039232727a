/**
 * Decides who may use REST. With authentication on, callers log in as users, and the admin token acts as root. With
 * authentication off, callers need the admin token if one is configured; otherwise they must be on this machine. A
 * proxied request counts as remote, even if the proxy runs on this machine. Not every proxy can be detected: HAProxy,
 * and nginx from 1.29.7 on, leave no trace in a request.
 */
import { createHash, createHmac, timingSafeEqual } from "node:crypto";
import type { IncomingHttpHeaders } from "node:http";
import { pasteMistakeOf } from "../../../base/files/paste-mistakes";
import { onlySecretOf } from "../../../base/files/secret-file";
import { admin, type Caller, type ClientCertificate, unauthenticated } from "../../../api/caller";
import { bearerOf, type HttpLogins } from "../../../service/auth/http-logins";
import { isProviderToken } from "../../../service/auth/oidc/token-text";
import { Problem } from "../../../api/http/problem";
import type { Duplex } from "node:stream";
import type { LoginRefusal } from "../../../base/domain/login-refusal";
import { isRefusal, type StoreError } from "../../../base/errors";
import { isLoopbackClient } from "../../../base/net/loopback";
import { verifiedCertificateOf } from "../../tls/client-check";
import type { NodeRequest } from "../node-request";
import { isPasswordConnection } from "./password-listener";

/** Headers that proxies add. Any of them shows that the request came through a proxy. */
const forwardingHeaders = [
  "forwarded",
  "via",
  "x-forwarded-for",
  "x-forwarded-host",
  "x-forwarded-proto",
  "x-forwarded-port",
  "x-forwarded-server",
  "x-real-ip",
  "x-client-ip",
  "x-cluster-client-ip",
  "true-client-ip",
  "cf-connecting-ip",
  "fastly-client-ip",
] as const;

/** The parts of a request that show where it comes from. */
interface Visitor {
  readonly remoteAddress: string | undefined;
  readonly httpVersion: string;
  readonly headers: IncomingHttpHeaders;
  /** The address with its port. */
  readonly remote?: string;
  readonly socket?: Duplex;
}

export function visitorOf({ message: { headers, httpVersion, socket }, remote }: NodeRequest): Visitor {
  return { remoteAddress: socket.remoteAddress, httpVersion, headers, remote, socket };
}

/** The client's certificate. Undefined for a proxied request, whose certificate is the proxy's. */
export function certificateOf(visitor: Omit<Visitor, "remoteAddress">): ClientCertificate | undefined {
  const { socket } = visitor;
  return socket === undefined || proxySign(visitor) !== undefined ? undefined : verifiedCertificateOf(socket);
}

function refusedLogin(reason: LoginRefusal, detail: string, cause?: StoreError): Problem {
  return new Problem("unauthorized", detail, {
    reason,
    headers: { "www-authenticate": 'Bearer realm="keelson"' },
    ...(cause !== undefined && { cause }),
  });
}

/** The problem for an error of a password check. Undefined unless the password was wrong. */
export function wrongPasswordProblemOf(error: unknown): Problem | undefined {
  if (isRefusal(error, "authFailed"))
    return refusedLogin("wrong-password", "Invalid user name or password.", error);
  // etcd's error, which every client gets, reveals this too.
  return isRefusal(error, "noPasswordUser")
    ? refusedLogin("no-password", "This user has no password.", error)
    : undefined;
}

/** Describes the evidence that the request came through a proxy, for an error message. Undefined if there is none. */
function proxySign({ httpVersion, headers }: Pick<Visitor, "httpVersion" | "headers">): string | undefined {
  const header = forwardingHeaders.find((name) => headers[name] !== undefined);
  if (header !== undefined) return `it has the ${header} header`;
  // By default, nginx before 1.29.7 proxies with HTTP/1.0 and "Connection: close". A client that connects directly does
  // not send this combination.
  const closes = /(?:^|,)\s*close\s*(?:,|$)/i.test(headers.connection ?? "");
  return httpVersion === "1.0" && closes
    ? "it uses HTTP/1.0 with Connection: close, which is typical of nginx"
    : undefined;
}

/** Wrong tokens beyond this many per second are answered with status 429. */
const wrongTokensPerSecondMax = 10;
const tokenCharactersMin = 16;

function digest(text: string): Buffer {
  return createHash("sha256").update(text).digest();
}

/**
 * Reads the token from the content of a token file, in any encoding that editors use.
 * Throws with the reason when it is not a valid token.
 */
export function tokenOf(file: Uint8Array): string {
  const token = onlySecretOf(file, "admin token").trim();
  const problem = tokenProblem(token);
  if (problem === undefined) return token;
  const mistake = pasteMistakeOf(token);
  if (mistake !== undefined) throw new Error(`the token ${mistake}`);
  throw new Error(
    `the admin token must be a single line of at least ${tokenCharactersMin} printable characters without spaces; ${problem}`,
  );
}

function tokenProblem(token: string): string | undefined {
  if (token.length < tokenCharactersMin) return `found only ${token.length}`;
  const odd = /[^\x21-\x7e]/.exec(token)?.[0];
  return odd === undefined ? undefined : `found the character ${JSON.stringify(odd)}`;
}

export class AdminAccess {
  #wrong = 0;
  #windowEndMs = 0;

  constructor(
    /** Returns the current admin token, if there is one. */
    private readonly token: () => string | undefined,
    /** Authenticates users. If absent, only the admin token and the caller's address are checked. */
    readonly logins?: HttpLogins,
  ) {}

  /** Whether callers have to log in as users. */
  get needsUser(): boolean {
    return this.logins?.enabled === true;
  }

  /**
   * Starts any asynchronous check of the credentials, such as verifying a password. Await the result before
   * {@link callerOf}. Usually returns undefined, which means that there is nothing to wait for.
   */
  settle({
    headers: { authorization },
    remote,
  }: Pick<Visitor, "headers" | "remote">): Promise<void> | undefined {
    const token = bearerOf(authorization);
    if (token !== undefined && this.#isAdminToken(token)) return undefined;
    return this.logins?.settle(authorization, remote)?.catch((error: unknown) => {
      throw wrongPasswordProblemOf(error) ?? error;
    });
  }

  #userOf(logins: HttpLogins, visitor: Visitor): Caller {
    const { authorization } = visitor.headers;
    if (authorization === undefined) {
      const certificate = logins.namesUsers ? certificateOf(visitor) : undefined;
      if (certificate === undefined) throw refusedLogin("no-credentials", "Authentication required.");
      const name = certificate.commonName;
      const caller = logins.userOf(certificate, visitor.remote);
      if (caller === undefined)
        throw refusedLogin(
          "unknown-certificate",
          `The client certificate's common name (${name}) does not match any user.`,
        );
      if (caller.hasRevokedCertificate !== true) return caller;
      throw refusedLogin("revoked-certificate", `The client certificate of ${name} has been revoked.`);
    }
    const token = bearerOf(authorization);
    if (token !== undefined && this.#isAdminToken(token))
      return logins.adminOf(visitor.socket ?? visitor, visitor.remote);
    const caller = logins.callerOf(authorization, visitor.remote);
    if (caller !== undefined) return caller;
    if (token !== undefined && isProviderToken(token))
      throw refusedLogin(
        "provider-token",
        "The identity provider's token was rejected. The member's log has the reason.",
      );
    this.#countWrong();
    throw token === undefined
      ? refusedLogin(
          "no-credentials",
          "The Authorization header does not contain a valid token or a user name and password.",
        )
      : refusedLogin("invalid-token", "The token is invalid or has expired.");
  }

  /** Identifies the caller. Throws a Problem when this caller may not use REST. */
  callerOf(visitor: Visitor): Caller {
    if (this.logins?.enabled === true) return this.#userOf(this.logins, visitor);
    if (!this.needsToken) {
      if (isPasswordConnection(visitor.socket)) {
        throw new Problem("forbidden", "This port requires authentication, but authentication is disabled.", {
          fix: "Enable authentication through one of the --listen-client-urls, or start the member with --admin-token-file.",
        });
      }
      const passedOn = proxySign(visitor);
      if (isLoopbackClient(visitor.remoteAddress) && passedOn === undefined)
        return unauthenticated(
          this.logins?.namesUsers === true ? certificateOf(visitor)?.commonName : undefined,
        );
      throw new Problem(
        "forbidden",
        passedOn === undefined
          ? "The REST API and the console accept only local connections unless an admin token is configured or authentication is enabled."
          : `Proxied requests require a token. This request appears to be proxied: ${passedOn}.`,
      );
    }
    const given = bearerOf(visitor.headers.authorization);
    if (given !== undefined && this.isToken(given)) return this.logins?.root ?? admin;
    throw refusedLogin(
      "admin-token",
      given === undefined ? "An admin token is required." : "Invalid admin token.",
    );
  }

  /** Like {@link callerOf}, but first awaits any asynchronous check of the credentials. */
  async settledCallerOf(visitor: Visitor): Promise<Caller> {
    if (this.needsUser) await this.settle(visitor);
    return this.callerOf(visitor);
  }

  /** Whether callers have to send the token. Otherwise only callers on this machine are allowed. */
  get needsToken(): boolean {
    return this.token() !== undefined;
  }

  /**
   * Whether `given` is the admin token. Throws a Problem when too many wrong tokens arrived within a second.
   */
  isToken(given: string): boolean {
    if (this.#isAdminToken(given)) return true;
    this.#countWrong();
    return false;
  }

  #isAdminToken(given: string): boolean {
    const token = this.token();
    // Digests all have the same length, so the comparison takes equally long for every input.
    return token !== undefined && timingSafeEqual(digest(given), digest(token));
  }

  /** A signing key derived from the admin token. The key is secret only if an admin token is configured. */
  signingKey(purpose: string): Buffer {
    const token = this.token();
    return createHmac("sha256", token === undefined ? "" : digest(token))
      .update(purpose)
      .digest();
  }

  #countWrong(): void {
    const nowMs = performance.now();
    if (nowMs >= this.#windowEndMs) {
      this.#windowEndMs = nowMs + 1_000;
      this.#wrong = 0;
    }
    if (++this.#wrong > wrongTokensPerSecondMax)
      throw new Problem("too-many-requests", "Too many requests with an invalid token.");
  }
}

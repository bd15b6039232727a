/** Turns connection errors into messages for users of `keelson` commands: what is wrong, and which flag fixes it. */
import { isSecure } from "./server-address";
import { certificateFlags, flagName, type FlagNames } from "./flag-names";

const unknownCaCodes: ReadonlySet<string> = new Set([
  "UNABLE_TO_VERIFY_LEAF_SIGNATURE",
  "SELF_SIGNED_CERT_IN_CHAIN",
  "DEPTH_ZERO_SELF_SIGNED_CERT",
  "UNABLE_TO_GET_ISSUER_CERT",
  "UNABLE_TO_GET_ISSUER_CERT_LOCALLY",
]);

/**
 * A failure that is retried only briefly, because it rarely clears. A server rejects a client certificate by closing the
 * connection, as it may also do while it stops. The client's own files may be in the middle of a renewal.
 */
export class LikelyPermanent extends Error {}

/** How long to retry a connection that fails with `error`. A failed TLS handshake is not retried. */
export function retryMsFor(error: unknown): number {
  if (error instanceof LikelyPermanent) return 10_000;
  const { name, code = "" } = Object(error) as NodeJS.ErrnoException;
  return name === "CertificateError" || /^EPROTO$|^ERR_SSL_|CERT/.test(code) ? 0 : Infinity;
}

/** Explains in one sentence why a request or connection to `url` failed. */
export function connectionProblem(error: unknown, url: string, names?: FlagNames): string {
  if (!(error instanceof Error)) return String(error);
  const code = "code" in error ? String(error.code) : "";
  if (code === "ECONNREFUSED") return "connection refused";
  if (code === "ENOENT" && url.startsWith("unix")) return "socket not found";
  if (/ENOTFOUND|EAI_AGAIN/.test(code)) return "host not found";
  // Strip the hint that Bun appends to the message: it is meant for programmers, not for users.
  const message = error.message.replace(/\.? For more information, pass .*$/s, "");
  if (code === "ECONNRESET") {
    return isSecure(url)
      ? `${message}; the server may require a client certificate that it trusts (${certificateFlags(names)})`
      : `${message}; if the server requires TLS, use https://`;
  }
  if (!isSecure(url)) return message;
  if ("isFromSecret" in error && error.isFromSecret === true) return secureModeProblem(code, names);
  if (unknownCaCodes.has(code)) {
    return `the server's certificate is signed by an unknown CA; specify the CA certificate with ${flagName("cacert", names)}`;
  }
  if (code === "CERT_HAS_EXPIRED")
    return "the server's certificate or its CA certificate has expired; renew it";
  if (code === "CERT_NOT_YET_VALID")
    return "the server's certificate is not valid yet; check the clocks of both machines";
  if (code === "ERR_TLS_CERT_ALTNAME_INVALID") {
    return (
      "the server's certificate is not valid for this host; use a host name that the certificate lists, " +
      "or reissue it for this host"
    );
  }
  if (message.includes("KEY_USAGE_BIT_INCORRECT")) {
    return "the server's certificate lacks the key usage digitalSignature; reissue it with that usage";
  }
  if (code === "EPROTO" || code.startsWith("ERR_SSL_")) {
    return (
      "the TLS handshake failed; the server may require a client certificate that it trusts " +
      `(${certificateFlags(names)}), or may not use TLS (http://)`
    );
  }
  return message;
}

/** A server with `--secure` renews its certificate itself, so the cause is never an old file on the server. */
function secureModeProblem(code: string, names: FlagNames | undefined): string {
  if (code === "ERR_TLS_CERT_ALTNAME_INVALID")
    return "the server's certificate is not valid for this host; add the host to the members' --tls-san";
  if (code === "CERT_HAS_EXPIRED" || code === "CERT_NOT_YET_VALID")
    return "the server's certificate is not valid at this time; check the clocks of both machines";
  return (
    `wrong or missing cluster secret: the server runs with --secure; pass its ${flagName("cluster-secret-file", names)}, ` +
    `or the current ca.crt of "keelson credentials" as ${flagName("cacert", names)}`
  );
}

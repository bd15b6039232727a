/**
 * HTTP headers of every response below /ui/. Pages may not load anything from other servers, use inline
 * scripts or be shown in frames. Other servers do not learn the URL of a page.
 */
import type { Answer } from "../api/http/answer";

const policy = [
  "default-src 'none'",
  "script-src 'self'",
  "style-src 'self'",
  "img-src 'self' data:",
  "font-src 'self'",
  "connect-src 'self'",
  "form-action 'self'",
  "frame-ancestors 'none'",
  "base-uri 'none'",
].join("; ");

export const securityHeaders = {
  "content-security-policy": policy,
  "x-content-type-options": "nosniff",
  // Not "no-referrer": browsers would then submit forms with `Origin: null`, which our origin check rejects.
  "referrer-policy": "same-origin",
  "cross-origin-opener-policy": "same-origin",
  "cross-origin-resource-policy": "same-origin",
  "permissions-policy": "camera=(), geolocation=(), microphone=(), payment=(), usb=()",
} as const;

/** The headers of an HTML page. Pages must not be cached, because they show current data for one user. */
export const pageHeaders = {
  ...securityHeaders,
  "content-type": "text/html; charset=utf-8",
  "cache-control": "no-store",
} as const;

export function download(name: string, body: string | Uint8Array, type = "application/octet-stream"): Answer {
  const headers = { "content-type": type, "content-disposition": `attachment; filename="${name}"` };
  return { status: 200, headers, body };
}

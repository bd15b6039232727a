/**
 * Parses the heads (request line and headers) of simple HTTP/1.1 requests (RFC 9112). Everything unusual is
 * left to Node's HTTP server, so that the two parsers cannot understand a request differently.
 */
import type { IncomingHttpHeaders } from "node:http";

/** A request with a larger head is left to Node's HTTP server instead of this fast path. */
export const headBytesMax = 16 * 1024;

/** The headers of a request. If the next request has the same `text`, its headers are not parsed again. */
export interface HeaderBlock {
  readonly text: string;
  readonly headers: IncomingHttpHeaders;
  readonly contentLength: number;
  /** Whether the client asks to close the connection after this answer. */
  readonly close: boolean;
}

export interface RequestHead {
  readonly method: "GET" | "PUT" | "DELETE";
  readonly target: string;
  readonly block: HeaderBlock;
  /** Where the body begins in the received bytes. */
  readonly end: number;
}

const requestLine = /^(GET|PUT|DELETE) (\/[\x21-\x7e]*) HTTP\/1\.1$/;
/**
 * Matches a block of header lines. Each line is `name:value`, with no space before the colon. A value must not contain
 * control characters other than tab, or continue on the next line.
 */
const fieldLines = /^(?:[!#$%&'*+.^_`|~0-9A-Za-z-]+:[\t\x20-\x7e\x80-\xff]*\r\n)+$/;
/**
 * Headers that change where a message ends or how it is answered, and headers that browsers or proxies send.
 * Requests with any of them are left to Node's HTTP server.
 */
const unusual: ReadonlySet<string> = new Set([
  "transfer-encoding",
  "expect",
  "upgrade",
  "te",
  "trailer",
  "keep-alive",
  "proxy-connection",
  "http2-settings",
  "origin",
  "sec-fetch-site",
  "sec-fetch-mode",
  "sec-fetch-dest",
  "cookie",
]);

/**
 * Returns `text.slice(start, end)` without leading and trailing tabs and spaces. A regular expression would take
 * quadratic time on a long run of spaces.
 */
function trimmed(text: string, start: number, end: number): string {
  while (start < end && (text[start] === " " || text[start] === "\t")) start++;
  while (end > start && (text[end - 1] === " " || text[end - 1] === "\t")) end--;
  return text.slice(start, end);
}

/** Parses header lines. Undefined when anything in them is unusual. */
export function readFields(text: string): HeaderBlock | undefined {
  if (!fieldLines.test(text)) return undefined;
  const headers = Object.create(null) as Record<string, string>;
  for (let at = 0; at < text.length;) {
    const colon = text.indexOf(":", at);
    const end = text.indexOf("\r\n", colon);
    const name = text.slice(at, colon).toLowerCase();
    // Leave a request with a repeated header to Node's HTTP server. The rules for joining the values differ by header.
    if (unusual.has(name) || headers[name] !== undefined) return undefined;
    headers[name] = trimmed(text, colon + 1, end);
    at = end + 2;
  }
  if ((headers["host"] ?? "") === "") return undefined;
  const length = headers["content-length"];
  if (length !== undefined && !/^(?:0|[1-9]\d{0,8})$/.test(length)) return undefined;
  const connection = headers["connection"]?.toLowerCase() ?? "keep-alive";
  if (connection !== "keep-alive" && connection !== "close") return undefined;
  return { text, headers, contentLength: Number(length ?? 0), close: connection === "close" };
}

/** Whether this incomplete head can still become a request that `readHead` accepts. */
function isValidPrefix(bytes: Buffer): boolean {
  if (bytes.length > headBytesMax) return false;
  const text = bytes.toString("latin1");
  const linesEnd = text.lastIndexOf("\r\n");
  if (!/^[\t\x20-\x7e\x80-\xff]*\r?$/.test(linesEnd === -1 ? text : text.slice(linesEnd + 2))) return false;
  if (linesEnd === -1) return true;
  const lineEnd = text.indexOf("\r\n");
  const fields = text.slice(lineEnd + 2, linesEnd + 2);
  return requestLine.test(text.slice(0, lineEnd)) && (fields === "" || fieldLines.test(fields));
}

/**
 * Reads the head at the start of `bytes`. Returns "incomplete" while its end is missing, and
 * "unusual" when Node's HTTP server has to handle the request. `last` is the header block of
 * this connection's previous request, if there was one.
 */
export function readHead(
  bytes: Buffer,
  last: HeaderBlock | undefined,
): RequestHead | "incomplete" | "unusual" {
  const headEnd = bytes.indexOf("\r\n\r\n", 0, "latin1");
  if (headEnd === -1) return isValidPrefix(bytes) ? "incomplete" : "unusual";
  if (headEnd > headBytesMax) return "unusual";
  const text = bytes.toString("latin1", 0, headEnd + 2);
  const lineEnd = text.indexOf("\r\n");
  const line = requestLine.exec(text.slice(0, lineEnd));
  if (line === null) return "unusual";
  const fields = text.slice(lineEnd + 2);
  const block = last !== undefined && last.text === fields ? last : readFields(fields);
  if (block === undefined) return "unusual";
  const method = line[1] as RequestHead["method"];
  if ((method === "PUT") !== (block.headers["content-length"] !== undefined)) return "unusual";
  return { method, target: line[2]!, block, end: headEnd + 4 };
}

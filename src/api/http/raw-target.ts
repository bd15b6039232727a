/**
 * Parses HTTP request targets without normalizing them. A path may contain a key, and normalizing its slashes, dots or
 * escapes could change that key.
 */
import { Problem } from "./problem";

/** A request target, split at its question mark. Both parts are still encoded. */
export interface RawTarget {
  /** Begins with a slash. */
  readonly path: string;
  readonly query: string;
}

/** Splits a request target, which may also be an absolute URL. Undefined when it has no path. */
export function rawTarget(target: string): RawTarget | undefined {
  const absolute = target.startsWith("/") ? null : /^https?:\/\/[^/?#]*/i.exec(target);
  const origin = absolute === null ? target : target.slice(absolute[0].length) || "/";
  if (!origin.startsWith("/")) return undefined;
  const mark = origin.indexOf("?");
  return mark === -1
    ? { path: origin, query: "" }
    : { path: origin.slice(0, mark), query: origin.slice(mark + 1) };
}

function hexDigit(code: number): number {
  if (code >= 0x30 && code <= 0x39) return code - 0x30;
  const letter = code | 0x20;
  return letter >= 0x61 && letter <= 0x66 ? letter - 0x57 : -1;
}

/**
 * Decodes percent escapes to bytes, in a single pass: "%2541" becomes "%41". With `plusIsSpace`, "+" becomes a space,
 * as is usual in queries. Returns undefined for an invalid escape, or a character that a request target may not
 * contain.
 */
export function percentDecode(text: string, plusIsSpace: boolean): Uint8Array | undefined {
  const bytes = Buffer.allocUnsafe(text.length);
  let length = 0;
  for (let at = 0; at < text.length; at++) {
    let code = text.charCodeAt(at);
    if (code === 0x25) {
      const high = hexDigit(text.charCodeAt(at + 1));
      const low = hexDigit(text.charCodeAt(at + 2));
      if (high < 0 || low < 0) return undefined;
      code = high * 16 + low;
      at += 2;
    } else if (code === 0x2b && plusIsSpace) {
      code = 0x20;
    } else if (code > 0xff || code <= 0x20 || code === 0x7f || code === 0x23) {
      return undefined;
    }
    bytes[length++] = code;
  }
  return length === bytes.length ? bytes : bytes.subarray(0, length);
}

/**
 * Matches a path segment "." or "..", even if its dots or slashes are percent-encoded. Encoded forms matter because
 * some proxies decode a path before they resolve such segments.
 */
const dotSegment = /(?:^|\/|%2[fF])(?:\.|%2[eE]){1,2}(?:\/|%2[fF]|$)/;

/** Decodes the part of a URL path that names a key. Throws a Problem for bad escapes, dot segments or an empty key. */
export function keyOfPath(raw: string): Uint8Array {
  if (raw === "") throw new Problem("empty-key", "The path does not include a key after the last slash.");
  if (dotSegment.test(raw)) {
    throw new Problem(
      "dot-segment",
      'The path contains a "." or ".." segment, which clients and proxies may rewrite.',
      { fix: "Use /kv64/ followed by the key in base64url." },
    );
  }
  const key = percentDecode(raw, false);
  if (key === undefined)
    throw new Problem("bad-escape", "The path contains a % that is not followed by two hexadecimal digits.");
  return key;
}

/** Decodes base64url, with or without padding. Undefined when the text is not valid. */
export function base64UrlDecode(text: string): Uint8Array | undefined {
  const bare = text.replace(/={1,2}$/, "");
  if (!/^[A-Za-z0-9_-]*$/.test(bare) || bare.length % 4 === 1) return undefined;
  if (bare.length !== text.length && text.length % 4 !== 0) return undefined;
  const bytes = Buffer.from(bare, "base64url");
  // Unused bits at the end must be zero. Otherwise several texts would stand for the same key.
  return bytes.toString("base64url") === bare ? bytes : undefined;
}

/** The key in a base64url path segment. Throws a Problem when it is invalid or empty. */
export function keyOfPath64(raw: string): Uint8Array {
  const text = percentDecode(raw, false);
  const key = text === undefined ? undefined : base64UrlDecode(Buffer.from(text).toString("latin1"));
  if (key === undefined) throw new Problem("bad-base64", "The key in the path is not valid base64url.");
  if (key.length === 0)
    throw new Problem("empty-key", "The path does not include a key after the last slash.");
  return key;
}

/** The parameters of a query: their values as bytes, by name. Throws a Problem for invalid escapes. */
export function queryParameters(query: string): Map<string, Uint8Array[]> {
  const parameters = new Map<string, Uint8Array[]>();
  if (query === "") return parameters;
  for (const part of query.split("&")) {
    if (part === "") continue;
    const equals = part.indexOf("=");
    const rawName = equals === -1 ? part : part.slice(0, equals);
    const name = percentDecode(rawName, true);
    const value = percentDecode(equals === -1 ? "" : part.slice(equals + 1), true);
    if (name === undefined || value === undefined) {
      throw new Problem(
        "bad-escape",
        "The query string contains a % that is not followed by two hexadecimal digits.",
      );
    }
    const key = Buffer.from(name).toString("latin1");
    const values = parameters.get(key);
    if (values === undefined) parameters.set(key, [value]);
    else values.push(value);
  }
  return parameters;
}

/**
 * Splits JSON in UTF-8 into tokens. It accepts any input and checks no grammar: values come from `JSON.parse`, and this
 * finds what that does not tell, such as lines, depth and repeated names.
 */

const punctuation = ["{", "}", "[", "]", ",", ":"] as const;

export type JsonToken =
  | (typeof punctuation)[number]
  | "string"
  /** A string without a closing quote on its line. It ends with that line. */
  | "unclosed-string"
  /** A number, `true`, `false`, `null`, or anything else up to the next delimiter. */
  | "word"
  /** A vertical tab or a form feed, which JSON does not allow as white space. */
  | "invalid-space"
  | "end";

const [newline, quote, backslash] = [0x0a, 0x22, 0x5c];

/** The token that each byte starts. Undefined for white space. */
const tokenOfByte = Array.from({ length: 256 }, (_, byte): JsonToken | undefined => {
  const character = String.fromCharCode(byte);
  if (" \t\n\r".includes(character)) return undefined;
  if ("\v\f".includes(character)) return "invalid-space";
  return punctuation.find((mark) => mark === character) ?? (byte === quote ? "string" : "word");
});

export class JsonTokens {
  readonly bytes: Buffer;
  /** The current token, and its range in `bytes`. */
  token: JsonToken = "end";
  start = 0;
  end = 0;
  /** The line of the current token, from 1. */
  line = 1;
  /** Cached, so that a long line is not searched again for each of its strings. */
  #lineEnd = -1;

  constructor(bytes: Uint8Array) {
    this.bytes = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  }

  /** Moves to the next token and returns it. */
  next(): JsonToken {
    const { bytes } = this;
    let at = this.end;
    for (; at < bytes.length && tokenOfByte[bytes[at]!] === undefined; at++)
      if (bytes[at] === newline) this.line++;
    this.start = this.end = at;
    if (at === bytes.length) return (this.token = "end");
    const token = tokenOfByte[bytes[at++]!]!;
    if (token === "string") return (this.token = this.#string());
    if (token === "word") while (at < bytes.length && tokenOfByte[bytes[at]!] === "word") at++;
    this.end = at;
    return (this.token = token);
  }

  /** The current token as it is written. */
  text(): string {
    return this.bytes.toString("utf8", this.start, this.end);
  }

  /** Ends the current word after `byteCount` bytes. The next token starts there. */
  truncate(byteCount: number): void {
    this.end = this.start + byteCount;
  }

  #string(): "string" | "unclosed-string" {
    const { bytes, start } = this;
    if (this.#lineEnd < start) {
      const found = bytes.indexOf(newline, start);
      this.#lineEnd = found === -1 ? bytes.length : found;
    }
    for (
      let at = bytes.indexOf(quote, start + 1);
      at !== -1 && at < this.#lineEnd;
      at = bytes.indexOf(quote, at + 1)
    ) {
      let escapes = 0;
      while (bytes[at - 1 - escapes] === backslash) escapes++;
      if (escapes % 2 === 1) continue;
      this.end = at + 1;
      return "string";
    }
    this.end = this.#lineEnd;
    return "unclosed-string";
  }
}

/**
 * Splits a large JSON text into small pieces that the caller can parse one at a time. The text may be a sequence of
 * values, a list, or an object that contains a list (such as an export).
 * Invalid JSON is also returned as a piece, so that the caller's parser reports the error.
 */

interface Piece {
  /**
   * For `{"kvs": [1, 2]}`, the elements 1 and 2 are each an "item", and the object without them is "around". Any other
   * JSON value is a "value".
   */
  readonly kind: "item" | "around" | "value";
  readonly bytes: Uint8Array;
  /** Number of the line in which the piece begins, starting at 1. */
  readonly line: number;
}

const [newline, quote, comma, colon, backslash] = [0x0a, 0x22, 0x2c, 0x3a, 0x5c];
const [listOpens, listCloses, objectOpens, objectCloses] = [0x5b, 0x5d, 0x7b, 0x7d];
/** In valid JSON, a nested `{` follows one of these bytes. After any other byte, a `{` means that a `}` is missing. */
const beforeObject: ReadonlySet<number> = new Set([comma, colon, listOpens]);

const isSpace = (byte: number): boolean => byte === 0x20 || (byte >= 0x09 && byte <= 0x0d);

/** Splits JSON text into pieces. `lists` names the properties, such as "kvs", whose arrays are split into elements. */
export function* jsonPieces(bytes: Uint8Array, lists: readonly string[]): Generator<Piece, void> {
  const scan = new Scan(bytes, new Set(lists.map((name) => `"${name}"`)));
  for (;;) {
    scan.skipSpace();
    const { at: start, line } = scan;
    if (start >= bytes.length) return;
    if (bytes[start] === listOpens) {
      yield* scan.items();
      continue;
    }
    if (!scan.value(true)) {
      yield { kind: "value", line, bytes: bytes.subarray(start, scan.at) };
      continue;
    }
    const before = bytes.subarray(start, scan.at + 1);
    if (!(yield* scan.items())) return;
    const behind = scan.at - 1;
    scan.rest(1);
    yield { kind: "around", line, bytes: Buffer.concat([before, bytes.subarray(behind, scan.at)]) };
  }
}

/** Counts the bytes of a JSON text that are not the content of a string. */
export function bytesOutsideStrings(bytes: Uint8Array): number {
  let count = 0;
  let inString = false;
  for (let at = 0; at < bytes.length; at++) {
    if (bytes[at] === quote) inString = !inString;
    else if (inString && bytes[at] === backslash) at++;
    if (!inString) count++;
  }
  return count;
}

class Scan {
  at = 0;
  line = 1;
  #nextNewline = -1;

  constructor(
    readonly bytes: Uint8Array,
    /** The arrays of these properties are split into elements. Each name includes its double quotes. */
    readonly lists: ReadonlySet<string>,
  ) {}

  skipSpace(): void {
    for (; isSpace(this.bytes[this.at] ?? 0); this.at++) if (this.bytes[this.at] === newline) this.line++;
  }

  /**
   * Yields the elements of the array that starts at `this.at`, and moves past its `]`.
   * Returns false if the `]` is missing.
   */
  *items(): Generator<Piece, boolean> {
    const { bytes, line: begins } = this;
    for (this.at++; ; this.at++) {
      this.skipSpace();
      while (bytes[this.at] !== comma && bytes[this.at] !== listCloses) {
        const { at: start, line } = this;
        if (start >= bytes.length) {
          // The list is never closed. Yielding a lone "[" makes the caller's JSON parser report that.
          yield { kind: "value", line: begins, bytes: Uint8Array.of(listOpens) };
          return false;
        }
        this.value(false);
        yield { kind: "item", line, bytes: bytes.subarray(start, this.at) };
        this.skipSpace();
      }
      if (bytes[this.at] === listCloses) {
        this.at++;
        return true;
      }
    }
  }

  /**
   * Skips the value that starts at `this.at`, and normally returns false.
   * If `mayHoldList` is true, it stops early at a property named in `lists`, such as at the `[` of `{"kvs": [...]}`. It
   * then returns true.
   */
  value(mayHoldList: boolean): boolean {
    const { bytes } = this;
    const first = bytes[this.at]!;
    if (first === quote) {
      this.#string();
      return false;
    }
    this.at++;
    if (first === objectOpens || first === listOpens)
      return this.rest(1, mayHoldList && first === objectOpens);
    const ends = (byte: number): boolean => isSpace(byte) || [comma, listCloses, objectCloses].includes(byte);
    while (this.at < bytes.length && !ends(bytes[this.at]!)) this.at++;
    return false;
  }

  /**
   * Skips ahead until all open brackets are closed. `depth` is how many are open at the start. For `mayHoldList` and
   * the result, see {@link value}.
   */
  rest(depth: number, mayHoldList = false): boolean {
    const { bytes } = this;
    let open = depth;
    let before = comma;
    let named = false;
    while (open > 0) {
      this.skipSpace();
      const byte = bytes[this.at];
      if (byte === undefined) return false;
      if (byte === quote) {
        const start = this.at;
        if (!this.#string()) return false;
        named =
          mayHoldList &&
          open === 1 &&
          this.lists.has(Buffer.from(bytes.subarray(start, this.at)).toString("latin1"));
      } else {
        if (byte === listOpens && named && before === colon) return true;
        // An unexpected `{` means that the previous object was not closed. End the piece here, so that the following
        // objects can still be parsed.
        if (byte === objectOpens && !beforeObject.has(before)) return false;
        if (byte === objectOpens || byte === listOpens) open++;
        else if (byte === objectCloses || byte === listCloses) open--;
        if (byte !== colon) named = false;
        this.at++;
      }
      before = byte;
    }
    return false;
  }

  /** Skips a string. Returns false when its line ends before the closing quote. */
  #string(): boolean {
    const { bytes } = this;
    if (this.#nextNewline < this.at) {
      const found = bytes.indexOf(newline, this.at);
      this.#nextNewline = found === -1 ? bytes.length : found;
    }
    for (
      let at = bytes.indexOf(quote, this.at + 1);
      at !== -1 && at < this.#nextNewline;
      at = bytes.indexOf(quote, at + 1)
    ) {
      let escapes = 0;
      while (bytes[at - 1 - escapes] === backslash) escapes++;
      if (escapes % 2 === 1) continue;
      this.at = at + 1;
      return true;
    }
    this.at = this.#nextNewline;
    return false;
  }
}

/**
 * Finds where each JSON value ends in a request body that is still arriving. The body of a streaming RPC is a sequence
 * of values, optionally separated by white space. Error messages match those of etcd's gateway.
 */

/** The body is not valid JSON, or it is nested too deeply. */
export class JsonSyntaxError extends Error {
  override readonly name = "JsonSyntaxError";
}

/** The maximum nesting depth of JSON. It also applies inside unknown fields. */
export const jsonDepthMax = 10_000;

/** What the scanner expects next. */
const enum State {
  /** A value, or white space before it. */
  Value,
  /** A value, or the end of an empty array. */
  ValueOrEnd,
  /** A name, or the end of an empty object. */
  NameOrEnd,
  Name,
  AfterName,
  AfterMember,
  AfterElement,
  String,
  Escape,
  Hex,
  Literal,
  Minus,
  Zero,
  Digits,
  Point,
  Fraction,
  Exponent,
  ExponentSign,
  ExponentDigits,
}

const literals = { 0x74: "true", 0x66: "false", 0x6e: "null" } as const;

function isSpace(byte: number): boolean {
  return byte === 0x20 || byte === 0x0a || byte === 0x0d || byte === 0x09;
}

function isDigit(byte: number): boolean {
  return byte >= 0x30 && byte <= 0x39;
}

function isHex(byte: number): boolean {
  return isDigit(byte) || (byte >= 0x41 && byte <= 0x46) || (byte >= 0x61 && byte <= 0x66);
}

/**
 * Formats a byte as in etcd's messages: in single quotes, with Go's escapes. A byte
 * above 127 is shown as the character with that code.
 */
function quoteByte(byte: number): string {
  if (byte === 0x27) return "'\\''";
  if (byte === 0x22) return `'"'`;
  const text = String.fromCharCode(byte);
  const short = {
    "\n": "\\n",
    "\r": "\\r",
    "\t": "\\t",
    "\b": "\\b",
    "\f": "\\f",
    "\v": "\\v",
    "\u0007": "\\a",
  }[text];
  if (short !== undefined) return `'${short}'`;
  if (text === "\\") return "'\\\\'";
  if (byte < 0x20 || byte === 0x7f) return `'\\x${byte.toString(16).padStart(2, "0")}'`;
  if ((byte >= 0x80 && byte < 0xa0) || byte === 0xad) return `'\\u00${byte.toString(16)}'`;
  return `'${text === "\u00a0" ? "\\u00a0" : text}'`;
}

function invalid(byte: number, context: string): JsonSyntaxError {
  return new JsonSyntaxError(`invalid character ${quoteByte(byte)} ${context}`);
}

/** Divides an arriving body into complete JSON values. Keeps only the bytes of the incomplete value. */
export class JsonScanner {
  #chunk: Uint8Array = new Uint8Array(0);
  #position = 0;
  /** Earlier chunks of the incomplete value. */
  #parts: Uint8Array[] = [];
  #partBytes = 0;
  #inValue = false;
  #start = 0;
  #state: State = State.Value;
  /** The objects (true) and arrays (false) that are open, the outermost first. */
  readonly #open: boolean[] = [];
  /** Whether the current string is a name in an object. */
  #stringIsName = false;
  #literal = "";
  #literalAt = 0;
  #hexLeft = 0;
  /** Set when a top-level JSON value has ended. */
  #complete = false;

  /** Adds a chunk. Call {@link next} until it returns undefined before adding another one. */
  push(chunk: Uint8Array): void {
    this.#chunk = chunk;
    this.#position = 0;
    this.#start = 0;
  }

  /** Bytes of the incomplete value that are in memory. */
  get heldBytes(): number {
    return this.#partBytes;
  }

  /** The bytes of the next complete value. Undefined when more input is needed. Throws a JsonSyntaxError. */
  next(): Uint8Array | undefined {
    const chunk = this.#chunk;
    while (this.#position < chunk.length) {
      const byte = chunk[this.#position]!;
      if (!this.#inValue) {
        if (isSpace(byte)) {
          this.#position++;
          continue;
        }
        this.#inValue = true;
        this.#state = State.Value;
        this.#start = this.#position;
      }
      if (this.#state === State.String) this.#skipString();
      else if (this.#step(byte)) this.#position++;
      if (this.#complete) return this.#take(this.#position);
    }
    if (this.#inValue && chunk.length > this.#start) {
      this.#parts.push(chunk.subarray(this.#start));
      this.#partBytes += chunk.length - this.#start;
    }
    this.#chunk = new Uint8Array(0);
    this.#position = 0;
    this.#start = 0;
    return undefined;
  }

  /**
   * Call this at the end of the body. Throws if a value is incomplete. If the body ends in a top-level number, returns
   * that number's bytes. `next` could not return the number, because more digits might have followed.
   */
  end(): Uint8Array | undefined {
    if (!this.#inValue) return undefined;
    const complete =
      this.#open.length === 0 &&
      (this.#state === State.Zero ||
        this.#state === State.Digits ||
        this.#state === State.Fraction ||
        this.#state === State.ExponentDigits);
    if (!complete) throw new JsonSyntaxError("unexpected EOF");
    return this.#take(0);
  }

  #take(end: number): Uint8Array {
    const tail = this.#chunk.subarray(this.#start, end);
    const value = this.#parts.length === 0 ? tail : Buffer.concat([...this.#parts, tail]);
    this.#parts = [];
    this.#partBytes = 0;
    this.#inValue = false;
    this.#complete = false;
    this.#start = end;
    return value;
  }

  /** Advances through a JSON string until the closing quote, an escape sequence or the end of the chunk. */
  #skipString(): void {
    const chunk = this.#chunk;
    let position = this.#position;
    while (position < chunk.length) {
      const byte = chunk[position]!;
      if (byte === 0x22) {
        this.#position = position + 1;
        this.#closeString();
        return;
      }
      if (byte === 0x5c) {
        this.#position = position + 1;
        this.#state = State.Escape;
        return;
      }
      if (byte < 0x20) throw invalid(byte, "in string literal");
      position++;
    }
    this.#position = position;
  }

  #closeString(): void {
    if (this.#stringIsName) {
      this.#state = State.AfterName;
      return;
    }
    this.#closeValue();
  }

  /** Called when a value is complete. What may follow depends on the object or array around it. */
  #closeValue(): void {
    const depth = this.#open.length;
    if (depth === 0) this.#complete = true;
    else this.#state = this.#open[depth - 1] ? State.AfterMember : State.AfterElement;
  }

  /** Called at the end of the innermost object or array. */
  #close(): void {
    this.#open.pop();
    this.#closeValue();
  }

  #nest(byte: number, isObject: boolean): void {
    if (this.#open.length === jsonDepthMax) throw invalid(byte, "exceeded max depth");
    this.#open.push(isObject);
    this.#state = isObject ? State.NameOrEnd : State.ValueOrEnd;
  }

  /** Processes the first byte of a value. */
  #begin(byte: number): void {
    if (byte === 0x7b || byte === 0x5b) {
      this.#nest(byte, byte === 0x7b);
    } else if (byte === 0x22) {
      this.#stringIsName = false;
      this.#state = State.String;
    } else if (byte === 0x2d) {
      this.#state = State.Minus;
    } else if (byte === 0x30) {
      this.#state = State.Zero;
    } else if (isDigit(byte)) {
      this.#state = State.Digits;
    } else {
      const literal = literals[byte as keyof typeof literals];
      if (literal === undefined) throw invalid(byte, "looking for beginning of value");
      this.#literal = literal;
      this.#literalAt = 1;
      this.#state = State.Literal;
    }
  }

  /**
   * Ends a number and processes the byte after it. Returns false, without consuming the byte, if the number was a
   * top-level value.
   */
  #endNumber(byte: number): boolean {
    this.#closeValue();
    return this.#complete ? false : this.#step(byte);
  }

  /** Processes one byte. Returns false if the byte was not consumed because a top-level number ended before it. */
  // oxlint-disable-next-line complexity -- This is a flat switch over the states of the scanner.
  #step(byte: number): boolean {
    switch (this.#state) {
      case State.Value:
        if (!isSpace(byte)) this.#begin(byte);
        return true;
      case State.ValueOrEnd:
        if (isSpace(byte)) return true;
        if (byte === 0x5d) this.#close();
        else this.#begin(byte);
        return true;
      case State.NameOrEnd:
      case State.Name:
        if (isSpace(byte)) return true;
        if (byte === 0x7d && this.#state === State.NameOrEnd) {
          this.#close();
          return true;
        }
        if (byte !== 0x22) throw invalid(byte, "looking for beginning of object key string");
        this.#stringIsName = true;
        this.#state = State.String;
        return true;
      case State.AfterName:
        if (isSpace(byte)) return true;
        if (byte !== 0x3a) throw invalid(byte, "after object key");
        this.#state = State.Value;
        return true;
      case State.AfterMember:
        if (isSpace(byte)) return true;
        if (byte === 0x2c) this.#state = State.Name;
        else if (byte === 0x7d) this.#close();
        else throw invalid(byte, "after object key:value pair");
        return true;
      case State.AfterElement:
        if (isSpace(byte)) return true;
        if (byte === 0x2c) this.#state = State.Value;
        else if (byte === 0x5d) this.#close();
        else throw invalid(byte, "after array element");
        return true;
      case State.Escape:
        if (byte === 0x75) {
          this.#hexLeft = 4;
          this.#state = State.Hex;
        } else if ('"\\/bfnrt'.includes(String.fromCharCode(byte))) {
          this.#state = State.String;
        } else {
          throw invalid(byte, "in string escape code");
        }
        return true;
      case State.Hex:
        if (!isHex(byte)) throw invalid(byte, "in \\u hexadecimal character escape");
        if (--this.#hexLeft === 0) this.#state = State.String;
        return true;
      case State.Literal: {
        const expected = this.#literal.charCodeAt(this.#literalAt);
        if (byte !== expected) {
          throw invalid(byte, `in literal ${this.#literal} (expecting '${this.#literal[this.#literalAt]}')`);
        }
        if (++this.#literalAt === this.#literal.length) this.#closeValue();
        return true;
      }
      case State.Minus:
        if (byte === 0x30) this.#state = State.Zero;
        else if (isDigit(byte)) this.#state = State.Digits;
        else throw invalid(byte, "in numeric literal");
        return true;
      case State.Zero:
      case State.Digits:
        if (this.#state === State.Digits && isDigit(byte)) return true;
        if (byte === 0x2e) this.#state = State.Point;
        else if (byte === 0x65 || byte === 0x45) this.#state = State.Exponent;
        else return this.#endNumber(byte);
        return true;
      case State.Point:
        if (!isDigit(byte)) throw invalid(byte, "after decimal point in numeric literal");
        this.#state = State.Fraction;
        return true;
      case State.Fraction:
        if (isDigit(byte)) return true;
        if (byte === 0x65 || byte === 0x45) this.#state = State.Exponent;
        else return this.#endNumber(byte);
        return true;
      case State.Exponent:
        if (byte === 0x2b || byte === 0x2d) this.#state = State.ExponentSign;
        else if (isDigit(byte)) this.#state = State.ExponentDigits;
        else throw invalid(byte, "in exponent of numeric literal");
        return true;
      case State.ExponentSign:
        if (!isDigit(byte)) throw invalid(byte, "in exponent of numeric literal");
        this.#state = State.ExponentDigits;
        return true;
      case State.ExponentDigits:
        return isDigit(byte) ? true : this.#endNumber(byte);
      default:
        return true;
    }
  }
}

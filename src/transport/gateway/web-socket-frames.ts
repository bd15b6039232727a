/** Reads and writes WebSocket frames on the server's side (RFC 6455, section 5). */
import { isUtf8 } from "node:buffer";

export const Opcode = { continuation: 0, text: 1, binary: 2, close: 8, ping: 9, pong: 10 } as const;

/** The largest payload that a control frame may have. */
const controlBytesMax = 125;

/** A control frame, or the part of a data frame that has arrived. */
interface Frame {
  readonly opcode: number;
  /** Whether the message ends here. */
  readonly final: boolean;
  readonly payload: Buffer;
}

/** The client has sent an invalid frame. `closeCode` is the WebSocket close code to send back. */
export class FrameError extends Error {
  override readonly name = "FrameError";

  constructor(
    readonly closeCode: number,
    message: string,
  ) {
    super(message);
  }
}

/** A data frame of which only a part has arrived. */
interface OpenFrame {
  readonly opcode: number;
  readonly final: boolean;
  readonly mask: Buffer;
  /** How many bytes of the payload were already passed on. */
  taken: number;
  readonly length: number;
}

/**
 * Parses a client's bytes into frames. The payload of a data frame is yielded piece by piece as it arrives, so the
 * caller must limit how much it buffers. This class buffers only incomplete headers and incomplete control frames.
 */
export class FrameReader {
  #held: Buffer = Buffer.alloc(0);
  #open: OpenFrame | undefined;
  /**
   * The message whose last frame has not arrived yet. `text` checks its encoding, if it is a text message.
   */
  #message: { readonly text: Utf8Check | undefined } | undefined;

  constructor(readonly payloadBytesMax: number) {}

  /** The number of received bytes that are buffered and not yet parsed. */
  get heldBytes(): number {
    return this.#held.length;
  }

  /** Adds received bytes, and yields the frames and partial data frames now available. May throw `FrameError`. */
  *push(chunk: Buffer): Generator<Frame> {
    this.#held = this.#held.length === 0 ? chunk : Buffer.concat([this.#held, chunk]);
    for (;;) {
      const frame = this.#open === undefined ? this.#next() : this.#more(this.#open);
      if (frame === undefined) return;
      yield frame;
    }
  }

  #next(): Frame | undefined {
    const held = this.#held;
    if (held.length < 2) return undefined;
    const [first, second] = [held[0]!, held[1]!];
    const opcode = first & 0x0f;
    const final = (first & 0x80) !== 0;
    const control = opcode >= Opcode.close;
    if ((first & 0x70) !== 0)
      throw new FrameError(1002, "reserved bits are set, but no extension was negotiated");
    if ((second & 0x80) === 0) throw new FrameError(1002, "client frames must be masked");
    if (opcode > Opcode.pong || (opcode > Opcode.binary && !control)) {
      throw new FrameError(1002, "unknown opcode");
    }
    let length = second & 0x7f;
    if (control && (length > controlBytesMax || !final)) {
      throw new FrameError(1002, "control frame is too long or fragmented");
    }
    let at = 2;
    if (length === 126) {
      if (held.length < 4) return undefined;
      length = held.readUInt16BE(2);
      at = 4;
    } else if (length === 127) {
      if (held.length < 10) return undefined;
      length = Number(held.readBigUInt64BE(2));
      at = 10;
    }
    if (!control && (opcode === Opcode.continuation) !== (this.#message !== undefined)) {
      throw new FrameError(1002, "unexpected or missing continuation frame");
    }
    if (length > this.payloadBytesMax) throw new FrameError(1009, "message too large");
    if (held.length < at + 4 + (control ? length : 0)) return undefined;
    if (!control) this.#message ??= { text: opcode === Opcode.text ? new Utf8Check() : undefined };
    const open: OpenFrame = {
      opcode,
      final,
      mask: Buffer.from(held.subarray(at, at + 4)),
      taken: 0,
      length,
    };
    this.#held = held.subarray(at + 4);
    return this.#more(open);
  }

  /** The next part of a frame. Undefined when nothing more of it has arrived. */
  #more(open: OpenFrame): Frame | undefined {
    const { opcode, mask, taken, length } = open;
    const bytes = Math.min(this.#held.length, length - taken);
    this.#open = taken + bytes === length ? undefined : open;
    if (bytes === 0 && this.#open !== undefined) return undefined;
    const payload = Buffer.from(this.#held.subarray(0, bytes));
    for (let index = 0; index < bytes; index++) payload[index]! ^= mask[(taken + index) & 3]!;
    open.taken = taken + bytes;
    this.#held = this.#held.subarray(bytes);
    const final = open.final && this.#open === undefined;
    if (opcode < Opcode.close) {
      if (this.#message?.text?.takes(payload, final) === false) throw new FrameError(1007, "invalid UTF-8");
      if (final) this.#message = undefined;
    }
    return { opcode, final, payload };
  }
}

/** Returns the status code of a close frame, or undefined if it has none. Throws `FrameError` if it is invalid. */
export function closeCodeOf(payload: Buffer): number | undefined {
  if (payload.length === 0) return undefined;
  const code = payload.length === 1 ? 0 : payload.readUInt16BE(0);
  const isKnown = (code >= 1000 && code <= 1003) || (code >= 1007 && code <= 1014);
  if (!isKnown && !(code >= 3000 && code <= 4999)) throw new FrameError(1002, "invalid close code");
  if (!isUtf8(payload.subarray(2))) throw new FrameError(1007, "invalid UTF-8");
  return code;
}

/** Encodes a frame. Unlike a client, the server does not mask its payload. */
export function encodeFrame(opcode: number, payload: Uint8Array, final = true): Buffer {
  const { length } = payload;
  const head = Buffer.alloc(length < 126 ? 2 : length < 65_536 ? 4 : 10);
  head[0] = (final ? 0x80 : 0) | opcode;
  if (length < 126) head[1] = length;
  else if (length < 65_536) {
    head[1] = 126;
    head.writeUInt16BE(length, 2);
  } else {
    head[1] = 127;
    head.writeBigUInt64BE(BigInt(length), 2);
  }
  return Buffer.concat([head, payload]);
}

const nothing: Buffer = Buffer.alloc(0);

/** Checks that text is valid UTF-8 while it arrives in pieces. A piece may end within a character. */
export class Utf8Check {
  /** The first bytes of a character whose other bytes have not arrived yet. */
  #open = nothing;

  /**
   * Checks the next piece. Returns false when it is invalid. The last piece must not end within a character.
   */
  takes(piece: Buffer, last: boolean): boolean {
    const bytes = this.#open.length === 0 ? piece : Buffer.concat([this.#open, piece]);
    const end = last ? bytes.length : wholeCharacters(bytes);
    this.#open = end === bytes.length ? nothing : Buffer.from(bytes.subarray(end));
    return isUtf8(bytes.subarray(0, end));
  }
}

/** The length of `bytes` without an incomplete character at the end. */
function wholeCharacters(bytes: Buffer): number {
  const { length } = bytes;
  for (let back = 1; back <= Math.min(3, length); back++) {
    const byte = bytes[length - back]!;
    if ((byte & 0xc0) === 0x80) continue;
    const characterBytes = byte >= 0xf0 ? 4 : byte >= 0xe0 ? 3 : byte >= 0xc0 ? 2 : 1;
    return characterBytes > back ? length - back : length;
  }
  return length;
}

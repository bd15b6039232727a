/** Splits received bytes into HTTP/2 frames, however the network has divided them. */
import { ConnectionError } from "./connection-error";
import { errorCode, frameBytesDefault, frameHeaderBytes, preface } from "./protocol";

export interface FrameSink {
  /** Receives one complete frame in `bytes[at, end)`, including its 9-byte header. Return false to stop reading. */
  frame(bytes: Buffer, at: number, end: number): boolean;
}

const prefaceBytes = Buffer.from(preface, "latin1");

export class FrameCutter {
  #prefaceSeen: number;
  /** The beginning of a frame whose rest has not arrived yet. */
  #partial: Buffer | undefined;
  #partialBytes = 0;

  /** `from` is the sender of the received bytes. Only clients begin with the preface. */
  constructor(from: "client" | "server" = "client") {
    this.#prefaceSeen = from === "client" ? 0 : prefaceBytes.length;
  }

  /**
   * Splits `chunk` into frames and passes each complete frame to `sink`. Throws if the preface is wrong or a frame is
   * too large.
   */
  read(chunk: Buffer, sink: FrameSink): void {
    let at = 0;
    while (this.#prefaceSeen < prefaceBytes.length) {
      if (at === chunk.length) return;
      if (chunk[at++] !== prefaceBytes[this.#prefaceSeen++]) {
        throw new ConnectionError(errorCode.protocolError, "no HTTP/2 preface");
      }
    }
    if (this.#partial !== undefined) {
      at = this.#complete(chunk, at, sink);
      if (at < 0) return;
    }
    const end = chunk.length;
    while (end - at >= frameHeaderBytes) {
      const next = at + frameHeaderBytes + payloadBytes(chunk, at);
      if (next > end) break;
      if (!sink.frame(chunk, at, next)) return;
      at = next;
    }
    if (at < end) {
      this.#partial = Buffer.from(chunk.subarray(at));
      this.#partialBytes = end - at;
    }
  }

  /** Drops an incomplete frame. */
  close(): void {
    this.#partial = undefined;
  }

  /**
   * Continues the frame that began in an earlier chunk. Returns the offset in `chunk` after that frame. Returns -1 if
   * the frame is still incomplete, or if `sink` asked to stop.
   */
  #complete(chunk: Buffer, start: number, sink: FrameSink): number {
    let at = start;
    for (;;) {
      let partial = this.#partial!;
      const have = this.#partialBytes;
      const whole = have < frameHeaderBytes ? frameHeaderBytes : frameHeaderBytes + payloadBytes(partial, 0);
      if (have === whole) {
        this.#partial = undefined;
        return sink.frame(partial, 0, whole) ? at : -1;
      }
      if (at === chunk.length) return -1;
      const taken = Math.min(whole - have, chunk.length - at);
      if (have + taken > partial.length) {
        // Grow the buffer only as bytes arrive. Otherwise a peer could use up memory just by announcing large frames.
        const grown = Buffer.allocUnsafeSlow(Math.min(whole, Math.max(64, 2 * (have + taken))));
        partial.copy(grown, 0, 0, have);
        this.#partial = partial = grown;
      }
      chunk.copy(partial, have, at, at + taken);
      this.#partialBytes += taken;
      at += taken;
    }
  }
}

function payloadBytes(bytes: Uint8Array, at: number): number {
  const length = (bytes[at]! << 16) | (bytes[at + 1]! << 8) | bytes[at + 2]!;
  if (length > frameBytesDefault) throw new ConnectionError(errorCode.frameSizeError, "frame too large");
  return length;
}
